import type { BlobName } from '../../base/core/lookup.ts'
import { MultiMap } from '../../base/core/multi-map.ts'
import type { LocalImage } from './imported-images.ts'
import { manifestKey } from './verdict.ts'

/** An image's own manifest, and those of its platforms. */
export const manifestsOf = ({ registry, repository, digest: root, platforms }: LocalImage): BlobName[] =>
  [root, ...platforms].map((digest) => ({ registry, repository, digest }))

export const manifestKeysOf = (image: LocalImage): string[] => manifestsOf(image).map(manifestKey)

/** The store's names, indexed by the manifests that they contain. */
export class HeldNames {
  /** By `imageKey`. */
  readonly #names = new Map<string, LocalImage>()
  /** By `manifestKey`. */
  readonly #byManifest = new MultiMap<string, LocalImage>()
  readonly #changed: string[] = []

  get(key: string): LocalImage | undefined {
    return this.#names.get(key)
  }

  /** In the order of their arrival. */
  all(): LocalImage[] {
    return [...this.#names.values()]
  }

  containing(manifest: string): readonly LocalImage[] {
    return this.#byManifest.of(manifest)
  }

  /** @param image undefined removes the name */
  set(key: string, image: LocalImage | undefined): void {
    const known = this.#names.get(key)
    if (known === image) return
    if (known !== undefined) this.#index('remove', known)
    if (image === undefined) return void this.#names.delete(key)
    this.#names.set(key, image)
    this.#index('add', image)
  }

  #index(change: 'add' | 'remove', image: LocalImage): void {
    for (const manifest of manifestKeysOf(image)) {
      this.#byManifest[change](manifest, image)
      this.#changed.push(manifest)
    }
  }

  /** The manifests whose names have changed since the last call. */
  takeChanged(): string[] {
    return this.#changed.splice(0)
  }
}
