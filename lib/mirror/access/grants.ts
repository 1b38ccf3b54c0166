import { hasPrivateImages } from '../../base/core/access-policy.ts'
import type { CatalogService, GrantKind } from '../../base/core/cluster.ts'
import type { StoreBlob, StoreChange } from '../../base/core/content-store.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import { imageKey } from '../../base/core/store-view.ts'
import { type Evidence, isWithholding } from './evidence.ts'
import { HeldNames, manifestKeysOf, manifestsOf } from './held-names.ts'
import { ImportGrants, mayBeImport, originalOf } from './import-grants.ts'
import { type LocalImage, localImages, withLabels } from './imported-images.ts'
import { type ImageFacts, imageAccess, importProofs } from './rules/image-access.ts'
import { isProvisional, isServed, isServedByEndpoint } from './rules/verdict-basis.ts'
import { Statements } from './statements.ts'
import {
  type AccessVerdict,
  byDigest,
  type HeldImage,
  keyOf,
  type ManifestName,
  manifestKey,
  preferredName,
} from './verdict.ts'

const maxBorrowed = 4_096
/** About 2,000 kept copies have this many names. */
const namesAtFullPace = 4_000
/** A pull that takes longer keeps its grant only if a holder is still live. */
const maxPullMs = 3_600_000

/** Grants for an image that this node does not hold. */
interface Lease {
  readonly kinds: readonly GrantKind[]
  readonly untilMs: number
  /** The imported tags among those that were pulled. */
  readonly tags: readonly string[]
}

export type GrantFacts = Pick<ImageFacts, 'importProof' | 'wasServed'>

export interface GrantsOptions {
  readonly catalog: Pick<
    CatalogService,
    'registries' | 'peerGrants' | 'setGrants' | 'setMarks' | 'markedPeers'
  >
  readonly evidence: Evidence
  readonly settings: () => AccessSettings
  readonly clock: Clock
}

/**
 * A grant lets any pod pull one manifest under one repository, because it was imported or served anonymously. A node keeps grants only
 * for the images that it holds, and announces them in the catalog. So a decision needs no request, and a grant ends with the last copy.
 * It also ends with its basis: the endpoint that served the image (endpoints.ts), or the imported name (import-grants.ts).
 * A build's grant stays on the node that built it, because only that node can see the push that ends it.
 */
export class Grants {
  readonly #options: GrantsOptions
  readonly #names = new HeldNames(manifestKeysOf)
  readonly #imports: ImportGrants
  readonly #statements: Statements
  /** The grants through which pulls have begun, because the holder may leave before the image is unpacked. */
  readonly #used = createLru<string, Lease>(maxBorrowed)
  /** The verdicts of public images that are still being pulled. */
  readonly #arriving = createLru<string, AccessVerdict>(maxBorrowed)
  #isListed = false

  constructor(options: GrantsOptions) {
    this.#options = options
    this.#imports = new ImportGrants(options)
    this.#statements = new Statements(options.catalog)
  }

  /** The grants of this node and of its live peers. */
  of(image: BlobName): GrantFacts {
    return factsOf([...this.#own(image), ...this.#ofPeers(image)])
  }

  own(image: BlobName): GrantFacts {
    return factsOf(this.#own(image))
  }

  holds(image: BlobName): boolean {
    return this.#holding(manifestKey(image)).length > 0
  }

  /** The wall clock time of this node's oldest name for the image. Infinite if it is unknown. */
  heldSinceMs(image: BlobName): number {
    return Math.min(...this.#holding(manifestKey(image)).map(({ stored }) => stored.updatedMs ?? -Infinity))
  }

  /** Whether the image is on its way to becoming an import. Its content may be copied, but it has no grant. */
  isStaged(image: BlobName): boolean {
    return this.#holding(manifestKey(image)).some(({ provenance }) => provenance === 'staged')
  }

  /** The local name that is the basis of an import's grant. */
  importedName(image: BlobName): string | undefined {
    const names = this.#holding(manifestKey(image)).filter((name) => this.#imports.proofOf(name))
    return (names.find(({ reference }) => !isDigest(reference)) ?? names[0])?.stored.name
  }

  /** Whether the registry has withheld any image from this node or a live peer. */
  hasWithheld(registry: string): boolean {
    return this.#options.evidence.withholding.has(registry) || this.#statements.hasWithheldFromPeer(registry)
  }

  /** Call when the registry has withheld an image that exists. */
  withheld(registry: string): void {
    if (this.#options.evidence.addWithholding(registry)) this.#updateChanged()
  }

  /** Whether a grant waits for an endpoint's response. */
  isProvisional(name: ManifestName): boolean {
    return isProvisional(this.#options.evidence.verdict(name))
  }

  /** Whether other holders may know the basis of a grant that this node lacks, or a refusal that ends an unchecked import. */
  awaitsPeers(image: HeldImage): boolean {
    const verdict = this.#options.evidence.verdict(byDigest(image, image.digest))
    if (!isServedByEndpoint(verdict) && this.#ofPeers(image).includes('served')) return true
    return this.#hasUncheckedImport(manifestKey(image))
  }

  /** Whether another name for the image depends on its verdict. */
  isOriginal(image: BlobName): boolean {
    return this.#imports.originals.has(manifestKey(image))
  }

  /** The factor for the intervals of the scans of all images. Their share of the CPU time then stays the same on a node with very many. */
  get scanSlowdown(): number {
    return Math.max(1, this.#names.size / namesAtFullPace)
  }

  /** The images whose names the registry may learn, oldest first. */
  fromRegistry(): HeldImage[] {
    const named = this.#names
      .all()
      .filter(({ provenance }) => provenance !== 'renamed' && provenance !== 'staged')
    return [...named, ...this.#imports.originals.values()]
  }

  /** One name for each manifest that this node has from its registry, if possible a tag. Undefined until the store is listed. */
  pulledImages(): LocalImage[] | undefined {
    if (!this.#isListed) return undefined
    const pulled = this.#names.all().filter(({ provenance }) => provenance === 'pulled')
    return [...Map.groupBy(pulled, manifestKey).values()].flatMap(preferredName)
  }

  /** Records a response of the registry. No refusal ends an endpoint's "public". */
  record(name: ManifestName, verdict: AccessVerdict): void {
    const { evidence } = this.#options
    const key = manifestKey({ ...name, digest: name.reference })
    const known = evidence.verdict(name)
    const isHeld = this.#isKept(key)
    if (isWithholding(verdict, name.reference)) this.withheld(name.registry)
    const isWeaker = isServedByEndpoint(known) || (isServed(known) && !verdict.isVerified)
    if (isWeaker || (verdict.isPublic && !this.#needsPublicVerdict(key))) return
    evidence.setVerdict(name, verdict)
    const mayEndImport =
      !verdict.isPublic && (this.#hasUncheckedImport(key) || this.#imports.originals.has(key))
    if (isHeld && (isServed(known) !== isServed(verdict) || mayEndImport)) this.#updateChanged()
  }

  /** Call when the mirror has resolved a pull through a grant. */
  pullGranted(image: HeldImage): void {
    const key = manifestKey(image)
    const tags = new Set(this.#leasedTags(image))
    if (!isDigest(image.reference) && this.#isImportedTag(image)) tags.add(image.reference)
    const kinds = [...new Set([...this.#own(image), ...this.#ofPeers(image)])]
    this.#used.set(key, { kinds, tags: [...tags], untilMs: this.#options.clock.monotonicMs() + maxPullMs })
    // The pull labels the manifest, after which only the top layer shows that a build has not been pushed.
    const builds = this.#holding(key).filter(({ provenance }) => provenance === 'built')
    for (const build of builds) this.#options.evidence.addImported(build, 'built')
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
    if (change.type === 'blob-put' && this.#relabel([change.blob])) this.#updateChanged()
    if (change.type === 'blob-put' || change.type === 'blob-deleted') return []
    if (change.type === 'image-put') this.#relabel(change.blobs)
    const images = [...localImages(change)]
    const arrived = images.filter(
      ({ key, digest }) => this.#isListed && this.#names.get(key)?.digest !== digest,
    )
    for (const image of arrived) this.#inherit(image)
    if (change.type === 'snapshot') this.#names.clear()
    if (change.type === 'image-deleted') this.#names.set(imageKey(change.namespace, change.name), undefined)
    for (const image of images) {
      this.#names.set(image.key, image)
      this.#imports.listed(image)
    }
    if (change.type === 'snapshot') evidence.migrate(images)
    this.#isListed ||= change.type === 'snapshot'
    this.#updateChanged()
    for (const image of arrived) this.#grantArrived(image)
    return arrived
  }

  /** Decides on every grant again. Call it after a change of the settings or of the endpoints. */
  update(): void {
    this.#options.evidence.changes.add(undefined)
    this.#updateChanged()
  }

  /** Announces the grants of the imports, and of the manifests whose names or verdicts have changed. */
  #updateChanged(): void {
    const { evidence, settings } = this.#options
    if (!this.#isListed) return
    const isAnnounced = settings().mode !== 'list'
    const names = this.#names.all()
    const related = this.#imports.update(names, isAnnounced)
    evidence.restoreDisplaced((key) => this.#isKept(key))
    evidence.keepPublic((key) => this.#needsPublicVerdict(key))
    const imports = isAnnounced ? related.filter((image) => this.#imports.proofOf(image)) : []
    this.#statements.announce(isAnnounced ? evidence.withholding : [], imports)
    const judged =
      evidence.changes
        .take()
        ?.values()
        .flatMap((key) => this.#names.containing(key)) ?? names
    const manifests = [...this.#names.takeChanged(), ...[...related, ...judged].flatMap(manifestKeysOf)]
    for (const key of new Set(manifests)) this.#announce(key, isAnnounced)
  }

  #announce(key: string, isAnnounced: boolean): void {
    const [name] = this.#holding(key)
    if (name === undefined) this.#used.delete(key)
    const manifests = name && isAnnounced ? manifestsOf(name).filter((one) => manifestKey(one) === key) : []
    const grants = manifests.flatMap((one) => kindsOf(this.own(one)).map((kind) => ({ ...one, kind })))
    this.#options.catalog.setGrants(grants, key)
  }

  /** The names that contain a manifest. Without private images, none has a grant. */
  #holding(key: string): readonly LocalImage[] {
    return hasPrivateImages(this.#options.settings()) ? this.#names.containing(key) : []
  }

  /** Only holders keep a public verdict, because other nodes have their grant. A list has no grants, so every node needs the verdict. */
  #needsPublicVerdict(key: string): boolean {
    return this.#isKept(key) || this.#options.settings().mode === 'list'
  }

  #grantArrived(image: LocalImage): void {
    const { evidence, clock } = this.#options
    const verdict = this.#arriving.peek(manifestKey(image))
    this.#arriving.delete(manifestKey(image))
    if (verdict !== undefined && clock.wallMs() - verdict.atMs < maxPullMs)
      this.record(byDigest(image, image.digest), verdict)
    // The peer whose grant this was may leave before it has reported the basis.
    const name = byDigest(image, image.digest)
    if (!this.#borrowed(image).includes('served') || isServed(evidence.verdict(name))) return
    this.record(name, { isPublic: true, isVerified: true, atMs: clock.wallMs(), standing: 'provisional' })
  }

  /** Returns whether the labels of any build have changed. */
  #relabel(blobs: readonly StoreBlob[]): boolean {
    const digests = new Set(blobs.map(({ digest }) => digest))
    const builds = this.#names
      .all()
      .filter((one) => one.provenance === 'built' || one.hasUnsourcedTop)
      .filter(({ pushMarkers }) => pushMarkers.some((digest) => digests.has(digest)))
    for (const build of builds) this.#names.set(build.key, blobs.reduce(withLabels, build))
    return builds.some((build) => this.#names.get(build.key) !== build)
  }

  #isKept(key: string): boolean {
    return this.#holding(key).length > 0 || this.#imports.originals.has(key)
  }

  #hasUncheckedImport(key: string): boolean {
    return this.#holding(key).some((name) => this.#imports.isUnchecked(name))
  }

  /** Gives a new name the import of which it is a copy, or from which it was made. */
  #inherit(image: LocalImage): void {
    const { evidence, settings } = this.#options
    const key = manifestKey(image)
    if (image.provenance === 'built') return
    // The refusal may concern an earlier copy, which every node has removed since.
    if (!this.holds(image)) evidence.doubt(byDigest(image, image.digest))
    if (image.provenance === 'staged' || image.provenance === 'imported' || !mayBeImport(image)) return
    const isRenamed = image.provenance === 'renamed'
    // Another tag of an imported manifest is no copy, and must not outlast the import.
    const isCopy =
      isDigest(image.reference) ||
      this.#isImportedTag(image) ||
      this.#leasedTags(image).includes(image.reference)
    if (!isRenamed && !isCopy) return
    const related = isRenamed
      ? this.#names.all().filter(({ digest }) => digest === image.digest)
      : this.#holding(key)
    // A build's grant passes on only after a pull of the build has recorded it.
    const sources = related.filter(
      (other) => this.#imports.proofOf(other) && (other.provenance !== 'built' || evidence.importOf(other)),
    )
    const { importProof } = factsOf([
      ...sources.flatMap((other) => this.#imports.proofOf(other) ?? []),
      ...this.#borrowed(image).filter((kind) => kind !== 'built'),
    ])
    const facts = { importProof, hasNeverResponded: !evidence.wasReached(image.registry) }
    // If the import opens nothing, the registry has authorized the pull.
    if (!importProof || !imageAccess(settings(), image, facts).isOpen) return
    const records = sources.map((other) => evidence.importOf(other))
    const [first] = records
    const restsOnOriginal = first !== undefined && records.every((record) => originalOf(image, record))
    if (restsOnOriginal) evidence.setImport(image, first)
    else evidence.addImported(image, importProof)
  }

  /** Whether this node or a live peer has the image's tag as an import. */
  #isImportedTag(image: HeldImage): boolean {
    const own = this.#holding(manifestKey(image))
    if (own.some((name) => name.tag === image.reference && this.#imports.proofOf(name))) return true
    return factsOf(this.#ofPeers(image)).importProof !== undefined && !this.#statements.excludesTag(image)
  }

  #leasedTags(image: BlobName): readonly string[] {
    const lease = this.#used.peek(manifestKey(image))
    return this.#valid(lease).length > 0 ? (lease?.tags ?? []) : []
  }

  #kindsOf(image: LocalImage): GrantKind[] {
    const verdict = this.#options.evidence.verdict(byDigest(image, image.digest))
    return kindsOf({ importProof: this.#imports.proofOf(image), wasServed: isServed(verdict) })
  }

  #own(image: BlobName): GrantKind[] {
    return this.#holding(manifestKey(image)).flatMap((name) => this.#kindsOf(name))
  }

  #ofPeers(image: BlobName): readonly GrantKind[] {
    return this.#options.catalog.peerGrants(image)
  }

  #borrowed(image: BlobName): readonly GrantKind[] {
    return [...this.#ofPeers(image), ...this.#valid(this.#used.peek(manifestKey(image)))]
  }

  #valid(lease: Lease | undefined): readonly GrantKind[] {
    return lease !== undefined && this.#options.clock.monotonicMs() < lease.untilMs ? lease.kinds : []
  }
}

function factsOf(kinds: readonly GrantKind[]): GrantFacts {
  const importProof = importProofs.find((proof) => kinds.includes(proof))
  return { importProof, wasServed: kinds.includes('served') }
}

function kindsOf({ importProof, wasServed }: GrantFacts): GrantKind[] {
  return [...(importProof ? [importProof] : []), ...(wasServed ? (['served'] as const) : [])]
}
