import type { TagName } from '../../base/core/cluster.ts'
import type { Clock } from '../../base/core/ports.ts'
import {
  type EndpointProbe,
  failureOutcome,
  impossibleDigest,
  type ProbeOutcome,
  type TagCheck,
} from '../../base/core/tag-check.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { upTo } from '../../base/system/within.ts'
import type { AnonymousSession } from './anonymous-session.ts'
import { silenceTiming } from './endpoint-state.ts'
import { type HostResponse, isFromRegistry } from './host-response.ts'
import { type ManifestRequest, requestManifest } from './manifest-request.ts'
import { lacksRegistry, probeRoot } from './root-request.ts'
import type { ProbedEndpoint, SilentEndpoints } from './silent-endpoints.ts'
import { type Attempt, hasLogin, hasResponse, isFinal, resultOf, silenceProblem } from './tag-result.ts'

export interface EndpointParts {
  readonly session: AnonymousSession
  /** Returns the hosts in containerd's order, or undefined if they are unknown. Never rejects. */
  readonly hostsOf: (registry: string) => Promise<readonly UpstreamHost[] | undefined>
  readonly probe: EndpointProbe | undefined
  readonly endpoints: SilentEndpoints
  readonly clock: Clock
}

/** The part of an attempt that Starling's own request fills in. */
export type OwnAttempt = Pick<Attempt, 'steps' | 'response' | 'wasChallenged'> & {
  readonly endpoint: ProbedEndpoint
  isConnected?: true
}

/** The reason for watching an endpoint. After a `last-pull`, containerd does not return to the mirror. */
export type Purpose = 'pull' | 'last-pull' | 'hint'

type EndpointRequestOptions = Pick<
  ManifestRequest,
  'stopsAtLogin' | 'isBackground' | 'ignoresPause' | 'maxAgeMs'
> & {
  /**
   * Logs in anonymously, but only to find out whether the host fails after its login. If the host works and refuses the image, the
   * result is its challenge (401), as with `stopsAtLogin`.
   */
  readonly testsLogin?: boolean
  onStep?(): void
}

/** A hint probes another repository than it requests, so that one hanging repository makes no endpoint silent. */
const hintRepository = 'starling/probe'

const isWorking = ({ status, failure }: Pick<HostResponse, 'status' | 'failure'>) =>
  isFromRegistry(status) || failure === 'diverted'
export const isUnconnected = ({ response }: OwnAttempt) =>
  response?.failure === 'unreachable' || response?.failure === 'proxy'

/** Sends Starling's own requests and containerd's probes to single endpoints, and reports the responses to their state. */
export class EndpointRequests {
  readonly #session
  readonly #hostsOf
  readonly #probe
  readonly #endpoints
  readonly #clock
  readonly #confirming = new Set<string>()
  #running = 0

  constructor({ session, hostsOf, probe, endpoints, clock }: EndpointParts) {
    this.#session = session
    this.#hostsOf = hostsOf
    this.#probe = probe
    this.#endpoints = endpoints
    this.#clock = clock
  }

  get runningCount(): number {
    return this.#running
  }

  endpointOf(name: TagName, { url }: UpstreamHost, purpose: Purpose): ProbedEndpoint {
    const isHinted = purpose === 'hint'
    const probed = isHinted ? { ...name, repository: hintRepository } : name
    const findHost = async () => (await this.#hostsOf(name.registry))?.find((one) => one.url === url)
    const requestAt = async (host: UpstreamHost) => {
      const startedMs = this.#clock.monotonicMs()
      const own: OwnAttempt = { endpoint, steps: 0 }
      await this.request(name, host, own, { isBackground: isHinted })
      return { own, failure: failureOutcome(this.#clock.monotonicMs() - startedMs) }
    }
    const request = async () => {
      const host = await findHost()
      if (host === undefined) return
      const { own, failure } = await requestAt(host)
      if (!hasResponse(own) && failure === 'failed') this.#endpoints.report(endpoint, { type: 'other-route' })
    }
    const probe: ProbedEndpoint['probe'] = async ({ failedPull }, signal) => {
      const host = await findHost()
      if (host === undefined) return 'failed'
      const outcome = await this.#outcomeOf(probed, host, signal)
      const isOutweighed = failedPull?.outweighsProbes === true && outcome !== 'timeout'
      // Starling's own request stands in only to notice a recovery, or if containerd never returns to the mirror.
      const standsIn = isOutweighed || (outcome === 'unknown' && (failedPull || purpose === 'last-pull'))
      if (!standsIn || signal.aborted) return outcome
      const { own, failure } = await requestAt(host)
      if (own.response && hasResponse(own)) return isWorking(own.response) ? 'responded' : 'failed'
      const hasRoute = isOutweighed ? !isUnconnected(own) : !failedPull || this.#session.hasReached(host)
      return hasRoute ? failure : outcome
    }
    const isNeeded = async () => {
      const hosts = (await this.#hostsOf(name.registry)) ?? []
      const upToThis = hosts.slice(0, hosts.findIndex((one) => one.url === url) + 1)
      return (await this.recheck(name, upToThis)).state === 'down'
    }
    const endpoint = { registry: name.registry, url, isHinted, probe, request, isNeeded }
    return endpoint
  }

  /**
   * Requests a name from each host in turn, while no pull waits. It can end an endpoint's silence, but never begins one. Never rejects.
   * Endpoints that are being watched already count as failing.
   */
  async recheck(name: TagName, hosts: readonly UpstreamHost[]): Promise<TagCheck> {
    const responses: HostResponse[] = []
    for (const host of hosts) {
      const own: OwnAttempt = { endpoint: this.endpointOf(name, host, 'hint'), steps: 0 }
      if (this.#endpoints.stateOf(own.endpoint) === 'responsive')
        await this.request(name, host, own, { isBackground: true })
      const { response = { host, status: 'timeout', problem: silenceProblem(name.registry) } } = own
      const mayBeOwnFault =
        response.failure === 'tls' ||
        response.lacksCertificate ||
        (isUnconnected(own) && !this.#session.hasReached(host))
      const outcome = mayBeOwnFault ? await this.#outcomeOf(name, host, this.#endpoints.signal) : 'unknown'
      if (outcome === 'responded')
        return { state: 'undecided', problem: response.problem ?? '', lacksRoute: true }
      const failed = response.lacksCertificate
        ? { host, status: 'error', problem: `${new URL(host.url).host} fails for containerd` }
        : response
      responses.push(outcome === 'unknown' ? response : { ...failed, failure: 'unreachable' })
      if (responses.some(isFinal)) break
    }
    return resultOf(responses)
  }

  async #outcomeOf(name: TagName, host: UpstreamHost, signal: AbortSignal): Promise<ProbeOutcome> {
    const outcome = (await this.#probe?.(name, host, signal)) ?? 'unknown'
    return outcome === 'page' ? 'responded' : outcome === 'unconnected' ? 'timeout' : outcome
  }

  /** Starling may lack containerd's route to a host that it has never reached, so containerd must fail to connect itself. */
  async #confirmHint(name: TagName, host: UpstreamHost, endpoint: ProbedEndpoint): Promise<void> {
    const key = `${name.registry} ${host.url}`
    if (this.#confirming.has(key) || !this.#endpoints.awaitsConfirmation(endpoint)) return
    this.#confirming.add(key)
    const signal = AbortSignal.any([this.#endpoints.signal, AbortSignal.timeout(silenceTiming.silentAfterMs)])
    // Containerd makes two attempts for a digest.
    const outcome = await this.#probe?.(name, host, signal, silenceTiming.briefMs)
    this.#confirming.delete(key)
    if (outcome === 'unconnected' && this.#endpoints.awaitsConfirmation(endpoint))
      this.#endpoints.report(endpoint, { type: 'connection', canConnect: false, confirmsHint: true })
  }

  /** Whether a host responds with success to containerd's request for content that cannot exist. Never rejects. */
  async sendsPageToContainerd(name: TagName, host: UpstreamHost, timeoutMs: number): Promise<boolean> {
    const signal = AbortSignal.any([this.#endpoints.signal, AbortSignal.timeout(timeoutMs)])
    const outcome = this.#probe && (await upTo(timeoutMs, this.#probe(name, host, signal)))
    return outcome === 'page'
  }

  /** Whether a host responds to Starling's imitation of a probe, which shows that both have a route to it. Never rejects. */
  async respondsLikeToProbe({ repository }: TagName, host: UpstreamHost): Promise<boolean> {
    const renamed = host.namespace === undefined ? host : { ...host, namespace: 'starling-probe.invalid' }
    const request = { repository, reference: impossibleDigest, stopsAtLogin: true }
    const response = await requestManifest(this.#session, renamed, request).catch(() => undefined)
    return typeof response?.status === 'number'
  }

  /** Waits as long as containerd would, and updates `progress` before each report to the endpoint's state. Never rejects. */
  async request(
    { repository, tag }: TagName,
    host: UpstreamHost,
    progress: OwnAttempt,
    { onStep, testsLogin, ...how }: EndpointRequestOptions,
  ): Promise<void> {
    const { endpoint } = progress
    // Containerd requests a new token for each pull, so it fails with the token server.
    const request = { repository, reference: tag, needsNewToken: true, isPatient: true, readsPages: true }
    // Only the first connection is the endpoint's. A later one may lead to its token service.
    let isFirst = true
    const connected = (canConnect: boolean) => {
      const confirmsHint = !canConnect && !endpoint.isHinted && this.#session.hasReached(host)
      if (isFirst)
        this.#endpoints.report(endpoint, { type: 'connection', canConnect, confirmsHint }, 'responded')
      isFirst = false
    }
    const responded = (step: number, response: Pick<HostResponse, 'status' | 'failure'>) =>
      this.#endpoints.report(
        endpoint,
        { type: 'response', step },
        isWorking(response) ? 'responded' : 'own-failure',
      )
    let [sentMs, isTimeout] = [this.#clock.monotonicMs(), false]
    const events = {
      onConnect: () => {
        progress.isConnected = true
        sentMs = this.#clock.monotonicMs()
        connected(true)
      },
      onResponse: (status: number) => {
        connected(true)
        isTimeout = status >= 500 && failureOutcome(this.#clock.monotonicMs() - sentMs) === 'timeout'
        sentMs = this.#clock.monotonicMs()
        if (isTimeout) return
        progress.steps += 1
        if (status === 401) progress.wasChallenged = true
        onStep?.()
        responded(progress.steps, { status })
      },
    }
    if (!endpoint.isHinted && !this.#session.hasReached(host))
      void this.#confirmHint({ registry: endpoint.registry, repository, tag }, host, endpoint)
    this.#running += 1
    const response = await requestManifest(this.#session, host, { ...request, ...how, ...events })
      .then((first) => (first.failure === 'tls' ? this.#behindCertificate(first) : first))
      // A CA file that only containerd can read, for example.
      .catch((error: Error) => ({ host, status: 'error', failure: 'tls', problem: error.message }) as const)
    this.#running -= 1
    if (response.failure === 'unreachable') connected(false)
    progress.response = {
      isTimeout: isTimeout && Number(response.status) >= 500,
      ...(progress.wasChallenged && { wasChallenged: true }),
      ...response,
    }
    if (testsLogin && response.status !== 200 && hasLogin(progress.response))
      progress.response = { host, status: 401, wasChallenged: true }
    if (hasResponse(progress)) responded(Infinity, response)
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
