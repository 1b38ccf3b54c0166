import type { CatalogService } from '../core/cluster.ts'
import type { NodeConfig } from '../core/config.ts'
import { type Digest, isDigest } from '../core/digest.ts'
import type { BlobName } from '../core/lookup.ts'
import { createLru } from '../core/lru.ts'
import type { Logger } from '../core/ports.ts'
import { isUnderPrefix } from '../core/prefixes.ts'
import { within } from '../system/within.ts'
import { AccessProbes, type AccessProbesOptions, isDecisive } from './access-probes.ts'
import type { EvidenceQuery, EvidenceReport } from './messages.ts'
import type { ImageProbe, RegistryClient } from './registry-client.ts'
import { type Audience, SharedEvidence, type SharedEvidenceOptions } from './shared-evidence.ts'
import { UnverifiedRegistries } from './unverified-registries.ts'
import { byDigest, type HeldImage, keyOf, type ManifestName } from './verdict.ts'

const maxEntries = 1_024
/** Limits concurrent probes that no pull is waiting for, and the digests of a disputed tag that peers are queried for. */
const maxBackgroundRequests = 16
/** Further tags of a repository that has refused an image wait for their daily check. */
const maxRecheckedTags = 64
/** A decision stays below the five seconds that the data plane allows for a lookup. */
const decisionMs = 4_500
/** Holders are queried this long before the registry, which then never sees the name of a shared import. */
const holdersHeadStartMs = 500
/** A slow holder delays a private pull by this much at most. If it reports an import later, the kubelet's retry succeeds. */
const importWaitMs = 1_500
/** After this time without a response from the registry, peers are queried concurrently. A peer's recheck takes no longer. */
const registryHeadStartMs = 1_000
/** How long peers may take to contradict evidence that would open an image. */
const peerEvidenceWaitMs = 2_000

export interface OpenImagesOptions extends SharedEvidenceOptions {
  readonly client: AccessProbesOptions['client'] & Pick<RegistryClient, 'blobAccess'>
  readonly catalog: Pick<CatalogService, 'findTag' | 'findHolders' | 'hasLocal' | 'localAncestors' | 'tags'>
  readonly settings: () => Pick<NodeConfig, 'private' | 'public'>
  readonly log: Logger
}

/** Why any pod may pull an image while its registry is down, or why not. */
export type AccessStatus =
  | (typeof openStatuses)[number]
  | 'private'
  | 'import-not-shared'
  | 'unverified'
  | 'hosts-unknown'
const openStatuses = [
  'public-repository',
  'public-import',
  'public',
  'air-gapped',
  'public-during-outage',
] as const

export function allowsAnyPod(accessStatus: AccessStatus): boolean {
  return openStatuses.some((open) => open === accessStatus)
}

/** Waits for a promise, but no longer than the timeout. */
const upTo = <T>(timeoutMs: number, work: Promise<T>) =>
  within(Math.max(0, timeoutMs), work).catch(() => undefined)

/**
 * Decides which images any pod may pull. Under `private: auto`, an image is private unless one of these applies:
 *
 * - The operator has declared it public.
 * - The registry serves its manifest anonymously.
 * - The registry gives no verdict now, and the latest one for that manifest, on this node or a peer, is "public".
 * - It was imported, and its registry has never responded.
 * - Containerd has no upstream endpoint for the registry.
 *
 * No evidence counts while containerd's hosts for the registry are unknown, because Starling could never learn that it is outdated.
 * An image in the `private` list is opened only by `public.duringOutage`.
 */
export class OpenImages {
  readonly peers: SharedEvidence
  readonly unverified: UnverifiedRegistries
  readonly #options: OpenImagesOptions
  readonly #probes: AccessProbes
  readonly #lastResults = createLru<string, ImageProbe['result']>(maxEntries)
  /** Registries whose imports were served because they had never responded. */
  readonly #airGapped = createLru<string, true>(maxEntries)
  /** Names whose last pull was left to a registry that gave Starling no verdict. */
  readonly #leftToRegistry = createLru<string, true>(maxEntries)
  readonly #rechecking = new Set<string>()

  constructor(options: OpenImagesOptions) {
    this.#options = options
    this.peers = new SharedEvidence(options)
    this.unverified = new UnverifiedRegistries(options.clock)
    this.#probes = new AccessProbes({
      ...options,
      onResult: (registry, { result }) => {
        this.#lastResults.set(registry, result)
        if (result !== 'unknown') this.unverified.delete(registry)
      },
      onWithdrawn: (image) => {
        void this.peers.learn(image, 'cluster', 'withdraw')
        void this.#recheckTags(image)
      },
    })
  }

  /** Registries that count as air-gapped, sorted. */
  absent(): readonly string[] {
    const unreached = [...this.#airGapped.keys()].filter((name) => !this.#options.evidence.wasReached(name))
    const alone = [...this.#lastResults].flatMap(([name, result]) => (result === 'no-upstream' ? [name] : []))
    return [...new Set([...unreached, ...alone])].sort()
  }

  /** Judges an image by the settings and this node's evidence. Never waits. */
  accessStatusOf(image: HeldImage): AccessStatus {
    const { evidence, settings } = this.#options
    const { private: setting, public: exceptions } = settings()
    const isAuto = setting === 'auto'
    const proof = isAuto ? evidence.importProof(image.registry, image.digest) : undefined
    if (this.#isDeclared(image)) return 'public-repository'
    if (proof === 'confirmed' && exceptions?.imports) return 'public-import'
    const last = this.#lastResults.peek(image.registry)
    if (last === 'hosts-unknown') return last
    const verdict = evidence.verdictOfImage(image)
    if (isAuto && verdict?.isPublic) return 'public'
    const isAirGappedImport =
      proof !== undefined && verdict === undefined && !evidence.wasReached(image.registry)
    if (isAirGappedImport || (isAuto && last === 'no-upstream')) return 'air-gapped'
    // A verdict shows that Starling could reach the registry since the image appeared.
    if (verdict !== undefined && exceptions?.duringOutage)
      return this.unverified.isUpForContainerd(image.registry) ? 'unverified' : 'public-during-outage'
    if (proof !== undefined && !exceptions?.imports) return 'import-not-shared'
    return verdict === undefined && (isAuto || exceptions?.duringOutage) ? 'unverified' : 'private'
  }

  /** The standing of each digest that the cluster holds for a name. */
  accessStatusesOf(name: ManifestName): AccessStatus[] {
    return this.#held(this.peers.imageOf(name)).map((image) => this.accessStatusOf(image))
  }

  /** Is the digest part of an image of this repository that needs no authorization? Never waits. */
  isKnownOpen(blob: BlobName): boolean {
    const images = this.#options.catalog.localAncestors(blob.digest)
    return images.some((digest) => this.#isKnownOpen(byDigest(blob, digest)))
  }

  /** Has the repository open tags, and no private ones? Never waits; tags without a verdict are requested in the background. */
  isOpenRepository(registry: string, repository: string): boolean {
    const { evidence } = this.#options
    if (this.#isDeclared({ registry, repository })) return true
    const images = this.#tagged(registry, repository)
    const closed = images.filter((image) => !this.#isKnownOpen(image))
    if (closed.some((image) => evidence.verdictOfImage(image)?.source !== undefined)) return false
    if (closed.length === images.length) for (const image of closed) this.#probeInBackground(image)
    return closed.length < images.length
  }

  /** Is the digest part of an import that any pod may pull? Never waits. */
  isOpenImport(registry: string, digest: Digest): boolean {
    // No verdict and no prefix has the empty repository, so only the import can count.
    const accessStatuses = this.#options.catalog
      .localAncestors(digest)
      .map((image) => this.accessStatusOf(byDigest({ registry, repository: '' }, image)))
    return (
      accessStatuses.includes('public-import') ||
      (accessStatuses.includes('air-gapped') && this.absent().includes(registry))
    )
  }

  /** May a client without a certificate download this manifest or layer? */
  async isOpenToAnyClient(name: ManifestName): Promise<boolean> {
    const endMs = performance.now() + decisionMs
    const image = this.peers.imageOf(name)
    const held = this.#held(image)
    if (image.reference !== name.reference && held.some((one) => this.#isKnownOpen(one))) {
      // A read of a mounted layer must not wait for the registry.
      this.#probeInBackground(image)
      return true
    }
    const decision = await this.decide(name)
    if (decision === 'open' || !isDigest(name.reference)) return decision === 'open'
    // No image contains a layer while its first pull is running, so the registry must serve the layer itself.
    if (this.#options.evidence.verdict(name)?.source !== undefined) return false
    const access = this.#options.client.blobAccess({ ...name, digest: name.reference })
    return (await upTo(endMs - performance.now(), access))?.access === 'serves'
  }

  /** May any pod pull this tag or digest? Waits a few seconds at most, and never rejects. */
  async isOpen(name: ManifestName): Promise<boolean> {
    const decision = await this.decide(name)
    if (decision === 'open-during-outage')
      this.#options.log.warn(
        { ...name },
        'a private image is served without authorization: its registry is down',
      )
    this.#leftToRegistry.set(keyOf(name), decision === 'no-verdict' || undefined)
    if (decision === 'closed' || decision === 'no-verdict') return false
    // CRI also names the pulled image by its digest.
    for (const digest of this.#heldDigests(name)) this.#leftToRegistry.delete(keyOf(byDigest(name, digest)))
    return true
  }

  /** Like `isOpen`, but records no pull. */
  async decide(asked: ManifestName): Promise<'open' | 'open-during-outage' | 'closed' | 'no-verdict'> {
    const { private: setting, public: exceptions } = this.#options.settings()
    if (this.#isDeclared(asked)) return 'open'
    if (setting !== 'auto' && !exceptions?.duringOutage) return 'closed'
    const endMs = performance.now() + decisionMs
    // Evidence arrives and tags move during the waits, so every test reads the current state.
    const images = () => this.#held(this.peers.imageOf(asked))
    const all = (test: (accessStatus: AccessStatus) => boolean) =>
      images().length > 0 && this.accessStatusesOf(asked).every(test)
    const isSharedImport = () => all((accessStatus) => accessStatus === 'public-import')
    const unknown = images().filter((image) => !this.#isKnownOpen(image))
    const learning = this.#learn(unknown, 'holders')
    const importReports = upTo(importWaitMs, learning)
    await upTo(holdersHeadStartMs, learning)
    if (isSharedImport()) return 'open'

    const needsCurrent = exceptions?.duringOutage === true
    const held = images().map(({ digest }) => digest)
    const probing = this.#probes.probe(this.peers.imageOf(asked), { held, learning, needsCurrent })
    const early = await upTo(registryHeadStartMs, probing)
    let isUpForPeer = false
    const purpose = needsCurrent && !all((accessStatus) => accessStatus === 'public') ? 'recheck' : 'outage'
    const queried = early === undefined || early.result === 'unknown' ? images() : []
    const peerQuery = this.#learn(queried, 'cluster', purpose, ({ isRegistryUp = false }) => {
      isUpForPeer ||= isRegistryUp
    })
    const peerEvidence = upTo(peerEvidenceWaitMs, peerQuery)
    const probe = await probing
    if (probe.result === 'unknown') {
      await peerEvidence
      if (!all(allowsAnyPod)) await upTo(endMs - performance.now(), peerQuery)
      return this.#decideOffline(images(), probe, isUpForPeer)
    }
    if (setting !== 'auto') return 'closed'
    if (probe.result === 'no-upstream') return 'open'
    if (probe.result === 'given' && images().every((image) => this.#isKnownOpen(image))) return 'open'
    if (exceptions?.imports) await importReports
    return isSharedImport() ? 'open' : 'closed'
  }

  /** Queries the registry about a local image, and reports the registry if the image remains without a verdict. */
  async verify(image: HeldImage): Promise<ImageProbe> {
    const probe = await this.#probes.verify(image, { held: [image.digest] })
    const isAffected = probe.cause === 'obstructed' || this.accessStatusOf(image) === 'unverified'
    if (probe.result === 'unknown' && isAffected) this.unverified.add(image, probe.problem)
    return probe
  }

  /** Call when containerd has pulled an image. If the mirror had declined the pull, containerd has reached the registry. */
  async pulled(image: HeldImage): Promise<void> {
    if (!this.#leftToRegistry.delete(keyOf(image))) return
    const { result, cause, problem } = await this.#probes.verify(image, { held: [image.digest] })
    if (result === 'unknown' && cause !== 'rate-limit') this.unverified.add(image, problem, true)
  }

  /** Probes one unverified registry again, if any is due. Never rejects. */
  async recheckUnverified(): Promise<void> {
    const name = this.unverified.takeDue()
    if (name !== undefined) await this.#probes.verify(name, { held: this.#heldDigests(name) })
  }

  /** Responds to a peer's query. */
  async report(query: EvidenceQuery): Promise<EvidenceReport> {
    const { registry, digest, purpose } = query
    // The peer has failed to reach the registry, and is about to request the layers.
    if (
      purpose !== 'read' &&
      digest !== undefined &&
      this.accessStatusOf({ ...query, digest }) === 'air-gapped'
    )
      this.#noteAirGap(registry)
    const held = purpose === 'recheck' ? this.#heldDigests(query) : []
    if (held.length === 0) return this.peers.report(query)
    const probe = await upTo(registryHeadStartMs, this.#probes.probe(query, { held, needsCurrent: true }))
    const isUp = probe !== undefined && (isDecisive(probe) || probe.cause === 'rate-limit')
    return { ...this.peers.report(query), isRegistryUp: isUp || this.unverified.isUpForContainerd(registry) }
  }

  #decideOffline(images: readonly HeldImage[], { cause, problem }: ImageProbe, isUpForPeer: boolean) {
    const [first] = images
    if (first === undefined) return 'no-verdict'
    const accessStatuses = images.map((image) => this.accessStatusOf(image))
    if (accessStatuses.includes('unverified') || isUpForPeer) this.unverified.add(first, problem)
    if (!accessStatuses.every(allowsAnyPod)) return 'no-verdict'
    if (accessStatuses.includes('public-during-outage'))
      return cause === 'down' && !isUpForPeer ? 'open-during-outage' : 'no-verdict'
    // A pod can provoke a rate limit, so it must not bring the unverified verdict of an earlier release into effect.
    if (cause === 'rate-limit' && !images.every((image) => this.#isKnownOpen(image))) return 'no-verdict'
    if (accessStatuses.includes('air-gapped')) this.#noteAirGap(first.registry)
    return 'open'
  }

  /** Whether the evidence opens an image regardless of an outage. */
  #isKnownOpen(image: HeldImage): boolean {
    const accessStatus = this.accessStatusOf(image)
    if (accessStatus === 'public') return this.#options.evidence.verdictOfImage(image)?.isVerified === true
    // Only a failed request shows that a registry which has never responded is out of reach.
    if (accessStatus === 'air-gapped') return this.absent().includes(image.registry)
    return accessStatus === 'public-repository' || accessStatus === 'public-import'
  }

  #isDeclared({ registry, repository }: Omit<ManifestName, 'reference'>): boolean {
    return isUnderPrefix(this.#options.settings().public?.repositories ?? [], registry, repository)
  }

  #learn(
    images: readonly HeldImage[],
    audience: Audience,
    purpose?: EvidenceQuery['purpose'],
    onReport?: (report: EvidenceReport) => void,
  ) {
    return Promise.all(
      images
        .slice(0, maxBackgroundRequests)
        .map((image) => this.peers.learn(image, audience, purpose, onReport)),
    )
  }

  /** The whole repository may have become private. The holders' evidence shows which refusals are news to them. */
  async #recheckTags({ registry, repository }: ManifestName): Promise<void> {
    const key = `${registry}/${repository}`
    if (this.#rechecking.has(key)) return
    this.#rechecking.add(key)
    for (const image of this.#tagged(registry, repository).slice(0, maxRecheckedTags)) {
      await this.peers.learn(image, 'holders')
      if (this.accessStatusOf(image) !== 'public') continue
      if (!isDecisive(await this.#probes.verify(image, { held: [image.digest] }))) break
    }
    this.#rechecking.delete(key)
  }

  #tagged(registry: string, repository: string): HeldImage[] {
    return this.#options.catalog
      .tags(registry, repository)
      .flatMap((reference) => this.#held({ registry, repository, reference }))
  }

  #probeInBackground(name: ManifestName): void {
    const held = this.#heldDigests(name)
    const isImport = held.some((digest) => this.#options.evidence.importProof(name.registry, digest))
    if (!isImport && this.#probes.runningCount < maxBackgroundRequests)
      void this.#probes.probe(name, { held })
  }

  #noteAirGap(registry: string): void {
    if (this.#airGapped.has(registry)) return
    this.#airGapped.set(registry, true)
    this.#options.log.warn(
      { registry },
      'a registry has never responded: any pod can pull its imported images',
    )
  }

  #held(name: ManifestName): HeldImage[] {
    return this.#heldDigests(name).map((digest) => ({ ...name, digest }))
  }

  /** The digests that the cluster could serve for a name; several if a tag is disputed. */
  #heldDigests({ registry, repository, reference }: ManifestName): readonly Digest[] {
    const { catalog } = this.#options
    if (isDigest(reference)) {
      const isHeld =
        catalog.hasLocal(registry, reference) || catalog.findHolders(registry, reference, 1).holders > 0
      return isHeld ? [reference] : []
    }
    const found = catalog.findTag(registry, repository, reference)
    if (found.state === 'unknown') return []
    return found.state === 'agreed' ? [found.digest] : found.sides.map(({ digest }) => digest)
  }
}
