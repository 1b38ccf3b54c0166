import type { ImageProbe, RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Logger } from '../../base/core/ports.ts'
import { upTo } from '../../base/system/within.ts'
import { AccessProbes, type AccessProbesOptions } from './access-probes.ts'
import { heldDigests } from './held-digests.ts'
import type { EvidenceQuery, EvidenceReport } from './messages.ts'
import { OutageWitnesses } from './outage-witnesses.ts'
import { type ImageAccess, type ImageFacts, imageAccess, type RegistryState } from './rules/image-access.ts'
import { closesImage } from './rules/latest-response.ts'
import { type Audience, SharedEvidence, type SharedEvidenceOptions } from './shared-evidence.ts'
import { UnverifiedRegistries } from './unverified-registries.ts'
import { byDigest, denialIn, type HeldImage, keyOf, type ManifestName } from './verdict.ts'
import type { Withdrawals } from './withdrawals.ts'

const maxEntries = 1_024
/** Limits the digests of a disputed tag that peers are queried for. */
const maxQueriedBuilds = 16
/** A decision stays below the five seconds that the data plane allows for a lookup. */
const decisionMs = 4_500
/** A slow holder delays a decision by this much at most. */
const holdersWaitMs = 1_500
/** If the registry has not responded this long after a decision began, peers are queried concurrently. */
const registryHeadStartMs = 1_000
/** How long peers may take to contradict evidence that would open an image. */
const peerEvidenceWaitMs = 2_000

export interface OpenImagesOptions extends SharedEvidenceOptions {
  readonly client: AccessProbesOptions['client'] & Pick<RegistryClient, 'checkOutage' | 'allHostsOf'>
  readonly catalog: Pick<CatalogService, 'findTag' | 'findHolders' | 'hasLocal' | 'localAncestors' | 'tags'>
  readonly withdrawals: Pick<Withdrawals, 'stateOf'>
  /** Whether an operator has declared the registry down. */
  readonly isDeclared: (registry: string) => boolean
  readonly log: Logger
}

export interface PullDecision extends ImageAccess {
  /** The registry was queried, and gave no verdict. */
  readonly hasProbeFailed?: true
}

/** Gathers the facts for `imageAccess` from the grants, the evidence, the peers and, for `public.duringOutage: true`, the registry. */
export class OpenImages {
  readonly peers: SharedEvidence
  readonly unverified: UnverifiedRegistries
  readonly witnesses: OutageWitnesses
  readonly #options: OpenImagesOptions
  readonly #probes: AccessProbes
  /** Only registries without usable hosts. */
  readonly #hosts = createLru<string, 'none' | 'unknown'>(maxEntries)
  /** Names whose last pull was left to a registry that gave Starling no verdict. */
  readonly #leftToRegistry = createLru<string, true>(maxEntries)

  constructor(options: OpenImagesOptions) {
    this.#options = options
    this.peers = new SharedEvidence(options)
    this.unverified = new UnverifiedRegistries(options.clock, options.evidence)
    this.witnesses = new OutageWitnesses(options.client, this.peers, options.clock)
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

  /**
   * Judges an image by this node's present knowledge. Never waits.
   * @param registryState `down` predicts a pull in an outage
   */
  accessOf(
    image: HeldImage,
    registryState?: RegistryState,
    pods?: Pick<ImageFacts, 'podRecords' | 'isOutageProven' | 'failsForContainerd'>,
  ): ImageAccess {
    const { evidence, grants, settings } = this.#options
    const { registry } = image
    return imageAccess(settings(), image, {
      registryState,
      ...pods,
      verdict: evidence.verdictOfImage(image),
      hosts: this.#hosts.peek(registry),
      hasNeverResponded: !evidence.wasReached(registry),
      isUpForContainerd: this.unverified.isUpForContainerd(registry),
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
  accessOfName(name: ManifestName, registryState?: RegistryState): ImageAccess {
    const all = this.#imagesOf(name).map((image) => this.accessOf(image, registryState))
    const found =
      all.find(({ isOpen }) => !isOpen) ??
      all.find(({ reason }) => reason === 'public-during-outage') ??
      all.find(({ reason }) => reason !== 'public-import') ??
      all[0]
    return found ?? imageAccess(this.#options.settings(), name, { hosts: this.#hosts.peek(name.registry) })
  }

  /** Whether access to a tag may depend on the build that a pull gets. Never waits. */
  dependsOnBuild(name: ManifestName): boolean {
    const open = this.#held(name).map((image) => this.accessOf(image, 'down').isOpen)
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

  /** May a client without a certificate download this manifest or layer? `public.duringOutage` does not extend to it. */
  async isOpenToAnyClient(name: ManifestName): Promise<boolean> {
    if (this.#mode === 'list') return this.accessOfName(name).isOpen
    if (this.#isPartOfOpenImage(name) || (await this.#decideByGrants(name)).isOpen) return true
    await upTo(holdersWaitMs, this.#learn(isDigest(name.reference) ? this.#held(name) : [], 'holders'))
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
    const { grants, log } = this.#options
    const { isOpen, reason, hasProbeFailed } = await this.decide(name)
    const isException = isOpen && reason === 'public-during-outage'
    if (isException)
      log.warn({ ...name }, 'a private image is served without authorization: its registry is down')
    if (isForOtherNode) return isOpen
    this.#leftToRegistry.set(keyOf(name), isOpen ? undefined : hasProbeFailed)
    if (!isOpen || isException) grants.pullDeclined(name)
    for (const image of isOpen ? this.#held(name) : []) {
      if (!isException) grants.pullGranted(image)
      // CRI also names the pulled image by its digest.
      this.#leftToRegistry.delete(keyOf(byDigest(name, image.digest)))
    }
    return isOpen
  }

  /** Like `isOpen`, but records no pull. */
  async decide(name: ManifestName): Promise<PullDecision> {
    const settings = this.#options.settings()
    const known =
      this.#mode === 'credentials' ? await this.#decideByGrants(name) : imageAccess(settings, name)
    const needsProbe = !known.isOpen && settings.outageAudience === 'all'
    return needsProbe ? this.#decideByProbe(name) : known
  }

  /** Updates the facts about an image without a request to its registry. Never rejects. */
  async refresh(name: ManifestName, images = this.#held(name)): Promise<void> {
    await Promise.all([this.#readHosts(name.registry), this.#learn(images, 'holders')])
  }

  async #decideByGrants(name: ManifestName): Promise<ImageAccess> {
    const known = this.accessOfName(name)
    // The hosts may have changed since a registry counted as air-gapped.
    if (known.isOpen && known.reason !== 'air-gapped') return known
    await this.#readHosts(name.registry)
    if (known.reason === 'air-gapped') await upTo(holdersWaitMs, this.#learn(this.#held(name), 'holders'))
    return this.accessOfName(name)
  }

  /** Finds out whether the registry is down. Evidence arrives and tags move during the waits, so every test reads the current state. */
  async #decideByProbe(name: ManifestName): Promise<PullDecision> {
    const startedMs = performance.now()
    const endMs = startedMs + decisionMs
    const unknown = this.#imagesOf(name).filter((image) => !this.accessOf(image).isOpen)
    const learning = this.#learn(unknown, 'holders')
    const held = this.#imagesOf(name).map(({ digest }) => digest)
    const probing = this.#probes.probe(this.#rootOf(name), { held, learning })
    const early = await upTo(startedMs + registryHeadStartMs - performance.now(), probing)
    const queried = early === undefined || early.result === 'unknown' ? this.#imagesOf(name) : []
    const [first] = queried
    const needsOutage = first !== undefined && !this.accessOfName(name, 'obstructed').isOpen
    const outage = needsOutage ? this.witnesses.confirm(first, endMs - performance.now()) : undefined
    const peerQuery = this.#learn(queried, 'cluster')
    const peerEvidence = upTo(peerEvidenceWaitMs, peerQuery)
    const { result, cause, problem } = await probing
    if (result !== 'unknown') return this.accessOfName(name)
    await peerEvidence
    if (!this.accessOfName(name, 'down').isOpen) await upTo(endMs - performance.now(), peerQuery)
    const checked = await outage
    const state = cause === 'rate-limit' ? cause : checked === 'down' ? checked : 'obstructed'
    const access = this.accessOfName(name, state)
    if (first !== undefined && (access.reason === 'unverified' || checked === 'up-for-peer'))
      this.unverified.add(first, problem)
    return { hasProbeFailed: true, ...access }
  }

  /** Queries the registry about a local image, and reports the registry if the image remains without a verdict. */
  async verify(image: HeldImage): Promise<ImageProbe> {
    const probe = await this.#probes.verify(image, { held: [image.digest], isPatient: true })
    const isAffected = probe.cause === 'obstructed' || this.accessOf(image).reason === 'unverified'
    if (probe.result === 'unknown' && isAffected) this.unverified.add(image, probe.problem)
    return probe
  }

  /** Call when containerd has pulled an image. If the mirror had declined the pull, containerd has reached the registry. */
  async pulled(image: HeldImage): Promise<void> {
    if (!this.#leftToRegistry.delete(keyOf(image))) return
    const { result, cause, problem } = await this.#probes.verify(image, { held: [image.digest] })
    // The embedded mirror may have served the pull instead of the registry.
    const isProof = this.#options.settings().hasEmbeddedMirror?.(image.registry) !== true
    if (result === 'unknown' && cause !== 'rate-limit') this.unverified.add(image, problem, isProof)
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
    const state = this.unverified.isUpForContainerd(registry)
      ? 'up'
      : await this.witnesses.check(query, 'brief')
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

  #learn(images: readonly HeldImage[], audience: Audience) {
    const some = images.slice(0, maxQueriedBuilds)
    return Promise.all(some.map((image) => this.peers.learn(image, audience)))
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
