import type { MemberState } from '../../../base/core/peer.ts'
import type { SignedRecord } from './record.ts'

/** This node's view of one member, which may be the node itself. */
export interface MemberRow {
  signed: SignedRecord
  state: MemberState
  incarnation: number
  /** Monotonic time of the last change of state. */
  sinceMs: number
  /** Smoothed round-trip time. Undefined before the first ack. */
  rttMs: number | undefined
  /** Set while the member is suspect or stalled. */
  suspicion: Suspicion | undefined
}

/** The nodes that suspect a member. */
export interface Confirmations {
  /** Up to `maxAccusers`. */
  readonly accusers: readonly MemberRow[]
  /** Number of leading `accusers` whose connection the member's host refused. */
  readonly refused: number
}

export interface Suspicion extends Confirmations {
  accusers: readonly MemberRow[]
  refused: number
  /** Monotonic time from which the timeout is measured. */
  startedMs: number
  /** The timer step at which the suspicion expires. Infinite until scheduled. */
  due: number
  postponed: number
}
