import { isDeepStrictEqual } from 'node:util'
import { affects, Changes } from '../../base/core/changes.ts'
import { type CatalogService, digestsOf, type TagName, type TagNote } from '../../base/core/cluster.ts'
import type { StoreChange, StoreImage } from '../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { type KeptTag, maxKeptTags } from '../../base/core/kept-image.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock, Service } from '../../base/core/ports.ts'
import { imageKey } from '../../base/core/store-view.ts'
import type { StateFile } from '../../base/system/state-file.ts'
import { HeldNames } from '../access/held-names.ts'
import { type LocalImage, localImages } from '../access/imported-images.ts'
import { manifestKey } from '../access/verdict.ts'
import { maxNotes, type OwnNote, type SavedNotes } from './notes-file.ts'
import { tagOf } from './pull-records.ts'
import { isDeliberate, isOfImport } from './rules/builds.ts'
import { inheritedNote, keptNote, nextSequence, preloadedNote, servedNote } from './rules/next-note.ts'
import { buildKey, nameOf, type TagPulls } from './tag-pulls.ts'

/** Combines the changes of the catalog that may start a dispute. */
const disputeDelayMs = 250

export interface TagNotesOptions {
  readonly catalog: Pick<CatalogService, 'findTag' | 'peerTagNotes' | 'setTagNotes' | 'onChanged'>
  readonly pulls: Pick<TagPulls, 'finish' | 'confirmation' | 'removed'>
  /** Whether `resolveTags` is `current` for any registry. */
  readonly isEnabled: () => boolean
  /** Whether it is `current` for a tag, and the image is not excluded. */
  readonly applies: (name: TagName) => boolean
  /** Called when a build arrives that the registry has resolved for containerd. */
  readonly onPulled: (name: TagName, digest: Digest) => void
  readonly file: Pick<StateFile<SavedNotes>, 'load' | 'save' | 'settled'>
  readonly clock: Clock
}

const statementOf = ({ kind, digest, sequence }: TagNote): TagNote => ({ kind, digest, sequence })

/**
 * Records where this node's tags came from, and announces that in the catalog. Containerd's store cannot tell: it does not order the
 * builds of different nodes, and a pull erases the signs of an import.
 *
 * Invariant: a note exists while the store has its build under its tag. A pull that fails therefore changes none.
 */
export class TagNotes implements Service {
  readonly #options: TagNotesOptions
  /** By `buildKey`. */
  readonly #notes = createLru<string, OwnNote>(maxNotes, (key) => this.#changed.add(key))
  /** The store's tags. */
  readonly #images = new HeldNames((image) => [buildKey(tagOf(image), image.digest)])
  /** The last notes on stored builds whose tags have moved on. */
  readonly #moved = createLru<Digest, readonly OwnNote[]>(maxNotes)
  #sinceMs: number | undefined
  #isListed = false
  /** The notes in the file, by `buildKey`. */
  readonly #saved = new Map<string, OwnNote>()
  readonly #announced = new Map<string, OwnNote>()
  /** The notes that are announced only during a dispute. */
  readonly #early = new Map<string, OwnNote>()
  /** The builds whose names or notes have changed since the last announcement. */
  readonly #changed = new Set<string>()
  #timer: NodeJS.Timeout | undefined
  #unsubscribe: (() => void) | undefined

  constructor(options: TagNotesOptions) {
    this.#options = options
  }

  async start(): Promise<void> {
    const { sinceMs, notes = [] } = (await this.#options.file.load()) ?? {}
    this.#sinceMs = sinceMs
    // Version 0.8.0 may have two notes on one build.
    for (const note of notes.toSorted((a, b) => a.sequence - b.sequence))
      for (const known of [this.#notes, this.#saved]) known.set(buildKey(note, note.digest), note)
    // A node with thousands of kept copies has as many early notes, so they are searched once for all changes.
    const changes = new Changes()
    this.#unsubscribe = this.#options.catalog.onChanged((_, repositories) => {
      if (this.#early.size + this.#changed.size === 0) return
      changes.add(repositories)
      this.#timer ??= setTimeout(() => {
        this.#timer = undefined
        const changed = changes.take()
        for (const [key, { repository }] of this.#early)
          if (affects(changed, [repository])) this.#changed.add(key)
        this.#publish()
      }, disputeDelayMs).unref()
    })
  }

  stop(): Promise<void> {
    this.#unsubscribe?.()
    clearTimeout(this.#timer)
    return this.#options.file.settled()
  }

  /** The notes of all live nodes on the builds that the cluster holds under a tag, and on `other`. */
  of(name: TagName, other?: Digest): TagNote[] {
    const digests = [...new Set([...this.#held(name), ...(other === undefined ? [] : [other])])]
    const own = digests.flatMap((digest) => this.#notes.peek(buildKey(name, digest)) ?? [])
    return [...own.flatMap(announcedAs), ...this.#options.catalog.peerTagNotes(name, digests)]
  }

  /** Whether this node has the build under the tag. That excludes kept copies, which no container can use. */
  isOwn(name: TagName, digest: Digest): boolean {
    return this.#images.containing(buildKey(name, digest)).some(({ stored }) => !stored.kept)
  }

  /** The tags that a build has lost on this node. A tag can move before the first container of its build is reported. */
  formerTags({ registry, repository, digest }: BlobName): KeptTag[] {
    return (this.#moved.peek(digest) ?? [])
      .filter((note) => note.registry === registry && note.repository === repository)
      .map(({ tag, sequence }) => ({ tag, atMs: 1000 * sequence }))
  }

  /** Records that the registry serves a build now, if this node has it. */
  served(name: TagName, digest: Digest, isPublic: boolean): void {
    const own = this.#notes.peek(buildKey(name, digest))
    if (own === undefined) return
    const notes = this.of(name, digest)
    const next = servedNote(digest, notes, nextSequence(notes, this.#options.clock.wallMs()))
    if (own.kind === next.kind && own.sequence === next.sequence && (own.isPublic || !isPublic)) return
    this.#set(name, own.key, { isPublic, ...next })
    this.#publish()
  }

  storeChanged(change: StoreChange): void {
    if (change.type === 'blob-deleted') this.#moved.delete(change.digest)
    if (change.type === 'blob-put' || change.type === 'blob-deleted') return
    const before = change.type === 'snapshot' ? this.#images.clear() : this.#images
    if (change.type === 'snapshot') for (const key of this.#notes.keys()) this.#changed.add(key)
    if (change.type === 'image-deleted') this.#deleted(imageKey(change.namespace, change.name))
    const images = [...localImages(change)]
    if (change.type === 'snapshot') this.#migrateImports(images)
    for (const image of images) {
      if (isDigest(image.reference)) continue
      if (!image.stored.kept) this.#stored(image, before.get(image.key))
      this.#images.set(image.key, image)
    }
    for (const key of this.#images.takeChanged()) this.#changed.add(key)
    this.#isListed ||= change.type === 'snapshot'
    if (!this.#isListed) return
    for (const key of [...this.#changed]) {
      const names = this.#images.containing(key)
      if (names.length === 0) this.#notes.delete(key)
      else if (names.every(({ stored }) => stored.kept)) for (const image of names) this.#kept(image)
    }
    this.#publish()
  }

  /** Call when containerd has written a name again without changing it. */
  rewritten(stored: StoreImage): void {
    const image = this.#images.get(imageKey(stored.namespace, stored.name))
    if (image === undefined || stored.kept) return
    this.#pulledAgain({ ...image, stored })
    this.#publish()
  }

  /** Call after a change of the settings. */
  update(): void {
    for (const key of this.#notes.keys()) this.#changed.add(key)
    this.#publish()
  }

  /** Announces and saves the notes that have changed. */
  #publish(): void {
    const { isEnabled, applies, file, clock } = this.#options
    if (!this.#isListed) return
    const sinceMs = isEnabled() ? (this.#sinceMs ?? clock.wallMs()) : undefined
    let mustSave = sinceMs !== this.#sinceMs
    this.#sinceMs = sinceMs
    for (const key of [...this.#changed]) {
      this.#changed.delete(key)
      const own = this.#notes.peek(key)
      const note = own && applies(own) ? own : undefined
      if (replace(this.#saved, key, note)) mustSave = true
      this.#announce(key, note)
    }
    if (mustSave)
      void file.save(() => ({
        sinceMs,
        notes: [...this.#saved.values()].sort((a, b) => (a.key < b.key ? -1 : 1)),
      }))
  }

  #announce(key: string, note: OwnNote | undefined): void {
    // Each node has its own times from before the installation, which would multiply the catalog's tags by the number of nodes.
    const isEarly = note?.kind === 'found' && note.sequence * 1000 <= (this.#sinceMs ?? 0)
    replace(this.#early, key, isEarly ? note : undefined)
    const isNeedless = isEarly && this.#held(note).every((digest) => digest === note.digest)
    const due = isNeedless ? undefined : note
    if (replace(this.#announced, key, due))
      this.#options.catalog.setTagNotes(due ? announcedAs(due) : [], key)
  }

  /** Releases up to 0.14.0 noted no importer. The import's name by digest still shows it if a pull has erased the tag's labels. */
  #migrateImports(images: readonly LocalImage[]): void {
    const own = new Set(images.filter(({ stored }) => stored.importer === 'starling').map(manifestKey))
    for (const note of [...this.#notes.values()])
      if (note.kind === 'imported' && note.isByStarling === undefined)
        this.#set(note, note.key, { ...note, isByStarling: own.has(manifestKey(note)) })
  }

  #deleted(key: string): void {
    const image = this.#images.get(key)
    if (image !== undefined && !image.stored.kept) this.#options.pulls.removed(tagOf(image), image.digest)
    this.#images.set(key, undefined)
  }

  /** @param previous the same name in the store's last report */
  #stored(image: LocalImage, previous: LocalImage | undefined): void {
    const { key, digest, provenance, stored } = image
    const name = tagOf(image)
    const own = this.#notes.peek(buildKey(name, digest))
    const isNew = own === undefined || (this.#isListed && previous?.digest !== digest)
    // A push adds a source label to a build's top layer, whereas a pull through the mirror does not.
    const isPushed = own?.kind === 'built' && provenance === 'pulled' && !image.hasUnsourcedTop

    if (previous !== undefined && previous.digest !== digest) this.#replaced(name, previous.digest)
    if (stored.isImportEnded) {
      if (own?.kind !== 'served') this.#set(name, key, { kind: 'found', digest, sequence: 0 })
    } else if (stored.importer === 'k3s') {
      // K3s adds its label only after the import.
      if (own === undefined || isDeliberate(own)) this.#set(name, key, preloadedNote(digest, own?.replaced))
    } else if (provenance === 'imported' || provenance === 'built') {
      // Starling may import a build that another tool has imported before.
      const wasForeign = previous ? previous.stored.importer !== 'starling' : own?.isByStarling === false
      const isTakenOver = stored.importer === 'starling' && wasForeign
      if (isNew || isTakenOver || previous?.provenance === 'pulled')
        this.#imported(image, provenance, previous)
    } else if (isPushed) this.#set(name, key, { kind: 'found', digest, sequence: own.sequence })
    else if (isNew) this.#pulled(image, own, previous)
    else this.#pulledAgain(image)
  }

  /** A build is as new as the last pull in which the registry has named it, so a rollback counts on a node that never left that build. */
  #pulledAgain(image: LocalImage): void {
    const { key, digest, stored } = image
    const name = tagOf(image)
    const own = this.#notes.peek(buildKey(name, digest))
    const pull = this.#options.pulls.confirmation(name, digest, stored.updatedMs ?? 0)
    if (own === undefined || isDeliberate(own) || pull === undefined) return
    const next = servedNote(digest, pull.notes, pull.sequence)
    if (next.sequence > own.sequence) this.#set(name, key, { isPublic: own.isPublic, ...next })
  }

  #replaced(name: TagName, digest: Digest): void {
    const note = this.#notes.peek(buildKey(name, digest))
    if (note === undefined) return
    const others = (this.#moved.peek(digest) ?? []).filter((one) => nameOf(one) !== nameOf(name))
    this.#moved.set(digest, [note, ...others].slice(0, maxKeptTags))
  }

  /** A copy's arrival is no pull, and it does not prolong the precedence of a name that has gone. */
  #kept(image: LocalImage): void {
    const { key, digest, stored } = image
    const { updatedMs = 0 } = stored
    const name = tagOf(image)
    const own = this.#notes.peek(buildKey(name, digest))
    if (own !== undefined && !isOfImport(own) && own.sequence >= Math.floor(updatedMs / 1000)) return
    const notes = this.of(name, digest)
    const isPublic = notes.some((note) => note.kind === 'public' && note.digest === digest)
    this.#set(name, key, { isPublic, ...keptNote(digest, notes, updatedMs) })
  }

  #imported(image: LocalImage, kind: 'imported' | 'built', previous: LocalImage | undefined): void {
    const { key, digest, stored } = image
    const name = tagOf(image)
    const atMs = this.#isListed ? this.#options.clock.wallMs() : (stored.updatedMs ?? 0)
    const earlier = previous && this.#notes.peek(buildKey(name, previous.digest))
    const replaced = earlier && (isDeliberate(earlier) ? earlier.replaced : statementOf(earlier))
    const isPreloaded = !this.#isListed && atMs < (this.#sinceMs ?? Number.POSITIVE_INFINITY)
    const sequence = nextSequence(this.#isListed ? this.of(name) : [], atMs)
    this.#options.pulls.finish(name, digest, previous?.digest)
    this.#set(
      name,
      key,
      isPreloaded
        ? preloadedNote(digest, undefined)
        : { kind, digest, sequence, replaced, isByStarling: stored.importer === 'starling' },
    )
  }

  /** @param own the note of another namespace's name for the build */
  #pulled(image: LocalImage, own: OwnNote | undefined, previous: LocalImage | undefined): void {
    const { pulls, onPulled, clock } = this.#options
    const { key, digest, stored } = image
    const name = tagOf(image)
    const pull = this.#isListed ? pulls.finish(name, digest, previous?.digest) : undefined
    if (own !== undefined && isDeliberate(own)) return
    if (!this.#isListed) {
      // The build has replaced any that this node had when Starling stopped.
      const earlier = [...this.#notes.values()].filter(
        (note) => note.tag === name.tag && nameOf(note) === nameOf(name),
      )
      const sequence = stored.updatedMs === undefined ? 0 : nextSequence(earlier, stored.updatedMs)
      this.#set(name, key, { kind: 'found', digest, sequence })
      return
    }
    const notes = this.of(name, digest)
    const isPublic = notes.some((note) => note.kind === 'public' && note.digest === digest)
    const isCopy = pull?.source === 'cluster' || this.#held(name).includes(digest)
    if (pull?.source === 'registry' && (pull.digest ?? digest) === digest) {
      this.#set(name, key, { isPublic, ...servedNote(digest, notes, pull.sequence) })
      if (!isPublic) onPulled(name, digest)
    } else if (isCopy)
      this.#set(name, key, { isPublic, ...inheritedNote(digest, [...notes, ...(pull?.notes ?? [])]) })
    else this.#set(name, key, { kind: 'found', digest, sequence: nextSequence(notes, clock.wallMs()) })
  }

  #set(name: TagName, storeKey: string, note: Omit<OwnNote, keyof TagName | 'key'>): void {
    const { registry, repository, tag } = name
    const key = note.kind === 'served' ? nameOf(name) : storeKey
    const build = buildKey(name, note.digest)
    this.#changed.add(build)
    this.#notes.set(build, { key, registry, repository, tag, ...note })
  }

  #held({ registry, repository, tag }: TagName): readonly Digest[] {
    return digestsOf(this.#options.catalog.findTag(registry, repository, tag))
  }
}

/** Sets or deletes a note, and returns whether that makes a difference. */
function replace(notes: Map<string, OwnNote>, key: string, note: OwnNote | undefined): boolean {
  const known = notes.get(key)
  if (note === undefined) notes.delete(key)
  else notes.set(key, note)
  return !isDeepStrictEqual(note, known)
}

/** Another tool's import and a local build keep their age, but have no precedence over the registry. */
function announcedAs(own: OwnNote): OwnNote[] {
  const note = isDeliberate(own) && !own.isByStarling ? ({ ...own, kind: 'copied' } as const) : own
  return note.isPublic ? [note, { ...note, kind: 'public', sequence: 0 }] : [note]
}
