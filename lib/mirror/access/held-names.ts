import type { BlobName } from '../../base/core/lookup.ts'
import { MultiMap } from '../../base/core/multi-map.ts'
import type { LocalImage } from './imported-images.ts'
import { manifestKey } from './verdict.ts'

/** An image's own manifest or index, and the manifests of its stored platforms. */
export const manifestsOf = ({ registry, repository, digest: root, platforms }: LocalImage): BlobName[] =>
  [root, ...platforms].map((digest) => ({ registry, repository, digest }))

export const manifestKeysOf = (image: LocalImage): string[] => manifestsOf(image).map(manifestKey)

/**
 * The image names in this node's store, with a reverse index from a *content key* to the names that have it. Several names can have the
 * same content, as a tag and its name by digest do, and a fact about that content lasts until the last of them is gone.
 * The owner defines the content keys: the grants use an image's manifests, and the tag notes use its tag with its digest.
 */
export class HeldNames {
  /** By `imageKey`. */
  readonly #names = new Map<string, LocalImage>()
  readonly #byContent = new MultiMap<string, LocalImage>()
  readonly #changed: string[] = []
  readonly #contentKeysOf

  /** @param contentKeysOf must return the same keys each time, because they also remove an image from the index */
  constructor(contentKeysOf: (image: LocalImage) => readonly string[]) {
    this.#contentKeysOf = contentKeysOf
  }

  get size(): number {
    return this.#names.size
  }

  /** @param key the name's `imageKey` */
  get(key: string): LocalImage | undefined {
    return this.#names.get(key)
  }

  /** All names, in the order in which they were first added. */
  all(): LocalImage[] {
    return [...this.#names.values()]
  }

  /** The names that have a content key. */
  containing(contentKey: string): readonly LocalImage[] {
    return this.#byContent.of(contentKey)
  }

  /**
   * Adds a name, or replaces its image.
   * @param key the name's `imageKey`
   * @param image undefined removes the name
   */
  set(key: string, image: LocalImage | undefined): void {
    const known = this.#names.get(key)
    if (known === image) return
    if (known !== undefined) this.#index('remove', known)
    if (image === undefined) {
      this.#names.delete(key)
      return
    }
    this.#names.set(key, image)
    this.#index('add', image)
  }

  /** Removes all names, and returns them by their `imageKey`. */
  clear(): ReadonlyMap<string, LocalImage> {
    const removed = new Map(this.#names)
    for (const key of removed.keys()) this.set(key, undefined)
    return removed
  }

  /** The content keys that have gained or lost a name since the last call, possibly repeated. The owner must update its facts about them. */
  takeChanged(): string[] {
    return this.#changed.splice(0)
  }

  #index(change: 'add' | 'remove', image: LocalImage): void {
    for (const contentKey of this.#contentKeysOf(image)) {
      this.#byContent[change](contentKey, image)
      this.#changed.push(contentKey)
    }
  }
}
