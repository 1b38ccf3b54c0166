import type { Digest } from '../../base/core/digest.ts'
import type { DatagramTransport, PeerRpc } from '../../base/core/messaging.ts'
import type { Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import type { DownloadStore, SpoolFinder } from './downloads.ts'
import type { SourceModel } from './planner/claimant-events.ts'
import type { OwnRole } from './planner/roles.ts'
import type { FlightSettings } from './planner/settings.ts'
import type { Flight } from './planner/steward.ts'
import type { StewardParts } from './stewards.ts'

/** The roles and trees that outlive a restart of the peer network, so that peers need not replace this node. */
export class FlightMemory {
  readonly roles = new Map<string, OwnRole>()
  readonly flights = new Map<string, Flight>()
}

export interface FlightsOptions extends StewardParts {
  readonly self: PeerId
  readonly memberOf: (peerId: PeerId) => Member | undefined
  /** Whether flights are enabled for this registry. */
  readonly isEnabled: (registry: string) => boolean
  readonly hasLocal: (registry: string, digest: Digest) => boolean
  /** Whether the local copy is known to be corrupt. */
  readonly isWithheld: (digest: Digest) => boolean
  readonly sources: SourceModel
  readonly datagrams: DatagramTransport
  readonly rpc: PeerRpc
  /** The limit on concurrent uploads. */
  readonly maxConcurrentUploads: () => number
  readonly store: DownloadStore
  readonly spoolOf?: SpoolFinder
  /** The state of the previous service, which must have stopped. */
  readonly memory?: FlightMemory
  readonly settings?: Partial<FlightSettings>
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}
