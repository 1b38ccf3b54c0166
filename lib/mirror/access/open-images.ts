import type { ImageProbe, RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import { upTo } from '../../base/system/within.ts'
import { AccessProbes, type AccessProbesOptions } from './access-probes.ts'
import { heldDigests } from './held-digests.ts'
import type { EvidenceQuery, EvidenceReport } from './messages.ts'
import { OutageWitnesses } from './outage-witnesses.ts'
import { type ImageAccess, type ImageFacts, imageAccess } from './rules/image-access.ts'
import { closesImage } from './rules/latest-response.ts'
import { SharedEvidence, type SharedEvidenceOptions } from './shared-evidence.ts'
import { UnverifiedRegistries } from './unverified-registries.ts'
import { byDigest, denialIn, type HeldImage, type ManifestName } from './verdict.ts'
import type { Withdrawals } from './withdrawals.ts'

const maxEntries = 1_024
/** Limits the digests of a disputed tag that peers are queried for. */
const maxQueriedBuilds = 16
/** A decision stays below the five seconds that the data plane allows for a lookup. */
const decisionMs = 4_500
/** A slow holder delays a decision by this much at most. */
const holdersWaitMs = 1_500

export interface OpenImagesOptions extends SharedEvidenceOptions {
  readonly client: AccessProbesOptions['client'] & Pick<RegistryClient, 'checkOutage' | 'allHostsOf'>
  readonly catalog: Pick<CatalogService, 'findTag' | 'findHolders' | 'hasLocal' | 'localAncestors' | 'tags'>
  readonly withdrawals: Pick<Withdrawals, 'stateOf'>
  /** Whether an operator has declared the registry down. */
  readonly isDeclared: (registry: string) => boolean
}

/** Gathers the facts for `imageAccess` from the grants, the evidence and the peers. */
export class OpenImages {
  readonly peers: SharedEvidence
  readonly unverified: UnverifiedRegistries
  readonly witnesses: OutageWitnesses
  readonly #options: OpenImagesOptions
  readonly #probes: AccessProbes
  /** Only registries without usable hosts. */
  readonly #hosts = createLru<string, 'none' | 'unknown'>(maxEntries)

  constructor(options: OpenImagesOptions) {
    this.#options = options
    this.peers = new SharedEvidence(options)
    this.unverified = new UnverifiedRegistries(options.clock, options.evidence)
    this.witnesses = new OutageWitnesses(options.client, this.peers)
    this.#probes = new AccessProbes({
      ...options,
      onResult: (registry, { result }) => {
        this.#hosts.set(
          registry,
          result === 'no-upstream' ? 'none' : result === 'hosts-unknown' ? 'unknown' : undefined,
        )
        if (result !== 'unknown') this.unverified.delete(registry)
      },
    })
  }

  /** Registries that count as air-gapped, sorted. */
  absent(): readonly string[] {
    return [...this.#hosts].flatMap(([name, hosts]) => (hosts === 'none' ? [name] : [])).sort()
  }

  /** Set only for a registry without usable hosts. Never waits. */
  hostsOf(registry: string): ImageFacts['hosts'] {
    return this.#hosts.peek(registry)
  }

  /** Judges an image by this node's present knowledge. Never waits. */
  accessOf(image: HeldImage): ImageAccess {
    const { evidence, grants, settings } = this.#options
    const { registry } = image
    return imageAccess(settings(), image, {
      verdict: evidence.verdictOfImage(image),
      hosts: this.#hosts.peek(registry),
      hasNeverResponded: !evidence.wasReached(registry),
      withdrawal: this.withdrawalOf(image),
      ...grants.of(image),
    })
  }

  /** Whether the registry has closed an image that was public. A declared outage means that its responses are not to be trusted. */
  withdrawalOf(image: BlobName): ImageFacts['withdrawal'] {
    const { withdrawals, isDeclared } = this.#options
    const state = this.#mode === 'list' ? 'served' : withdrawals.stateOf(image)
    return closesImage(state) && !isDeclared(image.registry) ? state : undefined
  }

  /** The registry's recorded response about an image that is not open. */
  responseAbout(image: HeldImage) {
    return this.withdrawalOf(image) ? 'refused' : denialIn(this.#options.evidence.verdictOfImage(image))
  }

  /** Like `accessOf`, for the least accessible digest that the cluster holds for a name. */
  accessOfName(name: ManifestName): ImageAccess {
    const all = this.#imagesOf(name).map((image) => this.accessOf(image))
    const found =
      all.find(({ isOpen }) => !isOpen) ?? all.find(({ reason }) => reason !== 'public-import') ?? all[0]
    return found ?? imageAccess(this.#options.settings(), name, { hosts: this.#hosts.peek(name.registry) })
  }

  /** Whether access to a tag may depend on the build that a pull gets. Never waits. */
  dependsOnBuild(name: ManifestName): boolean {
    const open = this.#held(name).map((image) => this.accessOf(image).isOpen)
    return open.includes(false) && open.includes(true)
  }

  /** Call when the registry has refused any anonymous request, so that it never counts as air-gapped. */
  refusedBy(registry: string): void {
    if (this.#mode !== 'list') this.#options.grants.withheld(registry)
  }

  /** Whether the registry is down for this node and its peers. Never rejects. */
  async confirmOutage(image: HeldImage): Promise<boolean> {
    const [isDown] = await Promise.all([
      this.witnesses.isDown(image, decisionMs),
      this.#readHosts(image.registry),
    ])
    return isDown
  }

  /** Has the repository tags, and are all of them open? Never waits. */
  isOpenRepository(registry: string, repository: string): boolean {
    const images = this.#options.catalog
      .tags(registry, repository)
      .flatMap((reference) => this.#held({ registry, repository, reference }))
    return images.length > 0 && images.every((image) => this.accessOf(image).isOpen)
  }

  /** May a client without a certificate download this manifest or layer? */
  async isOpenToAnyClient(name: ManifestName): Promise<boolean> {
    if (this.#mode === 'list') return this.accessOfName(name).isOpen
    if (this.#isPartOfOpenImage(name) || (await this.#decideByGrants(name)).isOpen) return true
    await upTo(holdersWaitMs, this.#learn(isDigest(name.reference) ? this.#held(name) : []))
    return this.#isPartOfOpenImage(name)
  }

  /** A read of a mounted layer must not wait for the registry. */
  #isPartOfOpenImage(name: ManifestName): boolean {
    const image = this.peers.imageOf(name)
    return image.reference !== name.reference && this.#held(image).some((one) => this.accessOf(one).isOpen)
  }

  /**
   * May any pod pull this tag or digest? Waits a few seconds at most, and never rejects.
   * @param isForOtherNode a new node is pulling, so no pull of this node's containerd follows
   */
  async isOpen(name: ManifestName, isForOtherNode = false): Promise<boolean> {
    const { grants } = this.#options
    const { isOpen } = await this.decide(name)
    if (isForOtherNode) return isOpen
    if (isOpen) for (const image of this.#held(name)) grants.pullGranted(image)
    else grants.pullDeclined(name)
    return isOpen
  }

  /** Like `isOpen`, but records no pull. */
  async decide(name: ManifestName): Promise<ImageAccess> {
    return this.#mode === 'credentials'
      ? this.#decideByGrants(name)
      : imageAccess(this.#options.settings(), name)
  }

  /** Updates the facts about an image without a request to its registry. Never rejects. */
  async refresh(name: ManifestName, images = this.#held(name)): Promise<void> {
    await Promise.all([this.#readHosts(name.registry), this.#learn(images)])
  }

  async #decideByGrants(name: ManifestName): Promise<ImageAccess> {
    const known = this.accessOfName(name)
    // The hosts may have changed since a registry counted as air-gapped.
    if (known.isOpen && known.reason !== 'air-gapped') return known
    await this.#readHosts(name.registry)
    if (known.reason === 'air-gapped') await upTo(holdersWaitMs, this.#learn(this.#held(name)))
    return this.accessOfName(name)
  }

  /** Queries the registry about a local image, and reports the registry if the image remains without a verdict. */
  async verify(image: HeldImage, ignoresPause = false): Promise<ImageProbe> {
    const probe = await this.#probes.verify(image, { held: [image.digest], isPatient: true, ignoresPause })
    const isAffected = probe.cause === 'obstructed' || this.accessOf(image).reason === 'unverified'
    if (probe.result === 'unknown' && isAffected) this.unverified.add(image, probe.problem)
    return probe
  }

  /** Probes one unverified registry again, if any is due. Never rejects. */
  async recheckUnverified(): Promise<void> {
    const name = this.unverified.takeDue()
    if (name !== undefined)
      await this.#probes.verify(name, { held: heldDigests(this.#options.catalog, name) })
  }

  /** Responds to a peer's query. */
  async report(query: EvidenceQuery): Promise<EvidenceReport> {
    const { registry, digest, purpose } = query
    // A verdict must not be passed on after its endpoint was removed.
    if (digest !== undefined && this.#options.evidence.verdict(byDigest(query, digest))?.isPublic)
      await this.#options.endpoints.refresh(registry)
    if (purpose !== 'recheck' || heldDigests(this.#options.catalog, query).length === 0)
      return this.peers.report(query)
    const state = await this.witnesses.check(query, 'brief')
    return {
      ...this.peers.report(query),
      isRegistryUp: state === 'up' || state === 'limited',
      isRegistryDown: state === 'down',
      isRegistryLimited: state === 'limited',
    }
  }

  get #mode() {
    return this.#options.settings().mode
  }

  async #readHosts(registry: string): Promise<void> {
    const hosts = await this.#options.client.allHostsOf(registry).catch(() => undefined)
    this.#hosts.set(registry, hosts === undefined ? 'unknown' : hosts.length === 0 ? 'none' : undefined)
  }

  #learn(images: readonly HeldImage[]) {
    const some = images.slice(0, maxQueriedBuilds)
    return Promise.all(some.map((image) => this.peers.learn(image, 'holders')))
  }

  /** Under `credentials`, a layer must not resolve as an image: it could be a manifest that the registry has never validated. */
  #rootOf(name: ManifestName): ManifestName {
    return this.#mode === 'credentials' ? name : this.peers.imageOf(name)
  }

  #imagesOf(name: ManifestName): HeldImage[] {
    return this.#held(this.#rootOf(name))
  }

  #held(name: ManifestName): HeldImage[] {
    return heldDigests(this.#options.catalog, name).map((digest) => ({ ...name, digest }))
  }
}
