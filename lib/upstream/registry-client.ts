import { type Digest, isDigest } from '../core/digest.ts'
import type { BlobName } from '../core/lookup.ts'
import { createLru } from '../core/lru.ts'
import type { UpstreamHost } from '../core/upstream-host.ts'
import { AnonymousSession } from './anonymous-session.ts'
import { requestBlob } from './blob-request.ts'
import {
  type HostResponse,
  isFromRegistry,
  isRefusal,
  mayServeContainerd,
  tryInOrder,
} from './host-response.ts'
import { type ManifestRequest, requestManifest } from './manifest-request.ts'
import { probeRoot, requestChallenge, requestRoot } from './root-request.ts'

/** The most digests of a disputed tag that one probe verifies. */
const maxDisputedDigests = 4
const maxRegistries = 1_024

/**
 * What an anonymous request shows about an image:
 *
 * - `given`: a host serves it.
 * - `refused`: a host responds 401 or 403, or sends something else in place of the manifest, such as a login page.
 * - `missing`: every host responds 404.
 * - `inconclusive`: a host serves the request, which proves nothing about the cluster's image. The host is not trusted to resolve
 *   tags, or the cluster's manifest may have come from a later host.
 * - `unknown`: another error, no response, or no host that resolves tags.
 * - `no-upstream`: containerd has no host at all.
 * - `hosts-unknown`: Starling cannot tell which hosts containerd uses, and has contacted none.
 */
export type AnonymousProbeResult =
  | 'given'
  | 'refused'
  | 'missing'
  | 'inconclusive'
  | 'unknown'
  | 'no-upstream'
  | 'hosts-unknown'

/** Whether containerd can get a response from a registry's hosts. */
export type Availability =
  | { readonly state: 'up' | 'no-upstream' | 'hosts-unknown' }
  | { readonly state: 'down'; readonly problem: string }

export interface BlobAccess {
  /**
   * `denied`: only containerd can find out, because a host requires credentials or TLS settings, or because the hosts are unknown.
   * `absent`: every host lacks the blob or fails.
   */
  readonly access: 'serves' | 'denied' | 'absent'
  /** The duration of the last request. */
  readonly durationMs: number
}

/** Returns the hosts that containerd tries for a registry, in order and without the local mirror, or undefined if they are unknown. */
export type HostsLookup = (registry: string) => Promise<readonly UpstreamHost[] | undefined>

/**
 * Sends all of Starling's own requests to registries. They carry no credentials, and go only to the hosts that containerd would
 * contact for the same request, in the same order.
 */
export class RegistryClient implements Disposable {
  readonly #lookUpHosts: HostsLookup
  readonly #session = new AnonymousSession()
  readonly #responded = createLru<string, true>(maxRegistries)
  readonly #withUnknownHosts = createLru<string, true>(maxRegistries)

  constructor(lookUpHosts: HostsLookup) {
    this.#lookUpHosts = lookUpHosts
  }

  /** The hosts that containerd tries for a reference, or for any tag if it is omitted. Undefined if they are unknown. */
  async hostsOf(registry: string, reference = ''): Promise<readonly UpstreamHost[] | undefined> {
    const hosts = await this.#lookUpHosts(registry)
    this.#withUnknownHosts.set(registry, hosts === undefined || undefined)
    return isDigest(reference) ? hosts : hosts?.filter(({ isPullOnly }) => isPullOnly !== true)
  }

  /** The registries whose hosts were unknown at their last lookup, sorted. Repeats those lookups in the background. */
  registriesWithUnknownHosts(): string[] {
    const registries = [...this.#withUnknownHosts.keys()].sort()
    for (const registry of registries) this.hostsOf(registry).catch(() => {})
    return registries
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
    const hosts = await this.hostsOf(registry, reference)
    if (hosts === undefined) return 'hosts-unknown'
    // Hosts that resolve no tags still serve private images by digest.
    if (hosts.length === 0)
      return (await this.#lookUpHosts(registry))?.length === 0 ? 'no-upstream' : 'unknown'
    const responses = await this.#resolve(registry, hosts, { repository, reference })
    const served = responses.find(({ status }) => status === 200)
    if (served === undefined) return worstOf(responses) ?? 'missing'
    if (served.host.isPullOnly) return 'inconclusive'
    // If the tag resolves to another manifest than the cluster holds, the cluster's manifest needs its own request.
    const others = held.filter((other) => other !== served.digest)
    if (others.length > maxDisputedDigests) return 'refused'
    const result = worstOf(
      await Promise.all(
        others.map((other) => requestManifest(this.#session, served.host, { repository, reference: other })),
      ),
    )
    if (result !== 'missing' || served.isRenamed) return result ?? 'given'
    // The tag was pushed again, unless the cluster's manifest came from a private repository of the same name on another host.
    const earlier = worstOf(responses)
    if (earlier === 'refused' || earlier === 'unknown') return earlier
    return served.host === hosts.at(-1) ? 'given' : 'inconclusive'
  }

  /**
   * Finds out whether the registry can resolve a tag now. A registry that denies the request or lacks the tag is up.
   * @param onResponse called for every response, including redirects, challenges and tokens
   */
  async probeTag(
    registry: string,
    repository: string,
    tag: string,
    onResponse?: () => void,
  ): Promise<Availability> {
    const hosts = await this.hostsOf(registry)
    if (hosts === undefined) return { state: 'hosts-unknown' }
    const responses = await this.#resolve(registry, hosts, {
      repository,
      reference: tag,
      needsNewToken: true,
      onResponse,
    })
    if (responses.some((response) => response.status === 200 || isRefusal(response))) return { state: 'up' }
    const last = responses.at(-1)
    if (last?.failure === 'tls') return availabilityOf([await probeRoot(this.#session, last.host)])
    // Containerd ranks errors in the same way: another status, then 404, then a failed connection.
    const error = responses.find(({ status }) => typeof status === 'number' && status !== 404)
    if (error !== undefined) return availabilityOf([error])
    return responses.some(({ status }) => status === 404) ? { state: 'up' } : availabilityOf(responses)
  }

  /** Finds out whether any host of the registry is up, without naming a repository. */
  async probeRegistry(registry: string): Promise<Availability> {
    const hosts = await this.hostsOf(registry)
    if (hosts === undefined) return { state: 'hosts-unknown' }
    const probe = (host: UpstreamHost) => probeRoot(this.#session, host)
    return availabilityOf(await tryInOrder(hosts, probe, ({ problem }) => problem === undefined))
  }

  /** Finds out whether containerd would get a blob from the registry's hosts. Never rejects. */
  async blobAccess(blob: BlobName): Promise<BlobAccess> {
    const hosts = await this.hostsOf(blob.registry, blob.digest).catch(() => undefined)
    if (hosts === undefined) return { access: 'denied', durationMs: 0 }
    let startedMs = performance.now()
    const request = (host: UpstreamHost) =>
      requestBlob(this.#session, host, blob, () => {
        startedMs = performance.now()
      })
    const decides = (response: HostResponse) => response.status === 200 || isRefusal(response)
    const last = (await tryInOrder(hosts, request, decides).catch(() => [])).at(-1)
    const durationMs = performance.now() - startedMs
    if (last?.status === 200) return { access: 'serves', durationMs }
    const isDenied = last !== undefined && (isRefusal(last) || mayServeContainerd(last))
    return { access: isDenied ? 'denied' : 'absent', durationMs }
  }

  /** Requests the manifest, or the API root if there is no image or the host lacks it, until a host serves it anonymously. */
  async findOpenHost(registry: string, image?: ManifestRequest): Promise<HostResponse[]> {
    return tryInOrder((await this.hostsOf(registry)) ?? [], async (host) => {
      const response = image && (await requestManifest(this.#session, host, image))
      return response && (response.status === 200 || isRefusal(response))
        ? response
        : requestRoot(this.#session, host)
    })
  }

  /** The `WWW-Authenticate` header of one of the hosts that `hostsOf` returned. */
  challengeOf(host: UpstreamHost): Promise<string | undefined> {
    return requestChallenge(this.#session, host)
  }

  [Symbol.dispose](): void {
    this.#session.close()
  }

  #resolve(
    registry: string,
    hosts: readonly UpstreamHost[],
    request: ManifestRequest,
  ): Promise<HostResponse[]> {
    const onResponse = (status: number) => {
      if (isFromRegistry(status)) this.#responded.set(registry, true)
      request.onResponse?.(status)
    }
    return tryInOrder(hosts, async (host) => {
      const response = await requestManifest(this.#session, host, { ...request, onResponse })
      if (response.failure === 'tls') this.#responded.set(registry, true)
      return response
    })
  }
}

/** The least favourable result among the responses, or undefined if all of them are 200. */
function worstOf(responses: readonly HostResponse[]): 'refused' | 'unknown' | 'missing' | undefined {
  const errors = responses.filter(({ status }) => status !== 200)
  if (errors.some(isRefusal)) return 'refused'
  if (errors.some(({ status }) => status !== 404)) return 'unknown'
  return errors.length > 0 ? 'missing' : undefined
}

function availabilityOf(responses: readonly HostResponse[]): Availability {
  if (responses.length === 0) return { state: 'no-upstream' }
  const problem = responses.every(({ problem }) => problem !== undefined) ? responses[0]?.problem : undefined
  return problem === undefined ? { state: 'up' } : { state: 'down', problem }
}
