// Combines the responses of a registry's hosts to one request for a tag. It performs no I/O.

import type { TagCheck } from '../../base/core/tag-check.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { classify, isRateLimit } from './classify.ts'
import {
  denialOf,
  type HostResponse,
  isRefusal,
  mayServeContainerd,
  mirrorOf,
  withoutFailedSchemes,
} from './host-response.ts'
import type { Finding } from './silent-endpoints.ts'

/** The host is up, but only containerd may get further. */
const isObstructed = ({ failure }: HostResponse) => failure === 'tls' || failure === 'diverted'

/** Containerd would end at this host, or may do so with the node's credentials, its own TLS settings or no destination policy. */
export function isFinal(response: HostResponse): boolean {
  return (
    response.status === 200 || isObstructed(response) || (isRefusal(response) && mayServeContainerd(response))
  )
}

/** Containerd sends a pod's credentials only after a challenge. Some caches respond 403 for every image that they lack. */
const needsCredentials = (response: HostResponse) => isRefusal(response) && response.status !== 403

/** Whether the host may serve containerd, so that the silence of another one is no outage. */
export const mayServe = (response: HostResponse): boolean =>
  isFinal(response) || needsCredentials(response) || isRateLimit(response.status)

/**
 * Whether the host has demanded a login, and might respond differently to other credentials. A server error or a web page after the
 * login would be the same for all credentials, whereas a rate limit may apply to only one account.
 */
export function hasLogin(response: HostResponse): boolean {
  const found = classify([response])
  const isWorking = found.outcome !== 'outage' || found.cause === 'rate-limit'
  return response.wasChallenged === true && response.page === undefined && isWorking
}

/** @param responses in containerd's order */
export function resultOf(responses: readonly HostResponse[]): TagCheck {
  const isDenied = responses.some((one) => one.isDenied) && !responses.some(({ status }) => status === 200)
  return {
    ...stateOf(responses),
    ...(responses.some(hasLogin) && { hasLogin: true }),
    ...(isDenied && { isDenied }),
  }
}

function stateOf(responses: readonly HostResponse[]): TagCheck {
  const final = responses.find(isFinal)
  const hasCredentials = responses.some(mayServeContainerd)
  const page = responses.find((response) => response.page)?.page
  const refused = {
    state: 'refused',
    hasCredentials,
    ...(page && { page }),
    ...mirrorOf(responses.findLast(isRefusal)),
  } as const
  if (final?.failure === 'tls')
    return { state: 'undecided', problem: final.problem ?? 'the TLS handshake failed' }
  if (final?.failure === 'diverted') return { ...late(final.problem ?? ''), isDiverted: true }
  if (final?.digest !== undefined) {
    if (responses.some(isRefusal)) return { ...refused, isServedLater: true }
    return { state: 'served', digest: final.digest, head: final.head }
  }
  const { hidden: [hidden] = [], seen = [] } = Object.groupBy(responses, (one) =>
    one.lacksCertificate ? 'hidden' : 'seen',
  )
  if (hidden && classify(seen).outcome === 'outage')
    return { state: 'undecided', problem: hidden.problem ?? '' }
  // A cache that lacks the tag is no sign of the registry behind it.
  const isLast = (response: HostResponse) => response === responses.at(-1)
  const found = classify(
    responses.filter((response) => isLast(response) || !isRefusal(response) || needsCredentials(response)),
    isLast,
  )
  if (found.outcome === 'outage') {
    const { problem = 'no host responds', limit } = responses.findLast((one) => one.limit) ?? found.by ?? {}
    return { state: 'down', problem, ...(limit && { limit }) }
  }
  const last = withoutFailedSchemes(responses).at(-1)
  const refusedBy = last?.host.namespace === undefined ? 'registry' : 'endpoint'
  const explicit = last?.isExplicit && page === undefined && ({ refusedBy } as const)
  if (found.outcome === 'missing') return { state: 'missing', hasCredentials, ...explicit }
  return { ...refused, ...explicit, ...(denialOf(responses) === 'blocked' && { isBlocked: true }) }
}

/** The facts about one host during a check. */
export interface Attempt {
  /** The end of Starling's own request. */
  response?: HostResponse
  /** The responses to that request so far, such as challenges, redirects and tokens. */
  steps: number
  /** One of them has requested credentials. */
  wasChallenged?: true
  isStalled: boolean
  /** The host has responded to this process at some time. */
  hasRoute: boolean
  /** Containerd's result. */
  finding?: Exclude<Finding, 'own-failure'>
}

export const hasResponse = ({ response }: Pick<Attempt, 'response'>): boolean =>
  response !== undefined &&
  ((typeof response.status === 'number' && !response.isTimeout) || isObstructed(response))

/** The host whose page would end any pull, whatever its credentials. */
export function hostWithPage(attempts: readonly Attempt[]): UpstreamHost | undefined {
  const isPassed = ({ response }: Attempt) =>
    response !== undefined &&
    hasResponse({ response }) &&
    !mayServe(response) &&
    !mayServeContainerd(response)
  const first = attempts.find((attempt) => !isPassed(attempt))
  return first?.response?.page && !first.wasChallenged ? first.response.host : undefined
}

const isUnresponsive = ({ response }: Attempt) => response === undefined || response.status === 'timeout'
/** Starling's own request does not show what containerd would get. */
const isOpen = (attempt: Attempt) => !hasResponse(attempt) || Number(attempt.response?.status) >= 500

/** @param isWaiting the other hosts have not decided the check, so a failure matters too */
export const needsProbe = (attempt: Attempt, isWaiting: boolean): boolean =>
  attempt.response === undefined ? attempt.isStalled : isWaiting && isOpen(attempt)

/** The attempts up to the host at which containerd would end, and their responses. */
function deciding(all: readonly Attempt[]) {
  const last = all.findIndex(({ response }) => response !== undefined && isFinal(response))
  const attempts = last < 0 ? all : all.slice(0, last + 1)
  return { attempts, responses: attempts.flatMap(({ response }) => response ?? []) }
}

export const silenceProblem = (registry: string) => `${registry} does not respond to containerd`

const silent = (registry: string): TagCheck => ({
  state: 'down',
  problem: silenceProblem(registry),
  isSilent: true,
})
const late = (problem: string) => ({ state: 'undecided', problem, isLate: true }) as const

interface EndpointFindings {
  readonly registry: string
  readonly responses: readonly HostResponse[]
  /** The result of Starling's own requests alone. */
  readonly own: TagCheck
}

/** The result for a pull in each situation. The pull waits while it is undefined. */
const pullResults = {
  /** Every host has responded to Starling, or one may serve containerd with its credentials. */
  responded: ({ own }) => own,
  /** A later host serves the tag. But containerd repeats a limited request, so it may get another build from the host before. */
  'limited-before': ({ registry }) => late(`an earlier endpoint of ${registry} limits the rate of requests`),
  /** A later host sends a page, but the host before it may work for containerd, and refuse only some credentials. */
  'unproven-page': ({ own }) => ({ ...own, hasLogin: true }),
  /** A response to Starling would spare containerd the request, and the wait for any silent host. */
  'awaits-response': () => undefined,
  /** Every host has failed for Starling, but one responds to containerd. */
  'lacks-route': ({ own }) => (own.state === 'down' ? { ...late(own.problem), lacksRoute: true } : own),
  /** Containerd gets a response that Starling lacks, or may get one with more patience. */
  late: ({ registry, responses }) =>
    late(
      responses.find(({ problem }) => problem)?.problem ??
        `${registry} responds slowly or only to containerd`,
    ),
  /** Starling's request has failed, and no probe is possible. */
  unprobed: ({ own }) => own,
  /** A host has neither responded to containerd nor become silent. */
  'awaits-probe': () => undefined,
  /** A host is silent, and no other can serve the tag. */
  silent: ({ registry }) => silent(registry),
  /** The hosts that have failed for Starling fail for containerd too. */
  confirmed: ({ own }) => own,
} satisfies Record<string, (evidence: EndpointFindings) => TagCheck | undefined>

type EndpointSituation = keyof typeof pullResults

const isPending = ({ response, finding, isStalled }: Attempt, isOverdue: boolean) =>
  response === undefined && finding !== 'silent' && !(isOverdue && isStalled)
const respondsToContainerd = ({ finding }: Attempt) => finding === 'responded'
/** Containerd's retries of a quick 5xx can look like a timeout too. */
const isProbing = (one: Attempt) =>
  one.finding === undefined || (one.finding === 'timeout' && !hasResponse(one))
const mayWork = (one: Attempt) =>
  respondsToContainerd(one) || (one.finding === 'unknown' && isUnresponsive(one))

/** The last host serves the tag. Containerd would pass on to it after one timeout at each earlier host. */
function situationIfServed(attempts: readonly Attempt[], isOverdue: boolean): EndpointSituation {
  const earlier = attempts.filter(isUnresponsive)
  if (earlier.some((one) => isPending(one, isOverdue))) return 'awaits-response'
  if (earlier.some(respondsToContainerd)) return 'late'
  return earlier.some(({ finding }) => finding === undefined) ? 'awaits-probe' : 'confirmed'
}

function situationOf(
  attempts: readonly Attempt[],
  { own, responses }: EndpointFindings,
  isOverdue: boolean,
): EndpointSituation {
  if (own.state === 'served' && responses.some(({ status }) => isRateLimit(status))) return 'limited-before'
  if (attempts.every(hasResponse)) return 'responded'
  if (own.state === 'served') return situationIfServed(attempts, isOverdue)
  // If a host sends a web page, containerd gets that page only if the hosts before it fail. So the result waits for those that have not
  // responded yet.
  const beforePage = attempts.slice(0, attempts.findIndex(({ response }) => response?.page) + 1)
  if (beforePage.some((one) => isPending(one, isOverdue))) return 'awaits-response'
  const unheard = beforePage.filter((one) => !hasResponse(one))
  if (unheard.some(mayWork)) return 'unproven-page'
  if (unheard.some(isProbing)) return 'awaits-probe'
  if (responses.some((one) => mayServe(one) || mayServeContainerd(one))) return 'responded'
  const open = attempts.filter(isOpen)
  const reached = open.filter(respondsToContainerd)
  const unprobed = open.filter((one) => one.finding === 'unknown' && !hasResponse(one))
  if ([...reached, ...unprobed].some((one) => one.hasRoute && isPending(one, isOverdue)))
    return 'awaits-response'
  if (reached.length > 0)
    return own.state === 'down' && responses.length === attempts.length ? 'lacks-route' : 'late'
  if (unprobed.length > 0) return unprobed.some(isUnresponsive) ? 'late' : 'unprobed'
  if (open.some(isProbing)) return 'awaits-probe'
  return open.some(({ finding }) => finding === 'silent') ? 'silent' : 'confirmed'
}

/** The result for a pull, or undefined while it must wait. */
export function pullResult(
  registry: string,
  all: readonly Attempt[],
  isOverdue: boolean,
): TagCheck | undefined {
  const { attempts, responses } = deciding(all)
  const evidence = { registry, responses, own: resultOf(responses) }
  return pullResults[situationOf(attempts, evidence, isOverdue)](evidence)
}

/** The result for a caller that cannot wait for a probe, or undefined while it must wait. */
export function ownResult(
  registry: string,
  all: readonly Attempt[],
  isOverdue: boolean,
): TagCheck | undefined {
  const { attempts, responses } = deciding(all)
  const pending = attempts.filter(({ response }) => response === undefined)
  if (pending.length > 0 && !isOverdue) return undefined
  const unheard = attempts.filter((attempt) => !hasResponse(attempt))
  if (unheard.length === 0 || responses.some(mayServe)) return resultOf(responses)
  if (unheard.every(({ finding }) => finding === 'silent')) return silent(registry)
  if (pending.some(({ steps }) => steps > 0)) return late(`${registry} responds slowly`)
  return pending.length === 0
    ? resultOf(responses)
    : { state: 'down', problem: `${registry} does not respond in time` }
}
