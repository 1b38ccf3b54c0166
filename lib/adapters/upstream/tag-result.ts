// Combines the responses of a registry's hosts to one request for a tag. It performs no I/O.

import type { TagCheck } from '../../base/core/tag-check.ts'
import { classify } from './classify.ts'
import { type HostResponse, isRefusal, mayServeContainerd, mirrorOf } from './host-response.ts'
import type { Finding } from './silent-endpoints.ts'

/** Containerd would end at this host, or may do so with the node's credentials or its own TLS settings. */
export function isFinal(response: HostResponse): boolean {
  return (
    response.status === 200 ||
    response.failure === 'tls' ||
    (isRefusal(response) && mayServeContainerd(response))
  )
}

/** Containerd sends a pod's credentials only after a challenge. Some caches respond 403 for every image that they lack. */
const needsCredentials = (response: HostResponse) => isRefusal(response) && response.status !== 403

/** Whether the host may serve containerd, so that the silence of another one is no outage. */
export const mayServe = (response: HostResponse): boolean =>
  isFinal(response) || needsCredentials(response) || response.status === 429

/** @param responses in containerd's order */
function resultOf(responses: readonly HostResponse[]): TagCheck {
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
  if (final?.digest !== undefined) {
    if (responses.some(isRefusal)) return { ...refused, isServedLater: true }
    return { state: 'served', digest: final.digest, head: final.head }
  }
  // A cache that lacks the tag is no sign of the registry behind it.
  const isLast = (response: HostResponse) => response === responses.at(-1)
  const found = classify(
    responses.filter((response) => isLast(response) || !isRefusal(response) || needsCredentials(response)),
    isLast,
  )
  if (found.outcome === 'outage') return { state: 'down', problem: found.by?.problem ?? 'no host responds' }
  return found.outcome === 'missing' ? { state: 'missing', hasCredentials } : refused
}

/** The facts about one host during a check. */
export interface Attempt {
  /** The end of Starling's own request. */
  response?: HostResponse
  /** The responses to that request so far, such as challenges, redirects and tokens. */
  steps: number
  isStalled: boolean
  /** The host has responded to this process at some time. */
  hasRoute: boolean
  /** Containerd's result. */
  finding?: Finding
}

export const hasResponse = ({ response }: Pick<Attempt, 'response'>): boolean =>
  (typeof response?.status === 'number' && !response.isTimeout) || response?.failure === 'tls'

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

/** The result for a pull, or undefined while it must wait. */
export function pullResult(
  registry: string,
  all: readonly Attempt[],
  isOverdue: boolean,
): TagCheck | undefined {
  const { attempts, responses } = deciding(all)
  const own = resultOf(responses)
  const isServed = own.state === 'served'
  const needsContainerd = !isServed && responses.some((one) => mayServe(one) || mayServeContainerd(one))
  if (needsContainerd || attempts.every(hasResponse)) return own
  const open = attempts.filter(isServed ? isUnresponsive : isOpen)
  const mayWork = open.filter(
    (one) => one.finding === 'responded' || (one.finding === 'unknown' && !hasResponse(one) && !isServed),
  )
  // A result of its own spares containerd the request, and the wait for any silent host.
  const isAwaited = ({ response, finding, hasRoute, isStalled }: Attempt) =>
    response === undefined && finding !== 'silent' && (hasRoute || isServed) && !(isOverdue && isStalled)
  if ((isServed ? open : mayWork).some(isAwaited)) return undefined
  const respondsToContainerd = mayWork.some(({ finding }) => finding === 'responded')
  if (respondsToContainerd && own.state === 'down' && responses.length === attempts.length)
    return { ...late(own.problem), lacksRoute: true }
  if (respondsToContainerd || mayWork.some(isUnresponsive))
    return late(
      responses.find(({ problem }) => problem)?.problem ??
        `${registry} responds slowly or only to containerd`,
    )
  if (mayWork.length > 0) return own
  // After one timeout, containerd would pass on to the host that serves the tag. Its retries of a quick 5xx can look like a timeout too.
  if (
    open.some(
      (one) => one.finding === undefined || (one.finding === 'timeout' && !isServed && !hasResponse(one)),
    )
  )
    return undefined
  return !isServed && open.some(({ finding }) => finding === 'silent') ? silent(registry) : own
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
