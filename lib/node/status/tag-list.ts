import { setImmediate as turn } from 'node:timers/promises'
import { type CatalogService, type CatalogTag, nameOfImage } from '../../base/core/cluster.ts'
import type { Clock } from '../../base/core/ports.ts'
import { shareRunning } from '../../base/system/shared-reads.ts'
import { visitInSlices } from '../../base/system/slices.ts'

/** Reading the clock costs more than processing one tag. */
const tagsPerLook = 256
/** The maximum fraction of time spent on rebuilding the list. */
const maxShare = 0.05

interface BuiltList {
  readonly tags: readonly CatalogTag[]
  /** Lower-case names, computed on the first search. */
  names?: readonly string[]
  /** The monotonic time at which the list expires. */
  readonly untilMs: number
}

/**
 * The sorted tags of a catalog. A short list is rebuilt for each query. A long one is served from the cache while it is
 * rebuilt.
 */
export class TagList {
  readonly #catalog: CatalogService
  readonly #clock: Clock
  #made: BuiltList | undefined
  readonly #rebuild = shareRunning(() => this.#make())

  constructor(catalog: CatalogService, clock: Clock) {
    this.#catalog = catalog
    this.#clock = clock
  }

  /** Returns the tags whose name or digest contains the word, ignoring case. */
  async find(word = ''): Promise<readonly CatalogTag[]> {
    const made = await this.#current()
    if (word === '') return made.tags
    const wanted = word.toLowerCase()
    made.names ??= made.tags.map((tag) => nameOfImage(tag).toLowerCase())
    const { names } = made
    return made.tags.filter(({ digest }, index) => names[index]?.includes(wanted) || digest.includes(wanted))
  }

  #current(): Promise<BuiltList> {
    if (this.#made !== undefined && this.#clock.monotonicMs() < this.#made.untilMs) {
      return Promise.resolve(this.#made)
    }
    const making = this.#rebuild()
    return this.#made === undefined ? making : Promise.race([making, this.#former(this.#made)])
  }

  /** Resolves with the previous list after one turn of the event loop, in case rebuilding takes longer. */
  async #former(made: BuiltList): Promise<BuiltList> {
    await turn()
    return made
  }

  async #make(): Promise<BuiltList> {
    const tags: CatalogTag[] = []
    const busyMs = await visitInSlices(
      this.#catalog.eachTag(),
      this.#clock,
      (tag) => tags.push(tag),
      tagsPerLook,
    )
    this.#made = { tags, untilMs: this.#clock.monotonicMs() + busyMs / maxShare }
    return this.#made
  }
}
