import type { ParentView, TransferProgress } from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import type { PeerRecords } from './peer-records.ts'
import type { Comparison } from './registry-verdict.ts'

/** The circumstances of a running transfer. */
export interface Situation {
  readonly progress: TransferProgress
  /** Undefined if the peer is a holder. */
  readonly parent: ParentView | undefined
  readonly timeoutMs: number
  /** The round trip to the peer or its source if that is in another zone, and otherwise 0. */
  readonly distanceMs: number
  /** Several peers respond slowly, so a low rate need not be one peer's fault. */
  readonly isOverloaded: boolean
  /** The healthy holders of the blob, best first. */
  readonly holders: () => readonly PeerId[]
  /** Whether a trial of this pull has found the peer, or a root in this zone, too slow, whatever its load. */
  readonly isProvenSlow: (peerId: PeerId) => boolean
  /** Whether a trial has shown that the registry is faster than this source, or one is needed. */
  readonly registryVerdict: (comparison: Comparison) => 'faster' | 'needs-trial' | undefined
}

/** The node's knowledge of its sources at the time of a decision. */
export interface Knowledge {
  readonly peers: PeerRecords
  /** Returns undefined for this node's own zone. */
  readonly zoneOf: (peerId: PeerId) => string | undefined
  /** The best rate of any pull, which shows that this node's own link is at least as fast. */
  readonly peakRate: number
}

/** The rate of the fastest measured peer of a zone, or undefined if there is none. */
export function bestRate(
  { peers, zoneOf }: Knowledge,
  zone: string | undefined,
  except: PeerId,
): number | undefined {
  const rates = [...peers.all()]
    .filter(([peerId]) => peerId !== except && zoneOf(peerId) === zone)
    .flatMap(([, { rate }]) => rate ?? [])
  return rates.length === 0 ? undefined : Math.max(...rates)
}
