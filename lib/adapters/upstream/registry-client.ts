import { EventEmitter } from 'node:events'
import type { IncomingMessage } from 'node:http'
import type { TagName } from '../../base/core/cluster.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { EndpointProbe, TagCheck } from '../../base/core/tag-check.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { systemClock } from '../../base/system/clock.ts'
import { AnonymousSession } from './anonymous-session.ts'
import { type BlobAccess, blobAccess } from './availability.ts'
import {
  type BlobSample,
  lendBody,
  measureBody,
  requestAtHosts,
  requestBlob,
  type SampleLimits,
} from './blob-request.ts'
import { classify } from './classify.ts'
import type { BodyConsumer } from './connections.ts'
import type { SilenceTiming } from './endpoint-state.ts'
import {
  type Availability,
  availabilityOf,
  diversionIn,
  type HostResponse,
  isFromRegistry,
  isServedOrWithheld,
  tryInOrder,
} from './host-response.ts'
import {
  type AnonymousProbeResult,
  type ImageProbe,
  type ImageProbeOptions,
  type ManifestName,
  type ProbeProgress,
  type ProbeRequests,
  probeHosts,
} from './image-probe.ts'
import { LimitedRegistries } from './limited-registries.ts'
import { type ManifestRequest, requestManifest } from './manifest-request.ts'
import { checkOutage, type OutageCheck, type OutageCheckMode } from './outage-check.ts'
import { probeRoot, requestChallenge, requestRoot } from './root-request.ts'
import { SilentEndpoints } from './silent-endpoints.ts'
import { type TagCheckOptions, TagChecks } from './tag-check.ts'
import type { UpstreamEvents } from './upstream-events.ts'

/** A router reports an unreachable host after three seconds, and containerd tries a digest twice. */
const probeMs = 15_000
const maxRegistries = 1_024

export type { AnonymousProbeResult, ImageProbe, ImageProbeOptions, ManifestName, ProbeProgress }

/** Returns the hosts that containerd tries for a registry, in order and without the local mirror, or undefined if they are unknown. */
export type HostsLookup = (registry: string) => Promise<readonly UpstreamHost[] | undefined>

export interface RepeatedDownload {
  /** Every host has failed, and none because of a rate limit or a diversion. */
  readonly isFailing: boolean
  /** The description of a diversion, if the request has met one. */
  readonly diversion?: string | undefined
}

export interface SilenceOptions {
  readonly probe?: EndpointProbe
  readonly clock?: Clock
  readonly timing?: SilenceTiming
}

/**
 * Sends all of Starling's own requests to registries. They carry no credentials, and go only to the hosts that containerd would
 * contact for the same request, in the same order.
 */
export class RegistryClient implements Disposable {
  readonly events: UpstreamEvents = new EventEmitter()
  readonly limits: LimitedRegistries
  readonly #lookUpHosts: HostsLookup
  readonly #probe: EndpointProbe | undefined
  readonly #session: AnonymousSession
  readonly #endpoints: SilentEndpoints
  readonly #tagChecks: TagChecks
  readonly #responded = createLru<string, true>(maxRegistries)
  readonly #withUnknownHosts = createLru<string, true>(maxRegistries)

  constructor(lookUpHosts: HostsLookup, { probe, clock = systemClock, timing }: SilenceOptions = {}) {
    const hostsOf = (registry: string) => this.hostsOf(registry).catch(() => undefined)
    this.#session = new AnonymousSession(clock)
    this.limits = new LimitedRegistries(this.#session, (registry) => this.allHostsOf(registry))
    this.#endpoints = new SilentEndpoints(clock, timing, (registry) => this.events.emit('recovery', registry))
    const parts = { session: this.#session, endpoints: this.#endpoints, hostsOf, probe, clock }
    this.#tagChecks = new TagChecks(parts, this.events)
    this.#lookUpHosts = lookUpHosts
    this.#probe = probe
  }

  /** The hosts that containerd tries for a reference, or for any tag if it is omitted. Undefined if they are unknown. */
  async hostsOf(registry: string, reference = ''): Promise<readonly UpstreamHost[] | undefined> {
    const hosts = await this.allHostsOf(registry)
    return isDigest(reference) ? hosts : hosts?.filter(({ isPullOnly }) => isPullOnly !== true)
  }

  /** Includes the hosts that resolve no tags. */
  async allHostsOf(registry: string): Promise<readonly UpstreamHost[] | undefined> {
    const hosts = await this.#lookUpHosts(registry)
    this.limits.setHosts(registry, hosts)
    this.#withUnknownHosts.set(registry, hosts === undefined || undefined)
    return hosts
  }

  /** The registries whose hosts were unknown at their last lookup, sorted. Repeats those lookups in the background. */
  registriesWithUnknownHosts(): string[] {
    const registries = [...this.#withUnknownHosts.keys()].sort()
    void this.recheckUnknownHosts()
    return registries
  }

  /** Call after a change of hosts.toml, so that no report is based on a lookup from before it. Never rejects. */
  async recheckUnknownHosts(): Promise<void> {
    await Promise.allSettled([...this.#withUnknownHosts.keys()].map((registry) => this.allHostsOf(registry)))
  }

  /** Whether a host has responded to a manifest request, even to one that is still running or has failed since. */
  hasResponded(registry: string): boolean {
    return this.#responded.has(registry)
  }

  /** Returns the response of each host that was contacted. */
  async requestManifest(registry: string, request: ManifestRequest): Promise<HostResponse[]> {
    return this.#resolve(registry, (await this.hostsOf(registry, request.reference)) ?? [], request)
  }

  /**
   * Finds out whether an image is served without credentials.
   * @param held the digests that the cluster would serve for the reference
   */
  async probeAccess(
    registry: string,
    repository: string,
    reference: string,
    held: readonly Digest[] = [],
  ): Promise<AnonymousProbeResult> {
    return (await this.probeImage({ registry, repository, reference }, { held })).result
  }

  /** Like `probeAccess`, with the evidence for each tag and digest. */
  async probeImage(name: ManifestName, options: ImageProbeOptions): Promise<ImageProbe> {
    const { registry, reference } = name
    const hosts = (await this.hostsOf(registry, reference))?.filter((host) => !options.skips?.(host))
    if (hosts === undefined) return { result: 'hosts-unknown' }
    // Hosts that resolve no tags still serve private images by digest.
    if (hosts.length === 0 && (await this.#lookUpHosts(registry))?.length === 0)
      return { result: 'no-upstream' }
    const requests: ProbeRequests = {
      session: this.#session,
      resolve: (...args) => this.#resolve(registry, ...args),
      probe: (...args) => this.probeImage(...args),
    }
    return probeHosts(requests, name, hosts, options)
  }

  /** Finds out which build the registry serves under a tag. Never rejects. */
  checkTag(name: TagName, options: TagCheckOptions = {}): Promise<TagCheck> {
    return this.#tagChecks.check(name, options)
  }

  /** Call when containerd requests a name at the second entry. */
  pullFailed(name: TagName): void {
    this.#tagChecks.pullFailed(name)
    this.limits.pullFailed(name)
  }

  /**
   * Call when containerd has failed to download a part. It repeats the request, because no check of a tag meets a limit on downloads.
   * Never rejects.
   */
  async downloadFailed(part: BlobName & { readonly isManifest: boolean }): Promise<RepeatedDownload> {
    const { registry, repository, digest: reference } = part
    void this.limits.recheck(registry)
    const download = { repository, reference, method: 'GET', isBackground: true } as const
    const hosts = (await this.hostsOf(registry, reference).catch(() => undefined)) ?? []
    const requests = part.isManifest
      ? this.#resolve(registry, hosts, download)
      : requestAtHosts(this.#session, hosts, part)
    const responses = await requests.catch(() => [])
    const [found, diversion] = [classify(responses), diversionIn(responses)]
    const isOutage = responses.length > 0 && found.outcome === 'outage' && found.cause !== 'rate-limit'
    return { isFailing: isOutage && diversion === undefined, diversion }
  }

  /** Like `checkTag`, but it waits for slow hosts, and shortens no pull's wait. */
  recheckTag(name: TagName): Promise<TagCheck> {
    return this.#tagChecks.recheck(name)
  }

  /** Probes every host through containerd, and returns whether none responds. Undefined if that is unknown. Never rejects. */
  async failsForContainerd(name: TagName, timeoutMs = probeMs): Promise<boolean | undefined> {
    const hosts = await this.hostsOf(name.registry, name.tag).catch(() => undefined)
    return this.#failsAt(hosts ?? [], name, timeoutMs)
  }

  /**
   * Whether containerd ends at the host that limits Starling. A later host may fail only for Starling, and refuse containerd's
   * credentials. Never rejects.
   */
  async endsAtLimit(name: TagName): Promise<boolean> {
    const later = this.limits.hostsBehind(name.registry)
    return later !== undefined && (later.length === 0 || (await this.#failsAt(later, name, probeMs)) === true)
  }

  async #failsAt(hosts: readonly UpstreamHost[], name: TagName, timeoutMs: number) {
    const signal = AbortSignal.any([this.#endpoints.signal, AbortSignal.timeout(timeoutMs)])
    const outcomes = await Promise.all(hosts.map((host) => this.#probe?.(name, host, signal) ?? 'unknown'))
    if (outcomes.includes('responded') || outcomes.includes('page')) return false
    // A host that takes longer may still respond. Its silence is established at the first entry.
    if (signal.aborted) return false
    return hosts.length === 0 || outcomes.includes('unknown') ? undefined : true
  }

  recheckEndpoints(): void {
    this.#endpoints.recheck()
  }

  silentEndpoints() {
    return this.#endpoints.list()
  }

  /**
   * Finds out whether every host fails to respond about an image. Never rejects.
   * @param only replaces the registry's hosts
   */
  async checkOutage(
    name: ManifestName,
    mode: OutageCheckMode,
    only?: readonly UpstreamHost[],
  ): Promise<OutageCheck> {
    const { registry, repository, reference } = name
    const hosts = only ?? (await this.hostsOf(registry, reference).catch(() => undefined))
    const isSilent = ({ url }: UpstreamHost) => this.#endpoints.stateOf({ registry, url }) === 'silent'
    return checkOutage(this.#session, hosts ?? [], { repository, reference }, mode, isSilent)
  }

  /** Finds out whether any host of the registry is up, without naming a repository. */
  async probeRegistry(registry: string): Promise<Availability> {
    const hosts = await this.hostsOf(registry)
    if (hosts === undefined) return { state: 'hosts-unknown' }
    const probe = (host: UpstreamHost) => probeRoot(this.#session, host)
    return availabilityOf(await tryInOrder(hosts, probe, ({ problem }) => problem === undefined))
  }

  /** Finds out whether containerd would get a blob from the registry's hosts. Never rejects. */
  async blobAccess(blob: BlobName, { ignoresPause = false } = {}): Promise<BlobAccess> {
    const hosts = await this.hostsOf(blob.registry, blob.digest).catch(() => undefined)
    if (hosts === undefined) return { access: 'denied', durationMs: 0 }
    return blobAccess(this.#session, hosts, blob, ignoresPause)
  }

  /** Measures a download of the start of a blob. Returns undefined if no host serves it anonymously. Never rejects. */
  async sampleBlob(blob: BlobName, limits: SampleLimits): Promise<BlobSample | undefined> {
    let sample: BlobSample | undefined
    const isServed = await this.#readBlob(blob, `0-${limits.maxBytes - 1}`, async (body) => {
      sample = await measureBody(body, limits)
      this.events.emit('downloaded', sample.bytes)
    })
    return isServed ? sample : undefined
  }

  /** Starts a download, whose body the caller must iterate or destroy. Undefined if no host serves it anonymously. Never rejects. */
  openBlob(blob: BlobName, fromByte: number, signal?: AbortSignal): Promise<IncomingMessage | undefined> {
    return lendBody((consume) => this.#readBlob(blob, `${fromByte}-`, consume), signal, this.events)
  }

  async #readBlob(blob: BlobName, range: string, consume: BodyConsumer): Promise<boolean> {
    const hosts = await this.hostsOf(blob.registry, blob.digest).catch(() => undefined)
    const request = (host: UpstreamHost) =>
      requestBlob(this.#session, host, blob, { headers: { range: `bytes=${range}` }, consume })
    return (await tryInOrder(hosts ?? [], request, isServedOrWithheld).catch(() => [])).at(-1)?.status === 200
  }

  /** Requests the manifest, or the API root if there is no image or the host lacks it, until a host serves it anonymously. */
  async findOpenHost(
    registry: string,
    image?: ManifestRequest,
    hosts?: readonly UpstreamHost[],
  ): Promise<HostResponse[]> {
    return tryInOrder(hosts ?? (await this.hostsOf(registry)) ?? [], async (host) => {
      const response = image && (await requestManifest(this.#session, host, image))
      return response && isServedOrWithheld(response) ? response : requestRoot(this.#session, host)
    })
  }

  /** The `WWW-Authenticate` header of one of the hosts that `hostsOf` returned. */
  challengeOf(host: UpstreamHost): Promise<string | undefined> {
    return requestChallenge(this.#session, host)
  }

  [Symbol.dispose](): void {
    this.#endpoints[Symbol.dispose]()
    this.limits[Symbol.dispose]()
    this.#session.close()
  }

  #resolve(
    registry: string,
    hosts: readonly UpstreamHost[],
    request: ManifestRequest,
    isFinal?: (response: HostResponse) => boolean,
  ): Promise<HostResponse[]> {
    const onResponse = (status: number) => {
      if (isFromRegistry(status)) this.#responded.set(registry, true)
      request.onResponse?.(status)
    }
    return tryInOrder(
      hosts,
      async (host) => {
        const response = await requestManifest(this.#session, host, { ...request, onResponse })
        if (response.failure === 'tls') this.#responded.set(registry, true)
        if (isServedOrWithheld(response) && !response.lacksCertificate)
          this.events.emit('response', registry, response.status === 200)
        return response
      },
      isFinal,
    )
  }
}
