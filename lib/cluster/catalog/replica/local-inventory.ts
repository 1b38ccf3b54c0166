import type { Expectation, LocalOrigin } from '../../../base/core/cluster.ts'
import type { StoreBlob, StoreChange, StoreImage } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { MultiMap } from '../../../base/core/multi-map.ts'
import {
  canonicalRegistry,
  type OfferFilter,
  parseStoredName,
  type Reference,
} from '../../../base/core/reference.ts'
import { sharedList } from '../../../base/core/shared-list.ts'
import { imageKey, sameBlob } from '../../../base/core/store-view.ts'
import { pairText, type TagPair } from './elements.ts'
import { isGrantTag, isReserved, reservedTagOf, reservedTags } from './listed-names.ts'
import { OwnGrants } from './own-grants.ts'
import { reach } from './reach.ts'
import { labelledRepositories, SourceLabels } from './source-labels.ts'

/** An image name that parses as a reference, with its target. */
interface NamedImage {
  readonly reference: Reference
  readonly target: Digest
  /** For a kept copy: its manifests, which alone may refer to masked blobs. */
  readonly kept: readonly Digest[] | undefined
  /**
   * The tag mapping that the image establishes. `name:tag@digest` has none, because a pull by digest never resolves the
   * tag.
   */
  readonly claim: TagPair | undefined
  /** The pair that lists a name by digest or `latest` (see listed-names.ts). */
  readonly listing: TagPair | undefined
}

/** Inventory elements, keyed by digest or by `pairText`. */
export type ElementsByText = Map<string, Digest | TagPair>

/**
 * Tracks the local store and decides what this node offers for each registry: stored blobs that an image of the
 * registry references, blobs whose source label names the registry, and tags that pass the filter.
 * A source label never adds a registry to `namedRegistries`, because labels omit the port. A tag with different targets
 * in two namespaces is offered twice, and therefore counts as disputed.
 */
export class LocalInventory {
  readonly grants = new OwnGrants()
  /** A node reads its own marks from its replica, so it needs them even if it never has a peer. */
  readonly marks = new OwnGrants()
  readonly tagNotes = new OwnGrants()
  readonly #filter: OfferFilter
  readonly #isWithheld: (digest: Digest) => boolean
  readonly #blobs = new Map<Digest, StoreBlob>()
  /** Images by namespace and name. Names that are not references, such as CRI's `sha256:…`, are omitted. */
  readonly #images = new Map<string, NamedImage>()
  readonly #byTarget = new MultiMap<Digest, NamedImage>()
  readonly #byRegistry = new MultiMap<string, NamedImage>()
  /** Maps a digest to the stored manifests that reference it. */
  readonly #parents = new MultiMap<Digest, Digest>()
  readonly #labels = new SourceLabels()
  /** Cache: digest → registries in which it is offered. */
  readonly #offeredIn = new Map<Digest, readonly string[]>()
  #touched: ElementsByText = new Map()
  #heard = false

  /** `isWithheld` is true for damaged blobs, which are not offered. */
  constructor(filter: OfferFilter, isWithheld: (digest: Digest) => boolean = () => false) {
    this.#filter = filter
    this.#isWithheld = isWithheld
  }

  /** Whether the store has reported its content. Until then, an empty inventory must not be announced. */
  get heard(): boolean {
    return this.#heard
  }

  /** Records that a local client requested a blob from this registry, before the blob is stored. */
  expect(registry: string, digest: Digest, wanted: Expectation = {}): void {
    this.#labels.expect(registry, digest, wanted)
  }

  /** The registries that appear in local image names. */
  namedRegistries(): ReadonlySet<string> {
    return new Set(this.#byRegistry.keys())
  }

  hasRepository(registry: string, repository: string): boolean {
    return this.#byRegistry.of(registry).some(({ reference }) => reference.repository === repository)
  }

  /** Counts a registry's distinct images. Several names for one target count once. */
  imageCount(registry: string): number {
    return new Set(this.#byRegistry.of(registry).map(({ target }) => target)).size
  }

  /** Looks up a stored blob, regardless of its registry. */
  blob(digest: Digest): StoreBlob | undefined {
    return this.#blobs.get(digest)
  }

  /**
   * Returns the repositories from which this node pulled, or is pulling, a digest. Image names are only a fallback for
   * labels and requests, because an index may reference content of another repository.
   */
  repositoriesOf(registry: string, digest: Digest): readonly string[] {
    const { labelled, requestedFrom, heldIn } = this.originOf(registry, digest)
    if (labelled.length > 0) return labelled
    const requested = requestedFrom.filter((name) => name.registry === registry)
    return (requested.length > 0 ? requested : heldIn).map(({ repository }) => repository)
  }

  /** Containerd labels a layer only with the repository that downloaded it, so the manifests show which images contain it. */
  originOf(registry: string, digest: Digest): LocalOrigin {
    const blob = this.#blobs.get(digest)
    const requestedFrom = this.#labels.requestedFrom(digest)
    if (blob === undefined) return { labelled: [], heldIn: [], roles: [], requestedFrom }
    const manifests = blob.children
      ? [blob]
      : this.#parents.of(digest).flatMap((parent) => this.#blobs.get(parent) ?? [])
    const heldIn = manifests.flatMap((manifest) => {
      const sources = labelledRepositories(registry, manifest)
      return this.#imagesWith(registry, manifest.digest)
        .filter((image) => this.#mayHold(image, blob))
        .map(({ reference: { repository }, target }) => {
          return {
            registry,
            repository,
            digest: target,
            isSource: sources.length === 0 || sources.includes(repository),
          }
        })
    })
    const roles = manifests.map((one) => (one === blob || one.children?.[0] === digest ? 'other' : 'layer'))
    return { labelled: labelledRepositories(registry, blob), heldIn, roles, requestedFrom }
  }

  /** Any manifest can list a digest, and containerd skips a layer whose snapshot exists, so a pull proves no right to a masked blob. */
  #mayHold({ kept = [] }: NamedImage, { digest, isMasked }: StoreBlob): boolean {
    if (!isMasked || kept.includes(digest)) return true
    return kept.slice(-1).some((manifest) => this.#parents.has(digest, manifest))
  }

  #imagesWith(registry: string, digest: Digest): NamedImage[] {
    const names = [...this.targetsWith(digest)].flatMap((target) => this.#byTarget.of(target))
    return names.filter(({ reference }) => reference.registry === registry)
  }

  hasDigest(registry: string, digest: Digest): boolean {
    let registries = this.#offeredIn.get(digest)
    if (registries === undefined && this.#blobs.has(digest)) {
      registries = this.#findOffers(this.#blobs.get(digest)!)
      this.#offeredIn.set(digest, registries)
    }
    return registries?.includes(registry) === true
  }

  /** Whether this node offers a digest or tag to peers. */
  offers(registry: string, element: Digest | TagPair): boolean {
    if (typeof element === 'string') return this.hasDigest(registry, element)
    if (!isReserved(element.tag)) return this.#hasTag(registry, element)
    if (this.marks.offers(registry, element) || this.tagNotes.offers(registry, element)) return true
    if (isGrantTag(element.tag))
      return this.grants.offers(registry, element) && this.#isShown(registry, element)
    return this.#isListed(registry, element)
  }

  /** A grant must not reveal the name of an excluded image. */
  #isShown(registry: string, { repository, digest }: TagPair): boolean {
    const isShown = ({ reference }: NamedImage) =>
      reference.repository === repository && !this.#filter.excludes(registry, repository, reference.tag)
    return this.hasDigest(registry, digest) && this.#imagesWith(registry, digest).some(isShown)
  }

  #isListed(registry: string, { repository, tag, digest }: TagPair): boolean {
    const namesOf = (target: Digest) =>
      this.#byTarget
        .of(target)
        .filter(({ reference }) => reference.registry === registry && reference.repository === repository)
    const isNamed = namesOf(digest).some(
      ({ reference, listing }) =>
        listing?.tag === tag && !this.#filter.excludes(registry, repository, reference.tag),
    )
    if (!isNamed || !this.hasDigest(registry, digest)) return false
    if (tag === reservedTags.latest) return !this.#filter.offers(registry, repository, 'latest')
    // CRI and imports add a name by digest to every tagged image, so that name is listed only if the image has no tag.
    return ![...this.targetsWith(digest)].flatMap(namesOf).some(({ claim }) => claim !== undefined)
  }

  #hasTag(registry: string, { repository, tag, digest: target }: TagPair): boolean {
    if (!this.#blobs.has(target) || this.#isWithheld(target)) return false
    if (!this.#filter.offers(registry, repository, tag)) return false
    return this.#byTarget
      .of(target)
      .some(
        ({ reference, claim }) =>
          reference.registry === registry && claim?.repository === repository && claim.tag === tag,
      )
  }

  /** Call this when `isWithheld` has changed for a blob. Returns the elements whose offer may have changed. */
  reconsider(digest: Digest): ElementsByText {
    this.#touch(digest)
    return this.#takeTouched()
  }

  /** Every element that may be offered. */
  all(): ElementsByText {
    for (const digest of this.#blobs.keys()) this.#touch(digest)
    for (const pair of [...this.marks.all(), ...this.tagNotes.all()]) this.#touched.set(pairText(pair), pair)
    return this.#takeTouched()
  }

  /** Applies a change of the store. Returns the elements whose offer may have changed, in any registry. */
  apply(change: StoreChange): ElementsByText {
    this.#heard = true
    switch (change.type) {
      case 'snapshot':
        this.#replaceAll(change.images, change.blobs)
        break
      case 'image-put':
        for (const blob of change.blobs) this.#setBlob(blob.digest, blob)
        this.#setImage(change.image, change.image.target)
        break
      case 'image-deleted':
        this.#setImage(change, undefined)
        break
      case 'blob-put':
        this.#setBlob(change.blob.digest, change.blob)
        break
      case 'blob-deleted':
        this.#setBlob(change.digest, undefined)
    }
    const relabelled = this.#labels.setNamed(this.namedRegistries())
    for (const { digest, sources } of relabelled.size === 0 ? [] : this.#blobs.values())
      if (sources.some((source) => relabelled.has(canonicalRegistry(source)))) this.#touchDigest(digest)
    return this.#takeTouched()
  }

  #takeTouched(): ElementsByText {
    const touched = this.#touched
    this.#touched = new Map()
    return touched
  }

  #replaceAll(images: readonly StoreImage[], blobs: readonly StoreBlob[]): void {
    const goneBlobs = new Set(this.#blobs.keys())
    for (const blob of blobs) {
      goneBlobs.delete(blob.digest)
      this.#setBlob(blob.digest, blob)
    }
    const goneImages = new Set(this.#images.keys())
    for (const image of images) {
      goneImages.delete(imageKey(image.namespace, image.name))
      this.#setImage(image, image.target)
    }
    for (const key of goneImages) this.#name(key, undefined)
    for (const digest of goneBlobs) this.#setBlob(digest, undefined)
  }

  #setBlob(digest: Digest, blob: StoreBlob | undefined): void {
    const known = this.#blobs.get(digest)
    if (blob?.repositories !== undefined) this.#labels.stored(digest)
    if (known === blob || (known !== undefined && blob !== undefined && sameBlob(known, blob))) return
    this.#touch(digest)
    for (const child of known?.children ?? []) this.#parents.remove(child, digest)
    if (blob === undefined) this.#blobs.delete(digest)
    else this.#blobs.set(digest, blob)
    for (const child of blob?.children ?? []) this.#parents.add(child, digest)
    this.#touch(digest)
  }

  #setImage({ namespace, name, kept }: Omit<StoreImage, 'target'>, target: Digest | undefined): void {
    const key = imageKey(namespace, name)
    if (this.#images.get(key)?.target === target) return
    this.#name(
      key,
      target === undefined ? undefined : namedImage(name, target, kept && [kept.digest, ...kept.path]),
    )
  }

  #name(key: string, image: NamedImage | undefined): void {
    const known = this.#images.get(key)
    if (known !== undefined) {
      this.#touch(known.target)
      this.#byTarget.remove(known.target, known)
      this.#byRegistry.remove(known.reference.registry, known)
      this.#images.delete(key)
    }
    if (image === undefined) return
    this.#images.set(key, image)
    this.#byTarget.add(image.target, image)
    this.#byRegistry.add(image.reference.registry, image)
    this.#touch(image.target)
  }

  /** Marks a digest, its descendants and their names as changed. */
  #touch(digest: Digest): void {
    for (const each of reach(digest, (one) => this.#blobs.get(one)?.children ?? [])) {
      for (const { claim, listing } of this.#byTarget.of(each)) {
        if (claim !== undefined) this.#touched.set(pairText(claim), claim)
        if (listing !== undefined) this.#touched.set(pairText(listing), listing)
      }
      this.#touchDigest(each)
    }
  }

  #touchDigest(digest: Digest): void {
    this.#touched.set(digest, digest)
    for (const pair of this.grants.of(digest)) this.#touched.set(pairText(pair), pair)
    this.#offeredIn.delete(digest)
  }

  /** The registries in which a blob is offered. None if only excluded images reference it, regardless of its labels. */
  #findOffers(blob: StoreBlob): readonly string[] {
    if (this.#isWithheld(blob.digest)) return []
    const isOffered = new Map<string, boolean>()
    const undecided = new Set(this.#byRegistry.keys())
    for (const target of reach(blob.digest, (one) => this.#parents.of(one))) {
      for (const image of this.#byTarget.of(target)) {
        const { registry } = image.reference
        if (!undecided.has(registry) || !this.#mayHold(image, blob)) continue
        isOffered.set(registry, this.#isShared(target, registry))
        if (isOffered.get(registry)) undecided.delete(registry)
      }
      // A base layer may belong to thousands of images.
      if (undecided.size === 0) break
    }
    for (const registry of this.#labels.registriesOf(blob))
      if (!isOffered.has(registry)) isOffered.set(registry, true)
    return sharedList([...isOffered].flatMap(([registry, offered]) => (offered ? [registry] : [])))
  }

  #isShared(target: Digest, registry: string): boolean {
    const names = this.#byTarget.of(target).filter(({ reference }) => reference.registry === registry)
    const excluded = names.filter(({ reference: { repository, tag } }) =>
      this.#filter.excludes(registry, repository, tag),
    )
    // A name without a tag cannot override an exclusion of the image's other names.
    const isShared = names.some((name) => name.reference.tag !== undefined && !excluded.includes(name))
    return isShared || excluded.length === 0
  }

  /** Returns a digest and its ancestors, which include the target of every image that references it. */
  targetsWith(digest: Digest): ReadonlySet<Digest> {
    return new Set(reach(digest, (one) => this.#parents.of(one)))
  }
}

function namedImage(name: string, target: Digest, kept: NamedImage['kept']): NamedImage | undefined {
  const reference = parseStoredName(name)
  if (reference === undefined) return undefined
  const { repository, tag, digest } = reference
  const pair = (as: string | undefined) =>
    as === undefined ? undefined : { repository, tag: as, digest: target }
  const claim = digest !== undefined || isReserved(tag ?? '') ? undefined : pair(tag)
  // A name without a host, such as the `import-DATE@sha256:…` of ctr, is not from any registry.
  return {
    reference,
    target,
    kept,
    claim,
    listing: name.includes('/') ? pair(reservedTagOf(reference)) : undefined,
  }
}
