import type { CatalogService, Grant, GrantKind } from '../core/cluster.ts'
import type { StoreBlob, StoreChange } from '../core/content-store.ts'
import { withoutPort } from '../core/image-labels.ts'
import type { BlobName } from '../core/lookup.ts'
import { createLru } from '../core/lru.ts'
import type { Clock } from '../core/ports.ts'
import type { AccessSettings } from '../core/settings.ts'
import { imageKey } from '../core/store-view.ts'
import type { Evidence } from './evidence.ts'
import { type LocalImage, localImages, withLabels } from './imported-images.ts'
import { type ImageFacts, type ImportProof, imageAccess, importProofs, modeOf } from './rules/image-access.ts'
import {
  type AccessVerdict,
  byDigest,
  type HeldImage,
  keyOf,
  type ManifestName,
  manifestKey,
} from './verdict.ts'

const maxBorrowed = 4_096
/** How long a peer's report counts in a cluster whose catalog cannot carry grants. */
const reportMs = 60_000
/** A pull that takes longer keeps its grant only if a holder is still live. */
const maxPullMs = 3_600_000

/** Grants for an image that this node does not hold. */
interface Lease {
  readonly kinds: readonly GrantKind[]
  readonly untilMs: number
}

export type GrantFacts = Pick<ImageFacts, 'importProof' | 'wasServed'>

export interface GrantsOptions {
  readonly catalog: Pick<CatalogService, 'registries' | 'peerGrants' | 'setGrants' | 'carriesGrants'>
  readonly evidence: Evidence
  readonly settings: () => AccessSettings
  readonly clock: Clock
}

/**
 * A grant lets any pod pull one manifest under one repository, because it was imported or served anonymously. A node keeps grants only
 * for the images that it holds, and announces them in the catalog. So a decision needs no request, and a grant ends with the last copy.
 * A build's grant stays on the node that built it, because only that node can see the push that ends it.
 */
export class Grants {
  readonly #options: GrantsOptions
  /** By `imageKey`, in the order of their arrival. */
  readonly #names = new Map<string, LocalImage>()
  /** The names that contain each manifest, by `manifestKey`. */
  #held = new Map<string, LocalImage[]>()
  /** The images from which `renamed` names without a grant were made. */
  #originals = new Map<string, HeldImage>()
  readonly #reported = createLru<string, Lease>(maxBorrowed)
  /** The grants through which pulls have begun, because the holder may leave before the image is unpacked. */
  readonly #used = createLru<string, Lease>(maxBorrowed)
  /** The verdicts of public images that are still being pulled. */
  readonly #arriving = createLru<string, AccessVerdict>(maxBorrowed)
  #isListed = false

  constructor(options: GrantsOptions) {
    this.#options = options
  }

  /** The grants of this node and of its live peers. */
  of(image: BlobName): GrantFacts {
    return factsOf([...this.#own(image), ...this.#ofPeers(image)])
  }

  own(image: BlobName): GrantFacts {
    return factsOf(this.#own(image))
  }

  holds(image: BlobName): boolean {
    return this.#held.has(manifestKey(image))
  }

  /** Whether another name for the image waits for its verdict. */
  isOriginal(image: BlobName): boolean {
    return this.#originals.has(manifestKey(image))
  }

  /** The images whose names the registry may learn, oldest first. */
  fromRegistry(): HeldImage[] {
    const named = this.#names.values().filter(({ provenance }) => provenance !== 'renamed')
    return [...named, ...this.#originals.values()]
  }

  /** Records a response of the registry. Under `credentials`, "public" is final, and is kept only with the image. */
  record(name: ManifestName, verdict: AccessVerdict): void {
    const { evidence } = this.#options
    const key = manifestKey({ ...name, digest: name.reference })
    const wasServed = isServed(evidence.verdict(name))
    const isHeld = this.#held.has(key) || this.#originals.has(key)
    if (this.#isFinal && (wasServed || (verdict.isPublic && !isHeld))) return
    evidence.setVerdict(name, verdict)
    if (isHeld && wasServed !== isServed(verdict)) this.update()
  }

  /** Stores a peer's record that the registry has served a local image, so that the peer may leave. */
  adoptServed(image: BlobName, kinds = this.#ofPeers(image)): void {
    if (!this.#isFinal || !kinds.includes('served')) return
    const atMs = this.#options.clock.wallMs()
    this.record(byDigest(image, image.digest), { isPublic: true, isVerified: true, atMs })
  }

  /** Notes a peer's report, which stands in for the catalog while the cluster has nodes of version 0.5.0 or earlier. */
  reported(image: BlobName, facts: GrantFacts): void {
    const { catalog } = this.#options
    const kinds = kindsOf(facts)
    if (kinds.length === 0 || catalog.carriesGrants()) return
    this.#reported.set(manifestKey(image), this.#lease([...kinds, ...this.#ofPeers(image)], reportMs))
  }

  /** Call when the mirror has resolved a pull through a grant. */
  pullGranted(image: HeldImage): void {
    const key = manifestKey(image)
    this.#used.set(key, this.#lease([...this.#own(image), ...this.#ofPeers(image)], maxPullMs))
    // The pull labels the manifest, after which only the top layer shows that a build has not been pushed.
    const builds = this.#held.get(key)?.filter(({ provenance }) => provenance === 'built')
    for (const build of builds ?? []) this.#options.evidence.addImported(build, 'built')
  }

  /** Call when the registry has served the manifest of a running pull anonymously. */
  pullServed(image: HeldImage, source: string | undefined): void {
    const verdict = { isPublic: true, isVerified: true, atMs: this.#options.clock.wallMs(), source }
    if (this.holds(image)) this.record(image, verdict)
    else this.#arriving.set(manifestKey(image), verdict)
  }

  /** Call for a pull without a grant. The registry may resolve it to any manifest of the repository. */
  pullDeclined(name: ManifestName): void {
    const prefix = keyOf({ ...name, reference: '' })
    for (const key of [...this.#used.keys()]) if (key.startsWith(prefix)) this.#used.delete(key)
  }

  /** Returns the names that are new since the first listing. */
  storeChanged(change: StoreChange): LocalImage[] {
    const { evidence } = this.#options
    if (change.type === 'blob-put' && this.#relabel([change.blob])) this.update()
    if (change.type === 'blob-put' || change.type === 'blob-deleted') return []
    if (change.type === 'image-put') this.#relabel(change.blobs)
    const images = [...localImages(change)]
    const arrived = images.filter(
      ({ key, digest }) => this.#isListed && this.#names.get(key)?.digest !== digest,
    )
    for (const image of arrived) this.#inherit(image)
    if (change.type === 'snapshot') this.#names.clear()
    if (change.type === 'image-deleted') this.#names.delete(imageKey(change.namespace, change.name))
    for (const image of images) {
      this.#names.set(image.key, image)
      if (image.provenance === 'imported') evidence.addImported(image)
    }
    if (change.type === 'snapshot') evidence.migrate(images)
    this.#isListed ||= change.type === 'snapshot'
    this.update()
    for (const image of arrived) this.#grantArrived(image)
    return arrived
  }

  /** Ends the grants of removed images, and announces the rest. Call it after a change of the settings. */
  update(): void {
    const { catalog, evidence, settings } = this.#options
    if (!this.#isListed) return
    const names = [...this.#names.values()]
    evidence.keepImports(names.filter((image) => this.#proofOf(image)))
    const before = this.#held
    // Without private images, nothing reads the index.
    this.#held = indexOf(settings().private?.length ? names : [])
    for (const key of before.keys()) if (!this.#held.has(key)) this.#used.delete(key)
    const isAnnounced = modeOf(settings()) !== 'list'
    this.#grantRenamed(isAnnounced ? names : [])
    if (this.#isFinal) evidence.keepPublic((key) => this.#held.has(key) || this.#originals.has(key))
    // One digest may have many tags.
    const distinct = new Map(isAnnounced ? names.map((image) => [manifestKey(image), image]) : [])
    catalog.setGrants([...distinct.values()].flatMap((image) => this.#grantsOf(image)))
  }

  get #isFinal(): boolean {
    return modeOf(this.#options.settings()) === 'credentials'
  }

  #grantArrived(image: LocalImage): void {
    const verdict = this.#arriving.peek(manifestKey(image))
    this.#arriving.delete(manifestKey(image))
    if (verdict !== undefined && this.#options.clock.wallMs() - verdict.atMs < maxPullMs)
      this.record(byDigest(image, image.digest), verdict)
    this.adoptServed(image, this.#borrowed(image))
  }

  /** Returns whether the labels of any build have changed. */
  #relabel(blobs: readonly StoreBlob[]): boolean {
    const builds = [
      ...this.#names.values().filter((one) => one.provenance === 'built' || one.hasUnsourcedTop),
    ]
    for (const build of builds) this.#names.set(build.key, blobs.reduce(withLabels, build))
    return builds.some((build) => this.#names.get(build.key) !== build)
  }

  /** Gives a new name the import through which it was pulled, or from which it was made. */
  #inherit(image: LocalImage): void {
    const { evidence, settings } = this.#options
    const key = manifestKey(image)
    if (image.provenance === 'built') return
    // The refusal may concern an earlier copy, which every node has removed since.
    if (this.#isFinal && !this.#held.has(key)) evidence.doubt(byDigest(image, image.digest))
    const related =
      image.provenance === 'renamed'
        ? [...this.#names.values()].filter(({ digest }) => digest === image.digest)
        : (this.#held.get(key) ?? [])
    const recorded = related.flatMap((other) => evidence.importProof(other) ?? [])
    const { importProof } = factsOf([
      ...recorded,
      ...this.#borrowed(image).filter((kind) => kind !== 'built'),
    ])
    const facts = { importProof, hasNeverResponded: !evidence.wasReached(image.registry), isAbsent: true }
    // If the import opens nothing, the registry has authorized the pull.
    if (importProof && imageAccess(settings(), image, facts).isOpen) evidence.addImported(image, importProof)
  }

  /** Root's name for a public image counts as an import. The original name may be gone, so the source labels identify it. */
  #grantRenamed(names: readonly LocalImage[]): void {
    const { catalog, evidence, settings } = this.#options
    this.#originals = new Map()
    const renamed = names.filter((image) => image.provenance === 'renamed' && !evidence.importProof(image))
    if (renamed.length === 0) return
    const registries = Map.groupBy(
      new Set([...catalog.registries(), ...names.map(({ registry }) => registry)]),
      withoutPort,
    )
    const isPublic = (original: HeldImage) =>
      isServed(evidence.verdict(original)) || imageAccess(settings(), original).isOpen
    for (const image of renamed) {
      const originals = image.sources.flatMap((source) => {
        const [host = '', ...path] = source.split('/')
        const all = (registries.get(host) ?? []).map((registry) =>
          byDigest({ registry, repository: path.join('/') }, image.digest),
        )
        // A label omits the port, so only a name can tell two registries on one host apart.
        return all.length === 1 ? all : all.filter((one) => this.#held.has(manifestKey(one)))
      })
      if (originals.some(isPublic)) evidence.addImported(image)
      else for (const original of originals) this.#originals.set(manifestKey(original), original)
    }
  }

  #proofOf(image: LocalImage): ImportProof | undefined {
    const recorded = this.#options.evidence.importProof(image)
    if (recorded !== 'confirmed' && image.provenance === 'built') return 'built'
    return recorded === 'built' && !image.hasUnsourcedTop ? undefined : recorded
  }

  #kindsOf(image: LocalImage): GrantKind[] {
    const verdict = this.#options.evidence.verdict(byDigest(image, image.digest))
    return kindsOf({ importProof: this.#proofOf(image), wasServed: isServed(verdict) })
  }

  #grantsOf(image: LocalImage): Grant[] {
    const { registry, repository, platforms } = image
    return [image.digest, ...platforms].flatMap((digest) => {
      const manifest = { registry, repository, digest }
      return kindsOf(this.own(manifest)).map((kind) => ({ ...manifest, kind }))
    })
  }

  #own(image: BlobName): GrantKind[] {
    return this.#held.get(manifestKey(image))?.flatMap((name) => this.#kindsOf(name)) ?? []
  }

  #ofPeers(image: BlobName): readonly GrantKind[] {
    return [
      ...this.#options.catalog.peerGrants(image),
      ...this.#valid(this.#reported.peek(manifestKey(image))),
    ]
  }

  #borrowed(image: BlobName): readonly GrantKind[] {
    return [...this.#ofPeers(image), ...this.#valid(this.#used.peek(manifestKey(image)))]
  }

  #lease(kinds: readonly GrantKind[], forMs: number): Lease {
    return { kinds: [...new Set(kinds)], untilMs: this.#options.clock.monotonicMs() + forMs }
  }

  #valid(lease: Lease | undefined): readonly GrantKind[] {
    return lease !== undefined && this.#options.clock.monotonicMs() < lease.untilMs ? lease.kinds : []
  }
}

function indexOf(names: readonly LocalImage[]): Map<string, LocalImage[]> {
  const index = new Map<string, LocalImage[]>()
  for (const image of names)
    for (const digest of [image.digest, ...image.platforms]) {
      const key = manifestKey(byDigest(image, digest))
      index.set(key, [...(index.get(key) ?? []), image])
    }
  return index
}

function factsOf(kinds: readonly GrantKind[]): GrantFacts {
  const importProof = importProofs.find((proof) => kinds.includes(proof))
  return { importProof, wasServed: kinds.includes('served') }
}

function kindsOf({ importProof, wasServed }: GrantFacts): GrantKind[] {
  return [...(importProof ? [importProof] : []), ...(wasServed ? (['served'] as const) : [])]
}

const isServed = (verdict: AccessVerdict | undefined) => verdict?.isPublic === true && verdict.isVerified
