import type { MemberState } from '../../../base/core/peer.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { ProbeOrder } from './probe-order.ts'
import type { SignedRecord } from './record.ts'
import type { MemberRow } from './row.ts'
import { isLive } from './states.ts'

/** All known members, including this node, and the probe order of the live ones. */
export class MemberTable {
  readonly #byShortId = new Map<string, MemberRow>()
  readonly #byPeerId = new Map<PeerId, MemberRow>()
  readonly probeOrder = new ProbeOrder()

  get size(): number {
    return this.#byShortId.size
  }

  /** Members that are alive, suspect or stalled, this node included. */
  get live(): readonly MemberRow[] {
    return this.probeOrder.members
  }

  rows(): Iterable<MemberRow> {
    return this.#byShortId.values()
  }

  find(shortId: string): MemberRow | undefined {
    return this.#byShortId.get(shortId)
  }

  findPeer(peerId: PeerId): MemberRow | undefined {
    return this.#byPeerId.get(peerId)
  }

  /** Adds a member, which must not be in the table yet. */
  add(signed: SignedRecord, state: MemberState, incarnation: number, sinceMs: number): MemberRow {
    const member: MemberRow = { signed, state, incarnation, sinceMs, rttMs: undefined, suspicion: undefined }
    this.#byShortId.set(signed.shortId, member)
    this.#byPeerId.set(signed.record.peerId, member)
    if (isLive(state)) this.probeOrder.add(member)
    return member
  }

  setState(member: MemberRow, state: MemberState, nowMs: number): void {
    if (isLive(state) && !isLive(member.state)) this.probeOrder.add(member)
    if (!isLive(state) && isLive(member.state)) this.probeOrder.remove(member)
    member.state = state
    member.sinceMs = nowMs
  }

  /** Forgets a member that is dead or has left. */
  remove({ signed }: MemberRow): void {
    this.#byShortId.delete(signed.shortId)
    this.#byPeerId.delete(signed.record.peerId)
  }
}
