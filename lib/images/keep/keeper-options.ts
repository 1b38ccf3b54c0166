import type { DiskUsage } from '../../base/core/disk-space.ts'
import type { StoredBlob } from '../../base/core/image-writer.ts'
import type { KeptCopy, KeptImage, LossCause } from '../../base/core/kept-image.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import type { AnnouncerOptions } from './announcer.ts'
import type { KeepRequest } from './messages.ts'
import type { KeepCluster, KeepNode } from './plan/cluster.ts'
import type { KeepFacts } from './plan/image-plan.ts'
import type { LocalImages } from './plan/local-images.ts'
import type { MaskFacts } from './plan/masks.ts'
import type { KeepResponse } from './plan/placement.ts'
import type { KeepPolicy, RegistryState } from './plan/policy.ts'
import type { ReleaseOptions } from './releases.ts'
import type { WantedImagesOptions } from './wanted-images.ts'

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

export interface KeepReconcilerOptions extends KeeperOptions, WantedImagesOptions, AnnouncerOptions {
  /** Undefined while the store is unavailable, or the catalog cannot carry marks. */
  readonly cluster: () => KeepCluster | undefined
  /** Runs only for a copy that may have to go. */
  readonly checkRegistry: (image: KeptImage) => Promise<RegistryState>
  readonly send: (node: KeepNode, request: Omit<KeepRequest, 'isPulling'>) => Promise<KeepResponse>
  /** See `KeptStore.sweep`. */
  readonly sweep: () => Promise<void>
}

/** The parts of the reconciler that its keeper uses. */
export interface Planner extends ReleaseOptions, Pick<KeepFacts, 'registryOf'> {
  /** Requests a plan in the next step: of one image, or else of all that have changed. */
  onChange(name?: string): void
  /** The tags that a new copy may have now. */
  tagsOf(image: KeptImage): readonly string[]
}
