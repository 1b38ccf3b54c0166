import type { TagName } from '../../base/core/cluster.ts'
import { createLru } from '../../base/core/lru.ts'
import { type EndpointProbe, failureOutcome, type TagCheck } from '../../base/core/tag-check.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { systemClock } from '../../base/system/clock.ts'
import type { AnonymousSession } from './anonymous-session.ts'
import { type HostResponse, isFromRegistry } from './host-response.ts'
import { requestManifest } from './manifest-request.ts'
import { lacksRegistry, probeRoot } from './root-request.ts'
import { type ProbedEndpoint, SilentEndpoints } from './silent-endpoints.ts'
import {
  type Attempt,
  hasResponse,
  isFinal,
  mayServe,
  needsProbe,
  ownResult,
  pullResult,
} from './tag-result.ts'

/** The wait for Starling's own request, where its silence selects no build. */
export const tagCheckMs = 4_000
/** A request is stalled after this time without a response. Its host is then probed, and the next hosts are requested. */
export const headStartMs = 1_000
/** Containerd has passed its endpoints by then, so a later request to the second entry belongs to another pull. */
const maxPullMs = 180_000
const maxRunning = 1_024

export interface TagCheckOptions {
  /** Set if a pull depends on the check. Any other check starts no probe, and ends within `tagCheckMs`. */
  readonly pull?: { readonly hasSecondEntry: boolean } | undefined
  /** Only the silence of all hosts matters, so the check ends at the first challenge of a responsive host. */
  readonly stopsAtLogin?: boolean
}

export interface SilenceParts {
  readonly probe?: EndpointProbe
  readonly endpoints?: SilentEndpoints
}

type HostsOf = (registry: string) => Promise<readonly UpstreamHost[] | undefined>
type Running = Attempt & { readonly endpoint: ProbedEndpoint; isWatched?: true }
/** The part of an attempt that Starling's own request fills in. */
type Progress = Pick<Running, 'endpoint' | 'steps' | 'response'>

const keyOf = ({ registry, repository, tag }: TagName) => `${registry}/${repository}:${tag}`
const outcomeOfStatus = (status: number | string) => (isFromRegistry(status) ? 'responded' : 'failed')

/** Requests tags without credentials, each with one HEAD. No digest is cached, because a pull may follow a push immediately. */
export class TagChecks {
  readonly endpoints: SilentEndpoints
  readonly #session: AnonymousSession
  readonly #hostsOf: HostsOf
  readonly #probe: EndpointProbe | undefined
  /** The last check for a pull of each name. */
  readonly #last = createLru<string, TagCheckOptions & { endedMs: number; attempts: Running[] }>(maxRunning)
  #running = 0

  /** @param hostsOf returns the hosts in containerd's order, or undefined if they are unknown. It never rejects. */
  constructor(session: AnonymousSession, hostsOf: HostsOf, { probe, endpoints }: SilenceParts = {}) {
    this.#session = session
    this.#hostsOf = hostsOf
    this.#probe = probe
    this.endpoints = endpoints ?? new SilentEndpoints(systemClock)
  }

  /** Never rejects. */
  async check(name: TagName, options: TagCheckOptions): Promise<TagCheck> {
    const { registry } = name
    const hosts = await this.#hostsOf(registry)
    if (hosts === undefined) return undecided(`Starling cannot read containerd's hosts for ${registry}`)
    if (hosts.length === 0) return { state: 'no-upstream' }
    if (this.#running >= maxRunning) return undecided(`${maxRunning} other checks of tags are running`)
    const attempts: Running[] = []
    const startedMs = systemClock.monotonicMs()
    const result = await this.#run(name, hosts, attempts, options)
    const endedMs = systemClock.monotonicMs()
    // Containerd would reach the registry behind a silent cache only now, so its earlier failure is outdated.
    const isOutdated = attempts.at(-1)?.finding !== 'silent' && endedMs - startedMs > tagCheckMs
    if (options.pull && 'isSilent' in result && isOutdated) return this.#run(name, hosts, [], options)
    if (options.pull) this.#last.set(keyOf(name), { endedMs, attempts, ...options })
    return result
  }

  /** Call when containerd requests a name at the second entry. */
  pullFailed(name: TagName): void {
    const last = this.#last.get(keyOf(name))
    if (last === undefined || systemClock.monotonicMs() - last.endedMs > maxPullMs) return
    this.#last.delete(keyOf(name))
    const { endedMs: startedMs, attempts, stopsAtLogin, pull } = last
    if (attempts.some(({ finding }) => finding === 'unknown'))
      for (const { endpoint, steps, hasRoute } of attempts.filter((attempt) => !hasResponse(attempt)))
        this.endpoints.report(endpoint, { type: 'pull-failed', startedMs, steps, isWatched: hasRoute })
    // The token service may be silent, which the next pulls should know.
    else if (stopsAtLogin && systemClock.monotonicMs() - startedMs > tagCheckMs)
      void this.check(name, { pull })
  }

  /** Evaluates the attempts after each change. Their requests continue after the result. */
  async #run(name: TagName, hosts: readonly UpstreamHost[], attempts: Running[], options: TagCheckOptions) {
    let change = Promise.withResolvers<void>()
    const changed = () => change.resolve()
    const startedMs = performance.now()
    let isOverdue = false
    using _deadline = setTimeout(() => {
      isOverdue = true
      changed()
    }, tagCheckMs)
    const endsSearch = options.stopsAtLogin ? mayServe : isFinal
    for (;;) {
      const isBusy = attempts.some(({ response, isStalled }) => response === undefined && !isStalled)
      const isFound = attempts.some(({ response }) => response && endsSearch(response))
      const next = isFound ? undefined : hosts[attempts.length]
      // Several stalled hosts must not add up their head starts.
      if (next && (!isBusy || performance.now() - startedMs > headStartMs)) {
        attempts.push(
          this.#start(name, next, this.#endpointOf(name, next, hosts.length, options), options, changed),
        )
        continue
      }
      const mayEnd = next === undefined && (!isBusy || isFound || isOverdue)
      const result = mayEnd && (options.pull ? pullResult : ownResult)(name.registry, attempts, isOverdue)
      if (result) return result
      change = Promise.withResolvers()
      for (const attempt of attempts)
        if (options.pull && !attempt.isWatched && needsProbe(attempt, mayEnd)) {
          attempt.isWatched = true
          this.endpoints.watch(attempt.endpoint, attempt.steps, (finding) => {
            attempt.finding = finding
            changed()
          })
        }
      await change.promise
    }
  }

  #start(
    name: TagName,
    host: UpstreamHost,
    endpoint: ProbedEndpoint,
    options: TagCheckOptions,
    changed: () => void,
  ) {
    const state = this.endpoints.stateOf(endpoint)
    const hasRoute = this.#session.hasReached(host)
    const attempt: Running = { endpoint, hasRoute, steps: 0, isStalled: state === 'silent' }
    if (state === 'silent' && !options.pull) attempt.finding = state
    const update = (facts: Partial<Attempt>) => {
      Object.assign(attempt, facts)
      changed()
    }
    const stall = setTimeout(update, headStartMs, { isStalled: true })
    void this.#request(name, host, attempt, {
      stopsAtLogin: options.stopsAtLogin === true && state === 'responsive',
      onStep() {
        stall.refresh()
        update({ isStalled: false, hasRoute: true })
      },
    }).then(() => {
      clearTimeout(stall)
      changed()
    })
    return attempt
  }

  #endpointOf(
    name: TagName,
    { url }: UpstreamHost,
    hostCount: number,
    { pull }: TagCheckOptions,
  ): ProbedEndpoint {
    const findHost = async () => (await this.#hostsOf(name.registry))?.find((one) => one.url === url)
    const requestAt = async (host: UpstreamHost) => {
      const startedMs = performance.now()
      const own: Progress = { endpoint, steps: 0 }
      await this.#request(name, host, own)
      return { own, failure: failureOutcome(performance.now() - startedMs) }
    }
    const request = async () => {
      const host = await findHost()
      if (host === undefined) return
      const { own, failure } = await requestAt(host)
      if (!hasResponse(own) && failure === 'failed') this.endpoints.report(endpoint, { type: 'other-route' })
    }
    const probe: ProbedEndpoint['probe'] = async ({ failedPull }, signal) => {
      const host = await findHost()
      if (host === undefined) return 'failed'
      const outcome = (await this.#probe?.(name, host, signal)) ?? 'unknown'
      // Starling's own request stands in only to notice a recovery, or if containerd never returns to the mirror.
      if (outcome !== 'unknown' || signal.aborted || (pull?.hasSecondEntry && !failedPull)) return outcome
      const { own, failure } = await requestAt(host)
      if (own.response && hasResponse(own)) return outcomeOfStatus(own.response.status)
      return failedPull && !this.#session.hasReached(host) ? outcome : failure
    }
    const endpoint = { registry: name.registry, url, hostCount, probe, request }
    return endpoint
  }

  /** Waits as long as containerd would, and updates `progress` before each report to the endpoint's state. Never rejects. */
  async #request(
    { repository, tag }: TagName,
    host: UpstreamHost,
    progress: Progress,
    { stopsAtLogin, onStep }: { stopsAtLogin?: boolean; onStep?(): void } = {},
  ): Promise<void> {
    const { endpoint } = progress
    // Containerd requests a new token for each pull, so it fails with the token server.
    const request = { repository, reference: tag, needsNewToken: true, isPatient: true, readsPages: true }
    // Only the first connection is the endpoint's. A later one may lead to its token service.
    let isFirst = true
    const connected = (canConnect: boolean) => {
      if (isFirst) this.endpoints.report(endpoint, { type: 'connection', canConnect }, 'responded')
      isFirst = false
    }
    const responded = (step: number, status: number | string) =>
      this.endpoints.report(endpoint, { type: 'response', step }, outcomeOfStatus(status))
    let [sentMs, isTimeout] = [performance.now(), false]
    const events = {
      onConnect() {
        sentMs = performance.now()
        connected(true)
      },
      onResponse(status: number) {
        connected(true)
        isTimeout = status >= 500 && failureOutcome(performance.now() - sentMs) === 'timeout'
        sentMs = performance.now()
        if (isTimeout) return
        progress.steps += 1
        onStep?.()
        responded(progress.steps, status)
      },
    }
    this.#running += 1
    const response = await requestManifest(this.#session, host, { ...request, stopsAtLogin, ...events })
      .then((first) => (first.failure === 'tls' ? this.#behindCertificate(first) : first))
      // A CA file that only containerd can read, for example.
      .catch((error: Error) => ({ host, status: 'error', failure: 'tls', problem: error.message }) as const)
    this.#running -= 1
    if (response.failure === 'unreachable') connected(false)
    progress.response = { isTimeout: isTimeout && Number(response.status) >= 500, ...response }
    if (hasResponse(progress)) responded(Infinity, response.status)
  }

  /** An ingress without a route or a backend also presents a certificate that fails. */
  async #behindCertificate(response: HostResponse): Promise<HostResponse> {
    const { host } = response
    if (await lacksRegistry(this.#session, { ...host, skipVerify: true }))
      return { ...response, failure: 'unreachable' }
    const root = await probeRoot(this.#session, host)
    return root.problem === undefined ? response : root
  }
}

const undecided = (problem: string): TagCheck => ({ state: 'undecided', problem })
