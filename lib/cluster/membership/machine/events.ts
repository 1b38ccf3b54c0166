import type { PeerHint } from '../../../base/core/cluster.ts'
import type { Endpoint, MemberState } from '../../../base/core/peer.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { MemberUpdate } from './messages.ts'
import type { SignedRecord } from './record.ts'
import type { MemberRow } from './row.ts'

export type TimerKind =
  'round' | 'ping' | 'probe' | 'relay' | 'gossip' | 'suspicion' | 'return-sync' | 'leave'

/**
 * A timer to deliver to the machine at `atMs`. Timers are never cancelled: the machine recognizes stale ones by their
 * token.
 */
export interface Timer {
  readonly kind: TimerKind
  readonly token: number
  /** Monotonic milliseconds. */
  readonly atMs: number
}

/**
 * The result of a TCP probe: the process `answered`, its kernel `accepted` the connection, its host `refused` it, or
 * the host was `silent`. `answered` may follow `accepted`.
 */
export type TcpProbeResult = 'answered' | 'accepted' | 'refused' | 'silent'

export type MembershipEvent =
  | { readonly type: 'start' }
  | { readonly type: 'timer'; readonly timer: Timer }
  /** A message from an attested peer, received over UDP or TCP. */
  | {
      readonly type: 'message'
      readonly from: PeerId
      readonly body: Uint8Array
      readonly replyTo: Endpoint | undefined
    }
  | { readonly type: 'tcp-result'; readonly token: number; readonly result: TcpProbeResult }
  /** Updates received in a push/pull exchange. */
  | { readonly type: 'updates'; readonly from: PeerId; readonly updates: readonly MemberUpdate[] }
  /** A record that was fetched, verified and whose node is attested. */
  | { readonly type: 'record'; readonly signed: SignedRecord }
  /** This node's own record has changed. */
  | { readonly type: 'own-record'; readonly signed: SignedRecord }
  | { readonly type: 'hint'; readonly peerId: PeerId; readonly hint: PeerHint }
  /** Reports whether UDP is usable. Without it, probes use TCP from the start. */
  | { readonly type: 'transport'; readonly datagrams: boolean }
  /** Lists the connected peers. Without UDP, gossip goes only to them, to avoid handshakes. */
  | { readonly type: 'connected-peers'; readonly peers: readonly PeerId[] }
  /** A clock jump shows that the host was suspended. */
  | { readonly type: 'slept' }
  | { readonly type: 'leave' }
  /** A node was revoked. All further updates about it are ignored. */
  | { readonly type: 'expel'; readonly peerId: PeerId }

/** The values of the `event` label of `starling_membership_events_total`. */
export type Observation =
  | 'malformed'
  | 'unknown-type'
  | 'misdelivered'
  | 'incarnation-refused'
  | 'expelled'
  | 'outdated'
  | 'wants-full'
  | 'members-full'
  | 'probe-failed'
  | 'probe-tcp-only'
  | 'probe-dropped'
  | 'relay-dropped'
  | 'refuted'
  | 'slept'
  | 'starved'
  | 'stale-timer'
  | 'suspected'
  | 'confirmed'

export type Effect =
  | {
      readonly type: 'send'
      readonly to: PeerId
      readonly endpoint: Endpoint | undefined
      readonly body: Uint8Array
    }
  /** Sends `body` as a probe over TCP. The driver reports a `tcp-result`, followed by any response as a `message`. */
  | {
      readonly type: 'tcp-probe'
      readonly to: PeerId
      readonly endpoints: readonly Endpoint[]
      readonly registryPort: number
      readonly body: Uint8Array
      readonly token: number
      /** Timeout for the TCP connection. */
      readonly timeoutMs: number
      /** Timeout for the response, also measured from the start of the probe. */
      readonly answerTimeoutMs: number
    }
  | { readonly type: 'schedule'; readonly timer: Timer }
  /** Requests the record with this hash. The sender of the update is known to have it. */
  | { readonly type: 'fetch'; readonly reporter: PeerId; readonly shortId: string; readonly hash: string }
  /** Requests a state exchange. Unless `isExact` is set, any live member may be substituted. */
  | { readonly type: 'push-pull'; readonly with: PeerId; readonly isExact: boolean }
  /** A member was added (`from` is undefined), changed state, or changed its record (`from` equals its state). */
  | {
      readonly type: 'changed'
      readonly member: MemberView
      readonly from: MemberState | undefined
      readonly reason: string
    }
  | { readonly type: 'forgotten'; readonly peerId: PeerId }
  /**
   * Peers hold a different record of this node that is at least as new. The service must sign one with a higher
   * sequence.
   */
  | { readonly type: 'own-record-outdated'; readonly sequence: number }
  /** This node's incarnation increased and must be persisted. */
  | { readonly type: 'incarnation'; readonly incarnation: number }
  | { readonly type: 'observed'; readonly what: Observation }
  | { readonly type: 'left' }

/** A member as the machine knows it; `sinceMs` is monotonic. */
export type MemberView = Readonly<Omit<MemberRow, 'suspicion'>>
