import type { TypeOf } from './api/shape.ts'
import type * as api from './api/spread.ts'
import type { Digest } from './digest.ts'
import { StarlingError } from './errors.ts'
import type { PeerId } from './peer-id.ts'
import type { Reference } from './reference.ts'

export const maxPinMs = 30 * 86_400_000

/** One image in an order. */
export interface SpreadItem {
  /** `registry/repository:tag`, or `registry/repository@sha256:…` where no tag was named. */
  readonly name: string
  /** If absent, the receiving node resolves the tag through its containerd. */
  readonly digest?: Digest
  /** The digest is confirmed, so the node may point the name at it. */
  readonly named: boolean
}

/** The images that a node should pull. An order expires quickly, so the coordinator keeps resending it. */
export interface SpreadOrder {
  readonly id: string
  /** The coordinating node. The order is rejected from any other sender. */
  readonly by: PeerId
  /** The expiry, as a Unix time. */
  readonly untilMs: number
  /** How long the images are protected from kubelet garbage collection. */
  readonly pinMs: number
  /** Maximum disk usage after the pull. */
  readonly maxDiskPercent: number
  /** Limits the download rate from peers during the order. Default: the configured limit. */
  readonly bytesPerSecond?: number
  /** Whether private images are included. */
  readonly private: boolean
  /** The node should also fetch the layers that containerd skips, so that it can serve the images. */
  readonly complete?: boolean
  /** The node cancels the pull of any image that is no longer listed. */
  readonly items: readonly SpreadItem[]
}

/** `fetched`: the content is stored, but the image is not yet tagged or pinned. */
export type SpreadItemState = SpreadImageView['state']

/** A node's progress with one image. */
export interface SpreadReport extends SpreadImageView {
  readonly digest?: Digest
}

/** A pull failed before any host had resolved the reference to a manifest. */
export class UnresolvedImageError extends StarlingError {}

/** Pulls and pins images in this node's store. */
export interface ImagePuller {
  /** False if `pull` downloads only from peers. */
  readonly usesRegistry: boolean
  /**
   * Pulls by tag or digest. A cancelled pull keeps its partial download for a day, and the next pull resumes it.
   * @returns the digest that the reference resolved to
   * @throws StarlingError STORE_UNAVAILABLE with the reason in one line; NOT_FOUND where trying again would not help
   */
  pull(reference: Reference, signal: AbortSignal): Promise<Digest>
  /** Pulls by digest from peers, without the registry's authorization. Absent if `pull` already does that. */
  readonly copy?: ImagePuller['pull']
  /** Downloads the layers that `pull` skipped, from peers or the registry. The reference has a digest and no tag. */
  readonly fetchLayers?: (reference: Reference, signal: AbortSignal) => Promise<void>
  /**
   * Call before a pull. The returned function deletes the partial downloads of that pull, and the image if the pull has added it and no
   * container uses it. It has its own timeouts.
   */
  readonly prepareUndo?: (reference: Reference) => Promise<(digest: Digest | undefined) => Promise<void>>
  /** Points the tag, if any, at a stored image and pins that image. @throws StarlingError STORE_UNAVAILABLE */
  keep(reference: Reference, digest: Digest, untilMs: number): Promise<void>
  /**
   * Removes the expired pins of `keep` and puts the others into `state`. A suspended pin keeps its expiry but protects nothing.
   * @returns the next expiry time, or undefined if no pin is left
   * @throws StarlingError STORE_UNAVAILABLE
   */
  syncPins(nowMs: number, state: 'active' | 'suspended'): Promise<number | undefined>
  close(): Promise<void>
}

/** The request of `starling spread`, `drain-check --copy` or `keep`. */
export interface SpreadRequest {
  /** References; a tag that is not given is `latest`. */
  readonly images: readonly string[]
  /** For `name:tag@digest`, points the tag at the digest instead of ignoring it. Used to replicate the cluster's own tags. */
  readonly assignTags?: boolean | undefined
  /** Names or PeerIds of nodes, and zones; absent: all. */
  readonly nodes?: readonly string[] | undefined
  readonly zones?: readonly string[] | undefined
  /** Names or peer IDs of nodes to exclude. */
  readonly except?: readonly string[] | undefined
  /** The spread ends once this many nodes hold the images. Default: all nodes. */
  readonly copies?: number | undefined
  /** Maximum number of nodes that pull concurrently. */
  readonly atOnce?: number | undefined
  readonly bytesPerSecond?: number | undefined
  readonly pinMs?: number | undefined
  readonly maxDiskPercent?: number | undefined
  readonly private?: boolean | undefined
  /** Directory of the cluster's CA, if the coordinating node does not hold the CA keys. */
  readonly authority?: string | undefined
}

/** A node's progress with one image, as the API shows it. */
export interface SpreadImageView extends TypeOf<typeof api.spreadImage> {}

/** The orders that a node recently coordinated, and those that it is executing. */
export interface SpreadsView extends TypeOf<typeof api.spreads> {}

/** The progress of an order, as shown by `starling spread` and the dashboard. */
export interface SpreadView extends TypeOf<typeof api.spread> {}
