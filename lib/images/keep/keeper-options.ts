import type { DiskUsage } from '../../base/core/disk-space.ts'
import type { StoredBlob } from '../../base/core/image-writer.ts'
import type { KeptCopy, KeptImage, LossCause } from '../../base/core/kept-image.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import type { LocalImages } from './plan/local-images.ts'
import type { MaskFacts } from './plan/masks.ts'
import type { KeepPolicy } from './plan/policy.ts'

/** The store, the disk and the settings on which a keeper and its reconciler work. */
export interface KeeperOptions extends MaskFacts {
  readonly local: LocalImages
  readonly policy: () => KeepPolicy
  readonly disk: () => Promise<DiskUsage | undefined>
  /** Reads the blobs from the manifests. Undefined if the live nodes lack one of them. */
  readonly blobsOf: (image: KeptImage) => Promise<readonly StoredBlob[] | undefined>
  /** Downloads the missing blobs, and then calls `tags`. Like `release`, it resolves once `local` shows the result. */
  readonly save: (copy: KeptCopy, tags: () => readonly string[], signal: AbortSignal) => Promise<void>
  readonly release: (copies: readonly KeptCopy[]) => Promise<void>
  readonly isDamaged: (image: KeptImage) => boolean
  /** Reports the release of a last copy. */
  readonly onLoss?: (copy: KeptCopy, cause: LossCause) => void
  readonly clock: Clock
  readonly log: Logger
}
