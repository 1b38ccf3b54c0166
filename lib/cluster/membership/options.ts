import type { KeyObject } from 'node:crypto'
import type { MembershipService, PeerConnector } from '../../base/core/cluster.ts'
import type { AttestationRegistry, DatagramTransport, PeerRpc } from '../../base/core/messaging.ts'
import type { Endpoint, MemberRecord } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics, Rng } from '../../base/core/ports.ts'
import type { MembershipSettings } from './machine/settings.ts'

/** The fields of this node's member record, apart from those that `OwnRecord` derives. */
export type OwnFacts = Omit<MemberRecord, 'sequence' | 'features' | 'registriesCount' | 'registriesHash'>

/** The record fields that can change at run time. */
export type ChangeableFacts = Partial<
  Pick<OwnFacts, 'p2p' | 'zone' | 'registryPort' | 'certificateKeyHash' | 'privateHash'>
>

export interface MembershipOptions {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly metrics: Metrics
  readonly datagrams: DatagramTransport
  readonly rpc: PeerRpc
  readonly connector: PeerConnector
  readonly attestations: AttestationRegistry
  /** Whether a server or the revocation list reports this node as revoked. */
  readonly isSelfRevoked: () => boolean
  /** The Ed25519 identity key that signs this node's record. */
  readonly privateKey: KeyObject
  readonly own: OwnFacts
  readonly registries: readonly string[]
  /** Resolves the bootstrap addresses. Called again for each bootstrap round. */
  readonly bootstrap: () => Promise<readonly Endpoint[]>
  /**
   * Returns a member's addresses in order of preference. By default, address families that this node has come first.
   */
  readonly endpointsOf?: (record: MemberRecord) => readonly Endpoint[]
  /** Path of the membership snapshot in the data directory. */
  readonly snapshotPath: string
  readonly settings?: MembershipSettings
  /** Called when peers hold a record of this identity from another process: a previous run or a clone. */
  readonly onDuplicateIdentity?: (other: MemberRecord) => void
}

/** Extends `MembershipService` with the controls that the composition root needs. */
export interface RunningMembership extends MembershipService {
  /** Whether any other member is live. */
  hasLivePeers(): boolean
  /** The running nodes that are not admitted, because their version is too old. */
  outdated(): readonly MemberRecord[]
  isOutdated(peerId: PeerId): boolean
  /** Signs and announces a new record if any field has changed. */
  setFacts(change: ChangeableFacts): void
  /** Announces a new record so that peers fetch a renewed certificate, even if its key is unchanged. */
  reannounce(): void
  /** Marks a revoked node as `left` and ignores all further updates about it. */
  expel(peerId: PeerId): void
}
