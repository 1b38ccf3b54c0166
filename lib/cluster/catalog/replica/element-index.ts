import type { TagPair } from './elements.ts'
import { KeyTable } from './key-table.ts'
import { Postings, postingColumns } from './postings.ts'

/** Maps each digest or tag key of a registry to the origins that hold it. */
export class ElementIndex {
  readonly table: KeyTable
  readonly postings: Postings

  /** `extraWords` columns follow those of the postings. */
  constructor(seed: number, extraWords = 0) {
    this.table = new KeyTable(postingColumns + extraWords, seed)
    this.postings = new Postings(this.table)
  }

  get sizeBytes(): number {
    return this.table.sizeBytes + this.postings.sizeBytes
  }

  /** Removes an origin from an element's holders, and frees the element if no holder remains. */
  drop(id: number, origin: number): void {
    this.postings.remove(id, origin)
    this.freeUnreferenced(id)
  }

  /** Frees an element if it has no holder. */
  freeUnreferenced(id: number): void {
    if (this.postings.count(id) > 0) return
    this.beforeRelease(id)
    this.table.release(id)
  }

  protected beforeRelease(_id: number): void {}
}

/** The column that links pairs with the same repository and tag. It stores the next id plus one, or 0 at the end. */
const nextColumn = postingColumns

/** The tag-digest pairs of one registry, additionally indexed by repository and tag. */
export class TagIndex extends ElementIndex {
  readonly #pairs: (TagPair | undefined)[] = []
  /** The first pair id of each linked list, by repository and tag. */
  readonly #names = new Map<string, Map<string, number>>()

  constructor(seed: number) {
    super(seed, 1)
  }

  /** Returns the id of a pair, adding the pair if needed. `key` must be `tagKey(pair)`. */
  internPair(pair: TagPair, key: Uint8Array): number {
    const id = this.table.intern(key)
    if (this.#pairs[id] !== undefined) return id
    this.#pairs[id] = pair
    let tags = this.#names.get(pair.repository)
    if (tags === undefined) {
      tags = new Map()
      this.#names.set(pair.repository, tags)
    }
    const first = tags.get(pair.tag)
    this.table.set(id, nextColumn, first === undefined ? 0 : first + 1)
    tags.set(pair.tag, id)
    return id
  }

  pair(id: number): TagPair {
    const pair = this.#pairs[id]
    if (pair === undefined) throw new RangeError(`there is no tag pair ${id}`)
    return pair
  }

  /** Returns the id of a pair, without the cost of hashing it. */
  find({ repository, tag, digest }: TagPair): number | undefined {
    let id = this.#names.get(repository)?.get(tag) ?? -1
    while (id >= 0 && this.pair(id).digest !== digest) id = this.table.get(id, nextColumn) - 1
    return id < 0 ? undefined : id
  }

  filter(isSelected: (pair: TagPair, id: number) => boolean): TagPair[] {
    return this.#pairs.filter((pair, id): pair is TagPair => pair !== undefined && isSelected(pair, id))
  }

  /** Yields one pair id for each digest announced for a tag. */
  *named(repository: string, tag: string): Generator<number> {
    let next = (this.#names.get(repository)?.get(tag) ?? -1) + 1
    while (next > 0) {
      yield next - 1
      next = this.table.get(next - 1, nextColumn)
    }
  }

  repositories(): Iterable<string> {
    return this.#names.keys()
  }

  tagsOf(repository: string): Iterable<string> {
    return this.#names.get(repository)?.keys() ?? []
  }

  protected override beforeRelease(id: number): void {
    const { repository, tag } = this.pair(id)
    const tags = this.#names.get(repository)!
    const next = this.table.get(id, nextColumn)
    if (tags.get(tag) === id) {
      if (next > 0) tags.set(tag, next - 1)
      else tags.delete(tag)
      if (tags.size === 0) this.#names.delete(repository)
    } else {
      let before = tags.get(tag)!
      while (this.table.get(before, nextColumn) !== id + 1) before = this.table.get(before, nextColumn) - 1
      this.table.set(before, nextColumn, next)
    }
    this.#pairs[id] = undefined
  }
}
