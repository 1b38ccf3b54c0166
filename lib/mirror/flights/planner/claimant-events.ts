import type { Digest } from '../../../base/core/digest.ts'
import type { BlobName } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { QueuedDownload } from './download-queue.ts'
import type { FlightKey } from './flight-key.ts'
import type { FlightMessage, Progress, Role } from './messages.ts'
import type { RoleEnd } from './roles.ts'

export interface Want extends FlightKey {
  /** An ID that the verdict repeats. */
  readonly request: number
  readonly repository: string
  /** The download in the local store; undefined where there is none, so that this node can only follow. */
  readonly seen: Progress | undefined
  readonly slots: number
  readonly lost: readonly PeerId[]
  readonly holders: readonly PeerId[]
  /** Present if the request holds one of containerd's download slots and can still be requeued. */
  readonly download?: QueuedDownload | undefined
  /** The image's leader may never download the blob, because a peer has it or because it belongs to another image. */
  readonly needsOwnLeader?: boolean
  /** Containerd has not requested the blob yet, so this node can only follow. */
  readonly isAhead?: boolean | undefined
  /** This node leads without a claim. */
  readonly isTrial?: true
  /** The blob is small enough to be read from the image's leader without a claim. */
  readonly isSmall?: boolean
}

/** The outcome of a request. `upstream`: download from the registry without followers. */
export type ClaimVerdict = Role | 'upstream' | 'requeue'

export type ClaimantEvent =
  | ({ readonly type: 'want' } & Want)
  | { readonly type: 'message'; readonly from: PeerId; readonly message: FlightMessage }
  /** The state of the local download: undefined if it is missing, and `wrong` after a digest mismatch. */
  | { readonly type: 'seen'; readonly key: FlightKey; readonly progress: Progress | undefined }
  /** A request gives up its download slot, if containerd can afford that. */
  | {
      readonly type: 'requeue'
      readonly request: number
      readonly key: FlightKey
      readonly download: QueuedDownload
      /** A spool receives the blob, so the role needs no slot. */
      readonly keepsRole?: boolean
    }
  /** The spool that a follower was filling is gone. */
  | { readonly type: 'abandon'; readonly key: FlightKey }
  /** The catalog now lists the blob on this node. */
  | { readonly type: 'held'; readonly key: FlightKey }
  /** The parent's data did not match the digest. */
  | { readonly type: 'wrong'; readonly key: FlightKey }
  /** Other nodes should stop waiting for this node's download. */
  | { readonly type: 'withdraw'; readonly key: FlightKey }
  /** A request to this parent has ended. */
  | { readonly type: 'transfer-ended'; readonly key: FlightKey; readonly parent: PeerId }
  /** The members have changed, and possibly the stewards with them. */
  | { readonly type: 'members' }
  | { readonly type: 'wake' }

export type ClaimantEffect =
  | { readonly type: 'send'; readonly to: PeerId; readonly message: FlightMessage }
  | {
      readonly type: 'verdict'
      readonly request: number
      readonly key: FlightKey
      readonly verdict: ClaimVerdict
      readonly parent: PeerId | undefined
    }
  /** Requests a `seen` event for the local download. */
  | { readonly type: 'look'; readonly key: FlightKey }
  | { readonly type: 'ended'; readonly key: FlightKey; readonly role: Role; readonly why: RoleEnd }

/** The node's model of its sources, which evaluates rates and remembers the penalties (see lib/mirror/routing/ranking). */
export interface SourceModel {
  /** The peers to which the registry is preferred. */
  skipped(): readonly PeerId[]
  /** Whether the peer is skipped, or is avoided because a request has timed out. */
  isUnreliable(peerId: PeerId): boolean
  /** Whether the peer has any penalty. */
  isAvoided(peerId: PeerId): boolean
  /** Whether the peer is known to be in another zone. */
  isFar(peerId: PeerId): boolean
  isHealthyAndNear(peerId: PeerId): boolean
  /** A parent has stopped responding. */
  unresponsive(peerId: PeerId): void
  /** Records the length of a download that this node leads. */
  grew(digest: Digest, offset: number, sizeBytes: number | undefined): void
  /** The registry has sent at least `min` on average, and this blob's pull gets at most `max` lately. Undefined if it has just begun. */
  downloadRate(digest: Digest): { readonly min: number; readonly max: number } | undefined
  /** The rate at which this node receives data while it waits for some. Undefined without enough evidence. */
  feedRate(blob: BlobName): number | undefined
  /** Records the response time of a steward or parent. */
  responded(peerId: PeerId, tookMs: number): void
  /** The configured timeout, or more while peers respond slowly. */
  patienceMs(configuredMs: number): number
  /** Includes the delay that overload adds. */
  roundTripMs(peerId: PeerId): number
}

/** The node state that a claimant reads. */
export interface ClaimantView {
  /** The blob's current steward, followed by its stand-in. */
  stewardsOf(key: FlightKey): readonly PeerId[]
  /** Whether the local store has the complete blob. */
  isHeld(key: FlightKey): boolean
  /** Whether a peer is waiting for this node's containerd to request the blob. */
  isExpected(key: FlightKey): boolean
  readonly sources: SourceModel
}
