import { evictOldest } from '../../../base/core/bounded.ts'
import { Changes } from '../../../base/core/changes.ts'
import type { StoreChange, StoreImage } from '../../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { treeBounds } from '../../../base/core/image-tree.ts'
import type { StoredBlob } from '../../../base/core/image-writer.ts'
import {
  type ImageUse,
  type KeptCopy,
  type KeptImage,
  type KeptUser,
  keptName,
  latestUsers,
  manifestOf,
  tagNameOf,
  type UseReport,
} from '../../../base/core/kept-image.ts'
import type { BlobName } from '../../../base/core/lookup.ts'
import { MultiMap } from '../../../base/core/multi-map.ts'
import { imageKey, StoreView } from '../../../base/core/store-view.ts'
import { localImages } from '../../../mirror/access/imported-images.ts'
import { changedBlobs } from './inputs.ts'
import type { BlobOwners } from './space.ts'

/** The kubelet detects new images every five minutes, and its `imageMinimumGCAge` of two minutes starts only then. */
export const minCollectedAgeMs = 420_000
/** A container can be created, and even deleted, before the store reports its image. */
const maxUnresolved = 256
/** The pods of one image name the repositories of their other containers too. */
const maxRepositories = 256

/** The names of one build in one repository, apart from those of kept copies. */
export interface LocalBuild extends Omit<KeptImage, 'path'> {}

interface StoredCopy {
  readonly namespace: string
  readonly copy: KeptCopy
  readonly parts: readonly Digest[]
}

/** Tracks a node's kept copies, its other images, and their use by containers. */
export class LocalImages {
  readonly #view = new StoreView()
  /** The main name of each copy, by `keptName`. */
  readonly #copies = new Map<string, StoredCopy>()
  /** By target. */
  readonly #uses = new Map<Digest, Pick<ImageUse, 'sinceMs' | 'lastUsedMs'>>()
  /** By target, and then by `registry/repository`. */
  readonly #users = new Map<Digest, Map<string, Pick<KeptImage, 'users'>>>()
  /** An image layout records no times, so the first sighting of each target stands in. */
  readonly #sightedMs = new Map<Digest, number>()
  #report: UseReport = { current: [], started: [], collected: undefined, isPartial: true }
  /** These two are caches, which `apply` drops. */
  #keptBytes: number | undefined
  #own: ReadonlySet<Digest> | undefined
  /** Its value at the last `takeChanged`. */
  #takenOwn: ReadonlySet<Digest> = new Set()
  readonly #byBlob = new MultiMap<Digest, StoredCopy>()
  /** The blobs whose state, names or use have changed. */
  readonly #changes = new Changes()
  #unresolved: readonly ImageUse[] = []
  #firstUsed = new Set<Digest>()

  /** Reports a build as soon as a container uses it, because it may be gone by the next plan. */
  onFirstUse: ((build: LocalBuild) => void) | undefined

  /** Returns the names of the copies that have left the store. */
  apply(change: StoreChange): string[] {
    const changed = changedBlobs(this.#view, change)
    this.#changes.add(changed)
    this.#view.apply(change)
    this.#own = this.#keptBytes = undefined
    // A copy's parts are known only while its manifest is stored.
    for (const digest of changed ?? [])
      for (const { copy, namespace } of this.#byBlob.of(digest))
        if (manifestOf(copy) === digest) this.#index({ namespace, name: keptName(copy), kept: copy })
    if (change.type === 'image-put') this.#index(change.image)
    // Any namespace could run the import, so only those that still have a container remain users.
    if (change.type === 'image-put' && change.image.isImportEnded && this.#users.delete(change.image.target))
      this.#resolve(this.#report.current)
    if (change.type === 'image-put' && !change.image.kept) this.#resolve(this.#unresolved)
    if (change.type === 'image-deleted' && this.#forget(change.name)) return [change.name]
    if (change.type !== 'snapshot') return []
    const before = this.copyNames()
    for (const name of before) this.#forget(name)
    for (const image of change.images) this.#index(image)
    return before.filter((name) => !this.#copies.has(name))
  }

  #index({ namespace, name, kept }: Pick<StoreImage, 'namespace' | 'name' | 'kept'>): void {
    if (kept === undefined || keptName(kept) !== name) return
    const stored = { namespace, copy: kept, parts: this.partsOf(kept) }
    this.#unlink(name)
    this.#copies.set(name, stored)
    for (const part of stored.parts) this.#byBlob.add(part, stored)
  }

  #unlink(name: string): void {
    const stored = this.#copies.get(name)
    if (stored !== undefined) for (const part of stored.parts) this.#byBlob.remove(part, stored)
  }

  #forget(name: string): boolean {
    this.#unlink(name)
    return this.#copies.delete(name)
  }

  /** The digests of the builds whose names, blobs or use have changed since the last call. Undefined stands for all. */
  takeChanged(): Digest[] | undefined {
    this.#resolve(this.#unresolved)
    const own = this.#ownBlobs()
    if (own !== this.#takenOwn) this.#changes.add(own.symmetricDifference(this.#takenOwn))
    this.#takenOwn = own
    const blobs = this.#changes.take() as ReadonlySet<Digest> | undefined
    if (!blobs?.size) return blobs && []
    const targets = new Set(this.#names().map(({ target }) => target))
    return [
      ...blobs,
      ...blobs.values().flatMap((blob) => this.copiesWith(blob).map(({ digest }) => digest)),
      ...targets.values().filter((target) => !this.#view.reach([target]).isDisjointFrom(blobs)),
    ]
  }

  get hasFirstUsed(): boolean {
    return this.#firstUsed.size > 0
  }

  /** The builds that have got their first container since the last call. */
  takeFirstUsed(): ReadonlySet<Digest> {
    const used = this.#firstUsed
    this.#firstUsed = new Set()
    return used
  }

  used(report: UseReport): void {
    this.#report = report
    this.#resolve([...this.#unresolved, ...report.started, ...report.current])
  }

  /** Call when the last report may be outdated. */
  useUnknown(): void {
    this.#report = { ...this.#report, isPartial: true }
  }

  get isUseKnown(): boolean {
    return this.#report.isPartial !== true
  }

  /** The builds whose containers or pods are running. */
  running(): Set<Digest> {
    return new Set(this.#report.current.filter(({ isEnded }) => !isEnded).flatMap(this.#resolver()))
  }

  /** The recent users of a build on this node, and all that still have a container here. */
  usersOf({ registry, repository, digest }: BlobName): readonly KeptUser[] {
    return this.#users.get(digest)?.get(`${registry}/${repository}`)?.users ?? []
  }

  /** Whether an image other than a kept copy has the blob. */
  isOwn(digest: Digest): boolean {
    return this.#ownBlobs().has(digest)
  }

  #ownBlobs(): ReadonlySet<Digest> {
    this.#own ??= new Set(this.#tree(this.#names().map(({ target }) => target)).keys())
    return this.#own
  }

  /** The copies that need a blob. */
  copiesWith(digest: Digest): readonly KeptCopy[] {
    return this.#byBlob.of(digest).map(({ copy }) => copy)
  }

  /** The size of the copies' distinct blobs. */
  keptBytes(): number {
    this.#keptBytes ??= this.#byBlob
      .keys()
      .reduce((sum, digest) => sum + (this.blob(digest)?.sizeBytes ?? 0), 0)
    return this.#keptBytes
  }

  /** The blobs of the image that a name refers to. */
  blobsUnder(namespace: string, name: string): Digest[] {
    const target = this.#view.images.get(imageKey(namespace, name))?.target
    return target === undefined ? [] : [...this.#tree([target]).keys()]
  }

  #resolve(uses: readonly ImageUse[]): void {
    if (uses.length === 0) return
    const targetsOf = this.#resolver()
    const unresolved: ImageUse[] = []
    const latestMs = uses.reduce((latest, use) => Math.max(latest, use.lastUsedMs), 0)
    const first = new Set<Digest>()
    const present = new Set(this.#report.current.flatMap(({ user }) => user?.id ?? []))
    for (const use of uses) {
      const targets = targetsOf(use)
      if (targets.length === 0 && latestMs - use.sinceMs < minCollectedAgeMs) unresolved.push(use)
      this.#changes.add(targets)
      for (const target of targets) {
        this.#addUser(target, use, present)
        if (!this.#uses.has(target)) for (const all of [first, this.#firstUsed]) all.add(target)
        const { sinceMs, lastUsedMs } = this.#uses.get(target) ?? use
        this.#uses.set(target, {
          sinceMs: Math.min(sinceMs, use.sinceMs),
          lastUsedMs: Math.max(lastUsedMs, use.lastUsedMs),
        })
      }
    }
    this.#unresolved = unresolved.slice(-maxUnresolved)
    const names = this.#names().filter(({ target }) => first.has(target))
    for (const [digest, images] of Map.groupBy(names, ({ target }) => target))
      for (const build of this.#buildsOf(digest, images, latestMs)) this.onFirstUse?.(build)
  }

  #addUser(
    target: Digest,
    { user, lastUsedMs, userMs = lastUsedMs }: ImageUse,
    present: ReadonlySet<string>,
  ): void {
    if (user === undefined) return
    const byName = this.#users.get(target) ?? new Map<string, Pick<KeptImage, 'users'>>()
    const added = { id: user.id, lastUsedMs: Math.floor(userMs) }
    for (const name of user.repositories) {
      const { users = [] } = byName.get(name) ?? {}
      byName.delete(name)
      byName.set(name, latestUsers([added, ...users], present))
      evictOldest(byName, maxRepositories)
    }
    this.#users.set(target, byName)
  }

  /** CRI identifies an image by its configuration, which several manifests can share. */
  #resolver(): (use: ImageUse) => Digest[] {
    const configsOf = (digest: Digest, depth: number): Digest[] => {
      const children = this.#view.blobs.get(digest)?.children ?? []
      const manifests = depth < treeBounds.maxDepth ? this.manifestsIn(digest) : []
      return manifests.length > 0
        ? manifests.flatMap((one) => configsOf(one, depth + 1))
        : children.slice(0, 1)
    }
    const pairs = [...new Set(this.#names().map(({ target }) => target))].flatMap((target) =>
      [target, ...configsOf(target, 0)].map((id) => ({ id, target })),
    )
    const byId = Map.groupBy(pairs, ({ id }) => id)
    return ({ namespace, image }) => {
      const named = this.#view.images.get(imageKey(namespace, image))
      const sharing = isDigest(image) ? (byId.get(image) ?? []) : []
      return [...sharing, ...(named ? [named] : [])].map(({ target }) => target)
    }
  }

  #names(): StoreImage[] {
    return [...this.#view.images.values().filter(({ kept }) => kept === undefined)]
  }

  /** The stored manifests that an index lists. */
  manifestsIn(digest: Digest): Digest[] {
    const { blobs } = this.#view
    return blobs.get(digest)?.children?.filter((child) => blobs.get(child)?.children) ?? []
  }

  blob(digest: Digest) {
    return this.#view.blobs.get(digest)
  }

  copy(name: string): KeptCopy | undefined {
    return this.#copies.get(name)?.copy
  }

  copyNames(): string[] {
    return [...this.#copies.keys()]
  }

  copies(): KeptCopy[] {
    return [...this.#copies.values().map(({ copy }) => copy)]
  }

  /** Each copy's `keptName`, record and stored blobs. */
  contents() {
    return this.#copies.entries().map(([name, { copy, parts }]) => {
      const blobs = parts.map((digest) => this.blob(digest)).filter((blob) => blob !== undefined)
      return { name, copy, blobs }
    })
  }

  /** The tags that name a copy in the store, sorted, and those that an image layout has for its own images. */
  tagsOf(copy: KeptCopy): { tags: string[]; taken: string[] } {
    const namespace = this.#copies.get(keptName(copy))?.namespace ?? ''
    const found = { tags: [] as string[], taken: [] as string[] }
    for (const tag of copy.tags.map((one) => one.tag).sort()) {
      const stored = this.#view.images.get(imageKey(namespace, tagNameOf(copy, tag)))
      if (stored?.kept?.digest === copy.digest) found.tags.push(tag)
      else if (stored !== undefined && stored.kept === undefined) found.taken.push(tag)
    }
    return found
  }

  /** The blobs that an image needs, as far as its stored manifest shows them. */
  partsOf(image: KeptImage): Digest[] {
    return [...new Set([image.digest, ...image.path, ...(this.blob(manifestOf(image))?.children ?? [])])]
  }

  /** The stored blobs of an image, and whether those are all. A masked blob counts only for the copies that have it. */
  contentOf(image: KeptImage): { blobs: StoredBlob[]; isComplete: boolean } {
    const [parts, isKept] = [this.partsOf(image), this.#copies.has(keptName(image))]
    const blobs = parts
      .flatMap((digest) => this.blob(digest) ?? [])
      .filter(({ isMasked }) => isKept || !isMasked)
    return {
      blobs,
      isComplete: this.blob(manifestOf(image))?.children !== undefined && blobs.length === parts.length,
    }
  }

  /** Lists the builds that containers have used as of `takeChanged`, or all. It is lazy, so that the caller can yield during a long list. */
  *builds(
    selection: 'used' | 'all',
    wallMs: number,
    isSelected = (_: Digest) => true,
  ): Generator<LocalBuild> {
    const byTarget = Map.groupBy(this.#names(), ({ target }) => target)
    for (const known of [this.#uses, this.#users, this.#sightedMs])
      for (const target of known.keys()) if (!byTarget.has(target)) known.delete(target)
    for (const [digest, images] of byTarget) {
      if ((!this.#uses.has(digest) && selection === 'used') || !isSelected(digest)) continue
      const sightedMs = this.#sightedMs.getOrInsert(digest, wallMs)
      yield* this.#buildsOf(digest, images, sightedMs)
    }
  }

  /** One build for each repository among the names of a target. */
  *#buildsOf(digest: Digest, images: readonly StoreImage[], sightedMs: number): Generator<LocalBuild> {
    const use = this.#uses.get(digest)
    const names = localImages({ type: 'snapshot', images, blobs: [...this.#tree([digest]).values()] })
    for (const all of Map.groupBy(names, (one) => `${one.registry}/${one.repository}`).values()) {
      // A tag that has outlasted an import came from the registry. The import's remains then neither prevent a copy nor name it.
      const lasting = all.filter(({ stored }) => !stored.isImportEnded)
      const group = lasting.some(({ reference }) => !isDigest(reference)) ? lasting : all
      const [first] = group
      if (first === undefined || group.some(({ provenance }) => provenance === 'staged')) continue
      yield {
        registry: first.registry,
        repository: first.repository,
        digest,
        tags: group.flatMap(({ reference: tag, stored }) =>
          isDigest(tag) ? [] : { tag, atMs: Math.floor(stored.updatedMs ?? sightedMs) },
        ),
        sinceMs: Math.floor(use?.sinceMs ?? first.stored.updatedMs ?? sightedMs),
        ...latestUsers(this.usersOf({ ...first, digest })),
        lastUsedMs: Math.floor(use?.lastUsedMs ?? 0),
        isImport: group.some(({ provenance, stored }) => provenance !== 'pulled' || stored.isImportEnded),
      }
    }
  }

  #tree(targets: Iterable<Digest>) {
    const blobs = [...this.#view.reach(targets)].flatMap((digest) => this.blob(digest) ?? [])
    return new Map(blobs.filter(({ isMasked }) => !isMasked).map((blob) => [blob.digest, blob]))
  }

  owners(wallMs: number): BlobOwners {
    const { current, collected } = this.#report
    const held = new Set<string>([...current.flatMap(this.#resolver()), ...(collected?.pinned ?? [])])
    const names = this.#names()
    const blobsOf = (some: readonly StoreImage[]) => this.#tree(some.map(({ target }) => target))
    const isFixed = ({ namespace, target }: StoreImage) =>
      namespace !== collected?.namespace || held.has(target)
    const fixed = new Set(blobsOf(names.filter(isFixed)).keys())
    const unused = names.filter(({ target }) => !fixed.has(target))
    const young = blobsOf(unused.filter(({ updatedMs = 0 }) => wallMs - updatedMs < minCollectedAgeMs))
    const collectable = new Map<Digest, number>()
    for (const [digest, { sizeBytes }] of blobsOf(unused))
      if (!fixed.has(digest)) collectable.set(digest, young.has(digest) ? 0 : sizeBytes)
    return {
      fixed,
      collectable,
      hasKubelet: collected !== undefined,
      isStored: (digest) => this.#view.blobs.has(digest),
    }
  }
}
