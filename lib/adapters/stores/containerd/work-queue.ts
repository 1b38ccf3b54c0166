import type { Digest } from '../../../base/core/digest.ts'
import { imageKey } from '../../../base/core/store-view.ts'

export type Work =
  | { readonly type: 'all'; readonly isRoutine: boolean; readonly done: () => void }
  | { readonly type: 'images'; readonly images: readonly { namespace: string; name: string }[] }
  | {
      readonly type: 'digests'
      readonly digests: readonly { readonly digest: Digest; readonly attempt: number }[]
    }

/** Beyond these queue sizes, one full listing is cheaper than individual lookups. */
export const queueBounds = { maxImages: 256, maxDigests: 4096, batch: 64 } as const

/**
 * A deduplicated queue of images and blobs to reload. Their state is read from containerd at processing time, so
 * reordered and duplicate events are harmless.
 */
export class WorkQueue {
  readonly #images = new Map<string, { namespace: string; name: string }>()
  readonly #digests = new Map<Digest, number>()
  #all: PromiseWithResolvers<void> | undefined
  #routine: PromiseWithResolvers<void> | undefined
  #wake: () => void = () => {}

  markImage(namespace: string, name: string): void {
    if (this.#all !== undefined) return
    this.#images.set(imageKey(namespace, name), { namespace, name })
    if (this.#images.size > queueBounds.maxImages) void this.markAll()
    this.#wake()
  }

  /** @param attempt the number of earlier inconclusive lookups */
  markDigest(digest: Digest, attempt = 0): void {
    if (this.#all !== undefined && attempt === 0) return
    this.#digests.set(digest, attempt)
    if (this.#digests.size > queueBounds.maxDigests) void this.markAll()
    this.#wake()
  }

  /** Replaces all queued work with a full listing. Resolves when that completes or the queue closes. */
  markAll(): Promise<void> {
    this.#all ??= Promise.withResolvers()
    this.#images.clear()
    this.#digests.clear()
    this.#wake()
    return this.#all.promise
  }

  /** Like `markAll`, but this listing skips the kept copies, so it replaces no queued work. */
  markRoutine(): Promise<void> {
    this.#routine ??= Promise.withResolvers()
    this.#wake()
    return this.#routine.promise
  }

  /** Returns the next batch, or undefined if the queue is empty. */
  take(): Work | undefined {
    const all = this.#all
    if (all !== undefined) {
      this.#all = undefined
      return { type: 'all', isRoutine: false, done: () => all.resolve() }
    }
    if (this.#images.size > 0) {
      const batch = [...this.#images].slice(0, queueBounds.batch)
      for (const [key] of batch) this.#images.delete(key)
      return { type: 'images', images: batch.map(([, image]) => image) }
    }
    if (this.#digests.size > 0) {
      const batch = [...this.#digests].slice(0, queueBounds.batch)
      for (const [digest] of batch) this.#digests.delete(digest)
      return { type: 'digests', digests: batch.map(([digest, attempt]) => ({ digest, attempt })) }
    }
    const routine = this.#routine
    this.#routine = undefined
    return routine && { type: 'all', isRoutine: true, done: () => routine.resolve() }
  }

  /** Waits until there may be work, or `signal` is aborted. */
  wait(signal: AbortSignal): Promise<void> {
    const idle = (this.#all ?? this.#routine) === undefined && this.#images.size + this.#digests.size === 0
    if (!idle || signal.aborted) return Promise.resolve()
    return new Promise((resolve) => {
      const wake = (): void => {
        signal.removeEventListener('abort', wake)
        this.#wake = () => {}
        resolve()
      }
      signal.addEventListener('abort', wake, { once: true })
      this.#wake = wake
    })
  }

  /** Resolves the promises of pending listings. */
  close(): void {
    this.#all?.resolve()
    this.#routine?.resolve()
    this.#all = this.#routine = undefined
  }
}
