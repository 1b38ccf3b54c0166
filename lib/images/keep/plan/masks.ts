// The only rule for "may a pull on this node reuse this blob of a kept copy?". A blob for which it may not is masked.

import { hash } from 'node:crypto'
import type { Digest } from '../../../base/core/digest.ts'
import type { KeptImage } from '../../../base/core/kept-image.ts'
import type { LocalImages } from './local-images.ts'

export interface MaskFacts {
  /** Whether a copy must be kept from this node's pulls. */
  readonly isPrivate: (image: KeptImage) => boolean
  /** Whether an authorized pull on this node is reading the masked copy. */
  readonly isPulled?: (image: KeptImage) => boolean
}

export type MaskRule = (image: KeptImage, blobs: readonly { readonly digest: Digest }[]) => Digest[]

/**
 * Returns the rule for the node's present images. A private copy shares a blob only while a pull, its image or a public copy exposes
 * that blob anyway.
 */
export function maskRule(local: LocalImages, { isPrivate, isPulled }: MaskFacts): MaskRule {
  const publicBlobs = new Map<Digest, boolean>()
  function isInPublicCopy(digest: Digest): boolean {
    return publicBlobs.getOrInsertComputed(
      digest,
      () => !local.copiesWith(digest).every((copy) => isPrivate(copy)),
    )
  }
  const isExposed = (image: KeptImage, digest: Digest) => {
    const stored = local.blob(digest)
    return (
      stored !== undefined &&
      !stored.isMasked &&
      (local.isOwn(digest) || isPulled?.(image) || isInPublicCopy(digest))
    )
  }
  return (image, blobs) =>
    isPrivate(image) ? blobs.flatMap(({ digest }) => (isExposed(image, digest) ? [] : digest)) : []
}

/** Whether pulls can reuse a blob although none of the node's own images has it. */
export function isForeign(local: LocalImages, digest: Digest): boolean {
  return !local.blob(digest)?.isMasked && !local.isOwn(digest)
}

/** See `KeptCopy.masks`. */
export function masksOf(masked: readonly Digest[]): string | undefined {
  return masked.length === 0 ? undefined : hash('sha256', masked.toSorted().join()).slice(0, 16)
}
