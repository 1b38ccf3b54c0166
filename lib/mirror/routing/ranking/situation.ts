import type { ParentView, TransferProgress } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { PeerRecords } from './peer-records.ts'
import type { Pull } from './pulls.ts'

/** The circumstances of a running transfer. */
export interface Situation {
  readonly progress: TransferProgress
  readonly pull: Pull
  /** Undefined if the peer is a holder. */
  readonly parent: ParentView | undefined
  readonly timeoutMs: number
  /** The round trip to the peer or its source if that is in another zone, and otherwise 0. */
  readonly distanceMs: number
  /** Several peers respond slowly, so a low rate need not be one peer's fault. */
  readonly isOverloaded: boolean
  /** The healthy holders of the blob, best first. */
  readonly holders: () => readonly PeerId[]
}

/** The node's knowledge of its sources at the time of a decision. */
export interface Knowledge {
  readonly peers: PeerRecords
  /** Returns undefined for this node's own zone. */
  readonly zoneOf: (peerId: PeerId) => string | undefined
  /** The best rate of any pull, which shows that this node's own link is at least as fast. */
  readonly peakRate: number
  /** The bytes that containerd is still waiting for. */
  readonly remainingBytes: number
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

/** Containerd repeats a request whose response ends after some data. */
export function canResume({ hasResponded, offset, startOffset }: TransferProgress): boolean {
  return hasResponded && offset > startOffset
}
