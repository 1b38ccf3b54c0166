import type { LRUCache } from 'lru-cache'
import type { StoreBlob, StoreChange, StoreImage } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { ParsedManifest } from '../../../base/core/manifest.ts'
import type { Logger, Metrics } from '../../../base/core/ports.ts'
import type { OfferFilter } from '../../../base/core/reference.ts'
import type { StoreView } from '../../../base/core/store-view.ts'
import type { ContainerdClient } from './client.ts'
import type { MaskedBlobs } from './masked-blobs.ts'

export interface StoreTiming {
  /** Initial reconnect delay. It doubles up to `maxRetryMs`. */
  readonly firstRetryMs: number
  readonly maxRetryMs: number
  /** Deadline for ordinary unary calls. */
  readonly callTimeoutMs: number
  /** Interval of health checks, which detect a frozen containerd whose connections stay open. */
  readonly healthIntervalMs: number
  /**
   * Delay before a second full listing. Containerd does not confirm when a subscription becomes active, so early events
   * can be lost.
   */
  readonly settleDelayMs: number
  /**
   * Delay between an image deletion and a rescan if the content directory cannot be watched. Garbage collection emits
   * no events.
   */
  readonly collectDelayMs: number
  /**
   * New blobs are collected for this long. Each commit raises several events before its labels are set, and each
   * announcement costs every node CPU time. Meanwhile, peers find the blobs through their flights.
   */
  readonly newBlobDelayMs: number
  /** Changed names are collected for this long. CRI creates three for each pull, which then share one walk and announcement. */
  readonly newNameDelayMs: number
  /** Polling interval for image changes that containerd 1.7 makes without an event. */
  readonly namesIntervalMs: number
}

export const defaultTiming: StoreTiming = Object.freeze({
  firstRetryMs: 200,
  maxRetryMs: 5000,
  callTimeoutMs: 10_000,
  healthIntervalMs: 30_000,
  settleDelayMs: 2000,
  collectDelayMs: 3000,
  newBlobDelayMs: 1000,
  newNameDelayMs: 25,
  namesIntervalMs: 1000,
})

/** State shared by the components of one containerd connection. */
export interface SessionContext {
  readonly client: ContainerdClient
  readonly version: string
  readonly namespaces: readonly string[]
  /** The namespaces whose blobs are not worth a call until they get an image. */
  readonly unused: Set<string>
  /** The number of blobs in each namespace at its last listing. */
  readonly blobCounts: Map<string, number>
  /** The files that wait for `newBlobDelayMs`, each with the sequence number of its last event. */
  readonly newFiles: Map<Digest, number>
  /** The content directory, or undefined if it is unreadable. */
  readonly contentPath: string | undefined
  /** The state that has been reported to the listener. */
  readonly view: StoreView
  /** See `ContentStore.start`. */
  readonly onRewritten?: ((image: StoreImage) => void) | undefined
  readonly manifests: LRUCache<Digest, ParsedManifest | 'other'>
  readonly masks: MaskedBlobs
  /** Manifests that are referenced but not yet stored. When one arrives, it is parsed for its children. */
  readonly awaited: Set<Digest>
  /** If undefined, no repository is excluded. */
  readonly filter: OfferFilter | undefined
  readonly timing: StoreTiming
  readonly log: Logger
  readonly metrics: Metrics
}

/** Limits the set of awaited manifests. The periodic audit picks up any that did not fit. */
const maxAwaited = 50_000

export function awaitManifests(context: SessionContext, digests: readonly Digest[]): void {
  for (const digest of digests) {
    if (context.awaited.size < maxAwaited) context.awaited.add(digest)
  }
}

/** Reports a change to the listener and applies it to the view. */
export type EmitChange = (change: StoreChange) => Promise<void>

/** The digest under which containerd has a blob. */
export function fileDigestOf({ masks }: SessionContext, { digest, isMasked }: StoreBlob): Digest {
  return (isMasked && masks.storedAs(digest)) || digest
}
