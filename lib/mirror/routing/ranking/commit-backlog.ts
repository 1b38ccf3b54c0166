import type { Digest } from '../../../base/core/digest.ts'
import { sourcePolicy } from './policy.ts'

/**
 * How much of a pull's time containerd spends on storing layers that have arrived. It flushes each layer before the commit, so this
 * shows a slow disk at once, whereas the page cache hides it from other writers until it is full.
 */
export class CommitBacklog {
  readonly #layers = new Set<Digest>()
  /** The time with an unstored layer, minus the time without one. */
  #balanceMs = 0
  #sampledMs: number | undefined

  /** All data of a layer is available to a request of containerd. */
  delivered(digest: Digest): void {
    this.#layers.add(digest)
  }

  /** Takes a sample. True if containerd needs clearly more than half of the disk's time, so that the data cannot be written twice. */
  isDiskBound(isStored: (digest: Digest) => boolean, nowMs: number): boolean {
    for (const digest of this.#layers) if (isStored(digest)) this.#layers.delete(digest)
    this.#balanceMs += (this.#layers.size > 0 ? 1 : -1) * (nowMs - (this.#sampledMs ?? nowMs))
    this.#sampledMs = nowMs
    return this.#balanceMs > sourcePolicy.measuredMs
  }
}
