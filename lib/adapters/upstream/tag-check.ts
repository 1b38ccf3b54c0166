import { lookup } from 'node:dns/promises'
import type { TagName } from '../../base/core/cluster.ts'
import { createLru } from '../../base/core/lru.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { within } from '../../base/system/within.ts'
import type { AnonymousSession } from './anonymous-session.ts'
import { outcomeOf } from './classify.ts'
import { HostPace, type Pace } from './host-pace.ts'
import { type HostResponse, isFromRegistry } from './host-response.ts'
import { requestManifest } from './manifest-request.ts'
import { proxyFor } from './proxy-for.ts'
import { lacksRegistry, probeRoot } from './root-request.ts'
import { isFinal, mayServe, resultOf } from './tag-result.ts'

/** A host that has shown a sign of life by this time is slow. Any other is silent after twice this time, within a pull's ten seconds. */
export const tagCheckMs = 4_000
/** After this time without a result, the host's API root and the next host are requested too. */
export const headStartMs = 1_000
/** The wait for a host that was silent a few seconds ago, and for a DNS response. */
const briefMs = 400
const maxHosts = 1_024
const maxRunning = 1_024

export interface TagCheckOptions {
  /** Replaces `tagCheckMs`. */
  readonly waitMs?: number
  /** Containerd returns to the mirror if it fails at the registry, so the only failure that is worth a wait is silence. */
  readonly hasSecondEntry?: boolean
  /** One of the registry's hosts has responded to Starling on another node, or before a restart. */
  readonly wasReached?: boolean
  /** Containerd has recently timed out at the registry, so it lacks a route to a silent host too. */
  readonly hasContainerdTimedOut?: boolean
  /** No pull depends on the check, and it changes the wait of no later one. */
  readonly isPassive?: boolean
  /** Only the silence of all hosts matters, so the check fetches no token and ends at the first challenge. */
  readonly stopsAtLogin?: boolean
}

/** The request to one host. */
interface Attempt {
  readonly host: UpstreamHost
  readonly startedMs: number
  ended?: Promise<unknown>
  response?: HostResponse
  /** The time of the last challenge, redirect or token. */
  respondedMs: number
  isRootUp: boolean
}

/** The requests of one check, which continue after the pull has stopped waiting. */
interface Run extends TagCheckOptions {
  readonly name: TagName
  readonly startedMs: number
  readonly attempts: Attempt[]
  /** No pull has started it, but the timer of `HostPace`. */
  readonly isRecheck?: boolean
}

/** Requests tags without credentials, each with one HEAD. No digest is cached, because a pull may follow a push immediately. */
export class TagChecks implements Disposable {
  readonly #session: AnonymousSession
  readonly #hostsOf: (registry: string) => Promise<readonly UpstreamHost[] | undefined>
  /** By URL. */
  readonly #reached = createLru<string, true>(maxHosts)
  readonly #pace = new HostPace(async ({ name, url, pace }) => {
    const host = (await this.#hostsOf(name.registry))?.find((one) => one.url === url)
    // A slow host may be overloaded, so it gets only one request.
    const stopsAtLogin = pace === 'slow'
    const run = { name, startedMs: performance.now(), attempts: [], isRecheck: true, stopsAtLogin }
    if (host !== undefined && this.#running < maxRunning) await this.#requestAll(run, [host])
  })
  #running = 0

  /** @param hostsOf returns the hosts in containerd's order, or undefined if they are unknown. It never rejects. */
  constructor(
    session: AnonymousSession,
    hostsOf: (registry: string) => Promise<readonly UpstreamHost[] | undefined>,
  ) {
    this.#session = session
    this.#hostsOf = hostsOf
  }

  /** Resolves within `waitMs`, or twice that with a second entry. Never rejects. */
  async check(name: TagName, options: TagCheckOptions): Promise<TagCheck> {
    const { registry } = name
    const hosts = await this.#hostsOf(registry)
    if (hosts === undefined) return undecided(`Starling cannot read containerd's hosts for ${registry}`)
    if (hosts.length === 0) return { state: 'no-upstream' }
    if (this.#running >= maxRunning) return undecided(`${maxRunning} other checks of tags are running`)
    const run: Run = { name, startedMs: performance.now(), attempts: [], ...options }
    const result = await this.#resultOf(run, hosts)
    const isPartial = hosts.length > 1 && run.attempts.some(hasResponded)
    return 'problem' in result && isPartial ? { ...result, isPartial } : result
  }

  [Symbol.dispose](): void {
    this.#pace[Symbol.dispose]()
  }

  async #resultOf(run: Run, hosts: readonly UpstreamHost[]): Promise<TagCheck> {
    const { name, attempts, waitMs = tagCheckMs, hasSecondEntry = false } = run
    let isComplete = false
    const requested = this.#requestAll(run, hosts).then(() => {
      isComplete = true
    })
    const pending = () => deciding(run).filter(({ response }) => response === undefined)
    const awaited = () => pending().filter((attempt) => !this.#isStillSilent(run, attempt))
    const isSettled = () => isComplete && awaited().length === 0
    const settle = async () => {
      await requested
      while (!isSettled()) await Promise.race(awaited().map(({ ended }) => ended))
    }
    const missing = () => deciding(run).filter((one) => one.response === undefined || hasTimedOut(one))
    const isDecided = (afterMs: number) =>
      (isComplete && missing().length === 0) ||
      (responsesOf(run).some(isFinal) && (isSettled() || afterMs >= waitMs)) ||
      (run.stopsAtLogin === true && responsesOf(run).some(mayServe))
    let resolves: boolean | undefined
    let isSilent = false

    for (const afterMs of [Math.min(headStartMs, waitMs), waitMs, ...(hasSecondEntry ? [2 * waitMs] : [])]) {
      await within(Math.max(0, run.startedMs + afterMs - performance.now()), settle()).catch(() => {})
      if (!isDecided(afterMs)) resolves ??= await namesResolve(hosts)
      if (isDecided(afterMs)) return resultOf(responsesOf(run))
      // Otherwise the silence may concern only Starling, whose DNS and proxy are not containerd's.
      isSilent = resolves === true && missing().every((attempt) => this.#wasReached(run, attempt))
      if (hasSecondEntry && !isSilent)
        return undecided(`${name.registry} has not responded to Starling`, 'unresponsive')
      if (isSettled()) return withoutResponse(run, isSilent)
      if (afterMs >= waitMs && pending().some((attempt) => this.#isSlow(run, attempt)))
        return undecided(`${name.registry} responds slowly`, 'slow')
    }
    for (const attempt of attempts) if (attempt.response === undefined) this.#record(run, attempt, 'silent')
    // A host that has not been requested yet may still serve containerd.
    return withoutResponse(run, isSilent && attempts.length === hosts.length)
  }

  /** Evidence about the registry as a whole shows no route to this host, if another one can account for it. */
  #wasReached(
    { wasReached = false, hasContainerdTimedOut = false, attempts }: Run,
    attempt: Attempt,
  ): boolean {
    const isOnlyCandidate = !attempts.some((other) => other !== attempt && hasResponded(other))
    return this.#reached.has(attempt.host.url) || (wasReached && (isOnlyCandidate || hasContainerdTimedOut))
  }

  #paceOf({ name, isPassive, isRecheck }: Run, { host }: Attempt) {
    return this.#pace.of(name.registry, host.url, !isPassive && !isRecheck)
  }

  #record({ name, isPassive, isRecheck }: Run, { host, startedMs }: Attempt, pace: Pace): void {
    if (!isPassive) this.#pace.record({ name, url: host.url, startedMs, pace }, !isRecheck)
  }

  /** A front end may respond while the manifests of one repository hang. */
  #isStillSilent(run: Run, attempt: Attempt): boolean {
    const last = this.#paceOf(run, attempt)
    return last?.pace === 'silent' && (last.name.repository === run.name.repository || !hasResponded(attempt))
  }

  #isSlow(run: Run, attempt: Attempt): boolean {
    const { waitMs = tagCheckMs, startedMs } = run
    const isAlive = attempt.isRootUp || attempt.respondedMs - startedMs > waitMs / 2
    return isAlive || this.#paceOf(run, attempt)?.pace === 'slow'
  }

  /** Requests the hosts in order, and resolves once each has had its head start. Containerd would pass a stalled host in the end. */
  async #requestAll(run: Run, hosts: readonly UpstreamHost[]): Promise<void> {
    for (const host of hosts) {
      const attempt: Attempt = { host, startedMs: performance.now(), respondedMs: -Infinity, isRootUp: false }
      attempt.ended = this.#request(run, attempt)
      run.attempts.push(attempt)
      const forMs = this.#isStillSilent(run, attempt) ? briefMs : headStartMs
      await within(forMs, attempt.ended).catch(() => void this.#probeRoot(attempt))
      if (responsesOf(run).some(run.stopsAtLogin ? mayServe : isFinal)) return
    }
  }

  /** Waits as long as containerd would. */
  async #request(run: Run, attempt: Attempt): Promise<void> {
    const { name, stopsAtLogin, waitMs = tagCheckMs } = run
    const { host } = attempt
    const onResponse = (status: number) => {
      if (!isFromRegistry(status)) return
      attempt.respondedMs = performance.now()
      if (!run.isPassive) this.#reached.set(host.url, true)
    }
    // Containerd requests a new token for each pull, so it fails with the token server.
    const how = { needsNewToken: true, isPatient: true, readsPages: true, stopsAtLogin, onResponse }
    this.#running += 1
    const response = await requestManifest(this.#session, host, {
      repository: name.repository,
      reference: name.tag,
      ...how,
    })
      .then((first) => (first.failure === 'tls' ? this.#behindCertificate(first) : first))
      // A CA file that only containerd can read, for example.
      .catch((error: Error) => ({ host, status: 'error', failure: 'tls', problem: error.message }) as const)
    this.#running -= 1
    attempt.response = response
    const isLate = performance.now() - attempt.startedMs > waitMs
    const hasFailed = outcomeOf(response) === 'outage' && response.failure !== 'tls'
    const pace = hasFailed && (isLate || hasTimedOut(attempt)) ? 'silent' : isLate ? 'slow' : 'prompt'
    // A prompt challenge does not show that the manifests behind it respond again.
    const staysSilent = stopsAtLogin && !hasFailed && !isLate && this.#paceOf(run, attempt)?.pace === 'silent'
    if (!staysSilent) this.#record(run, attempt, pace)
  }

  /** An ingress without a route or a backend also presents a certificate that fails. */
  async #behindCertificate(response: HostResponse): Promise<HostResponse> {
    const { host } = response
    if (await lacksRegistry(this.#session, { ...host, skipVerify: true }))
      return { ...response, failure: 'unreachable' }
    const root = await probeRoot(this.#session, host)
    return root.problem === undefined ? response : root
  }

  async #probeRoot(attempt: Attempt): Promise<void> {
    const root = await probeRoot(this.#session, attempt.host).catch(() => undefined)
    attempt.isRootUp = root !== undefined && root.problem === undefined
  }
}

function undecided(problem: string, late?: 'slow' | 'unresponsive'): TagCheck {
  return { state: 'undecided', problem, ...(late && { late }) }
}

/** The attempts up to the host at which containerd would end. */
function deciding({ attempts }: Run): Attempt[] {
  const last = attempts.findIndex(({ response }) => response !== undefined && isFinal(response))
  return last < 0 ? attempts : attempts.slice(0, last + 1)
}

const responsesOf = (run: Run) => deciding(run).flatMap(({ response }) => response ?? [])
const hasResponded = ({ respondedMs, response }: Attempt) =>
  respondedMs > 0 || typeof response?.status === 'number'
const hasTimedOut = ({ response, isRootUp }: Attempt) => response?.status === 'timeout' && !isRootUp

/** The result if a host is unresponsive. That is no outage while another host may still serve containerd. */
function withoutResponse(run: Run, isSilent: boolean): TagCheck {
  const responses = responsesOf(run)
  if (responses.some(mayServe)) return resultOf(responses)
  const problem = `${run.name.registry} does not respond in time`
  return isSilent ? { state: 'down', problem, isSilent } : { state: 'down', problem }
}

/** Whether DNS resolves each host, or the proxy that leads to it. */
function namesResolve(hosts: readonly UpstreamHost[]): Promise<boolean> {
  const lookups = hosts.map(async (host) => {
    const url = new URL(host.url)
    await lookup((proxyFor(url, process.env) ?? url).hostname.replace(/^\[|\]$/g, ''))
  })
  return within(briefMs, Promise.all(lookups)).then(
    () => true,
    () => false,
  )
}
