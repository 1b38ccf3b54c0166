import type { ListedDownload } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { sourcePolicy } from './policy.ts'

/** A pull begins with its index, manifest and configuration, each of which containerd stores before it requests the next. */
export const serialBlobs = 3

/**
 * The start of a pull whose tag the registry has resolved. Its metadata is too small to show a rate, and costs one round trip
 * after the other, which take a second each if a peer's link is congested. So the peers are compared with the time that the
 * registry has needed for the tag. The fallback costs a few kilobytes, and does not affect the layers.
 */
export class PullStart {
  readonly #beganMs: number
  /** When containerd first returned from the registry. */
  #resolvedMs: number | undefined
  readonly #requested = new Set<Digest>()
  /** A part of the metadata has fallen back, so the rest does not wait for peers. */
  hasFallenBack = false

  constructor(nowMs: number) {
    this.#beganMs = nowMs
  }

  requested(digest: Digest, nowMs: number): void {
    this.#resolvedMs ??= nowMs
    if (this.#requested.size <= serialBlobs) this.#requested.add(digest)
  }

  /** Whether the pull is still waiting for its metadata, and the registry would have been faster by both a timeout and the margin. */
  isLate(patienceMs: number, nowMs: number): boolean {
    if (this.#resolvedMs === undefined || this.#requested.size > serialBlobs) return false
    // The tag needs a connection and a token first, so it takes about as many round trips as all the metadata.
    const registryMs = this.#resolvedMs - this.#beganMs
    return nowMs - this.#resolvedMs >= Math.max(registryMs + patienceMs, sourcePolicy.margin * registryMs)
  }
}

/**
 * Whether one of a pull's first blobs is metadata. If the image has no index, the last of them is a layer. Beside other downloads,
 * a fallback would also have to wait in containerd's queue, and the blob's followers with it.
 */
export function isMetadata(digest: Digest, [only, ...others]: readonly ListedDownload[]): boolean {
  return only?.digest === digest && only.sizeBytes <= sourcePolicy.burstBytes && others.length === 0
}
