import { hostId } from '../../adapters/upstream/host-response.ts'
import type {
  ImageProbe,
  ImageProbeOptions,
  RegistryClient,
} from '../../adapters/upstream/registry-client.ts'
import { isDigest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Logger } from '../../base/core/ports.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import type { Evidence } from './evidence.ts'
import { reviewed, type SourceState } from './rules/verdict-basis.ts'
import type { ManifestName } from './verdict.ts'

const maxEntries = 1_024
/** No registry has this repository. */
export const absentRepository = 'starling/no-such-repository'

export interface EndpointsOptions {
  readonly client: Pick<RegistryClient, 'allHostsOf' | 'probeImage'>
  readonly evidence: Evidence
  /** Whether a host name or address belongs to this machine. */
  readonly isLocal: (hostname: string) => boolean
  /** Called after public verdicts have ended or returned. */
  readonly onChange: () => void
  readonly log: Logger
}

/**
 * The endpoints whose responses can be the basis of a grant: containerd's hosts for a registry, except other peer-to-peer mirrors.
 * A public verdict counts only while its source is one of them.
 */
export class Endpoints {
  readonly #options: EndpointsOptions
  /** The last known hosts of each registry. */
  readonly #hosts = createLru<string, readonly UpstreamHost[]>(maxEntries)
  /** By `hostId`. */
  readonly #peerMirrors = createLru<string, true>(maxEntries)

  constructor(options: EndpointsOptions) {
    this.#options = options
  }

  /** Reads a registry's hosts, and reviews its verdicts if they have changed. Never rejects. */
  async refresh(registry: string): Promise<void> {
    const listed = await this.#options.client.allHostsOf(registry).catch(() => undefined)
    // Blocking a registry ends none of its own verdicts, because no endpoint could renew them. It is the last host.
    const hosts = listed?.length === 0 ? this.#hosts.get(registry)?.slice(-1) : listed
    if (hosts === undefined) return
    const [before, ids] = [this.#hosts.get(registry)?.map(hostId), hosts.map(hostId)]
    this.#hosts.set(registry, hosts)
    if (before?.join() === ids.join()) return
    this.#review(registry, before?.some((id) => !ids.includes(id)) === true)
  }

  /** Reviews every public verdict, including those that arrived after a change of the hosts. Never rejects. */
  async reviewAll(): Promise<void> {
    for (const registry of this.#options.evidence.registriesWithPublicVerdicts()) {
      await this.refresh(registry)
      this.#review(registry)
    }
  }

  /** Classifies the `source` of a verdict, as of the last `refresh`. */
  stateOf(registry: string, source: string | undefined): SourceState {
    const host = this.hostOf(registry, source)
    if (host === undefined) return 'absent'
    if (this.#peerMirrors.has(hostId(host))) return 'peer-mirror'
    return this.#localMirrors(registry).includes(host) ? 'local' : 'shared'
  }

  hostOf(registry: string, source: string | undefined): UpstreamHost | undefined {
    return this.#hosts.peek(registry)?.find((host) => hostId(host) === source)
  }

  /** Like `RegistryClient.probeImage`, without the responses of peer-to-peer mirrors. */
  async probeImage(name: ManifestName, options: ImageProbeOptions): Promise<ImageProbe> {
    const skips = (host: UpstreamHost) => this.#peerMirrors.has(hostId(host))
    const [probe] = await Promise.all([
      this.#options.client.probeImage(name, { ...options, skips }),
      this.refresh(name.registry),
    ])
    const digest = probe.served?.find(isDigest)
    if (digest === undefined) return probe
    for (const host of this.#localMirrors(name.registry)) {
      // A concurrent probe may have identified the mirror after this one had used it.
      const isUsed = skips(host)
        ? probe.source === hostId(host)
        : await this.#identify(host, { ...name, reference: digest })
      if (!isUsed) continue
      options.progress?.responses.splice(0)
      return this.probeImage(name, options)
    }
    return probe
  }

  /**
   * A peer-to-peer mirror such as Spegel looks only at the digest, and serves whatever a node holds. A registry or a pull-through cache
   * checks the repository. A negative result is not cached, because the mirror may just have found no peer in time.
   */
  async #identify(host: UpstreamHost, image: ManifestName): Promise<boolean> {
    const { client, log } = this.#options
    const id = hostId(host)
    const { result } = await client.probeImage(
      { ...image, repository: absentRepository },
      { held: [], skips: (other) => hostId(other) !== id },
    )
    if (result !== 'given') return false
    if (!this.#peerMirrors.has(id))
      log.warn(
        { endpoint: new URL(host.url).origin },
        'another peer-to-peer mirror serves images to any pod; its responses do not make an image public',
      )
    this.#peerMirrors.set(id, true)
    for (const registry of [...this.#hosts.keys()]) this.#review(registry)
    return true
  }

  /** The hosts that may be peer-to-peer mirrors: they run on this machine without TLS, and have a fallback. */
  #localMirrors(registry: string): UpstreamHost[] {
    return (this.#hosts.peek(registry) ?? []).slice(0, -1).filter(({ url, namespace }) => {
      const { protocol, hostname } = new URL(url)
      return namespace !== undefined && protocol === 'http:' && this.#options.isLocal(hostname)
    })
  }

  #review(registry: string, hasLostEndpoint = false): void {
    const { evidence, onChange } = this.#options
    if (!this.#hosts.has(registry)) return
    const hasChanged = evidence.revisePublic(registry, (verdict) =>
      reviewed(verdict, { source: this.stateOf(registry, verdict.source), hasLostEndpoint }),
    )
    if (hasChanged) onChange()
  }
}
