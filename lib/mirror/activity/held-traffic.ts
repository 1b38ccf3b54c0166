import type { StoreChange } from '../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import { addedBy, StoreView } from '../../base/core/store-view.ts'
import type { TrafficKind } from './traffic.ts'

const maxDigests = 4096

/** The content to which some bytes belong. */
export interface TrafficSubject {
  readonly registry: string | undefined
  /** A tag or a digest. */
  readonly target: string | undefined
  readonly sizeBytes: number | undefined
}

/**
 * Counts the downloads from a failing registry only once their image is stored. A pull that lacks one layer downloads the others again
 * at each retry, which saves nothing.
 */
export class HeldTraffic {
  readonly #store = new StoreView()
  readonly #held = createLru<Digest, { kind: TrafficKind; bytes: number; maxBytes: number }>(maxDigests)
  readonly #isDown: (registry: string) => boolean
  readonly #count: (kind: TrafficKind, bytes: number) => void
  /** The content of the stored images. A request's report can arrive after its image. */
  #pulled: ReadonlySet<Digest> | undefined

  constructor(isDown: (registry: string) => boolean, count: (kind: TrafficKind, bytes: number) => void) {
    this.#isDown = isDown
    this.#count = count
  }

  add(kind: TrafficKind, bytes: number, { registry, target = '', sizeBytes }: TrafficSubject): void {
    if (kind === 'uploaded' || registry === undefined || !isDigest(target))
      return void this.#count(kind, bytes)
    const held = this.#held.get(target)
    if (kind === 'registry') {
      if (held !== undefined) held.maxBytes = Math.max(0, (sizeBytes ?? bytes) - bytes)
      this.#count(kind, bytes)
    } else if ((held !== undefined || this.#isDown(registry)) && !this.#isPulled(target)) {
      const sum = (held?.bytes ?? 0) + bytes
      this.#held.set(target, { kind, bytes: sum, maxBytes: Math.max(held?.maxBytes ?? 0, sizeBytes ?? sum) })
    } else this.#count(kind, bytes)
  }

  stored(change: StoreChange): void {
    this.#store.apply(change)
    this.#pulled = undefined
    if (addedBy(change).images.length === 0) return
    for (const [digest, { kind, bytes, maxBytes }] of [...this.#held]) {
      if (!this.#isPulled(digest)) continue
      this.#held.delete(digest)
      this.#count(kind, Math.min(bytes, maxBytes))
    }
  }

  #isPulled(digest: Digest): boolean {
    const images = this.#store.images.values()
    this.#pulled ??= this.#store.reach(images.filter(({ kept }) => !kept).map(({ target }) => target))
    return this.#pulled.has(digest)
  }
}
