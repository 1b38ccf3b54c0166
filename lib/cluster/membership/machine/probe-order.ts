import { partitionPoint } from '../../../base/core/partition-point.ts'
import type { MemberRow } from './row.ts'

/**
 * Live members by short id, as a ring that is the same on every node. In each round all nodes probe at the same distance,
 * so each member is probed exactly once: a dead one is first probed within two intervals, where independent choices (SWIM
 * paper §4.3) leave one in a hundred unprobed for five. Nodes that disagree about ring or round choose independently.
 *
 * Distances follow the van der Corput sequence: within any 2^k ≥ N rounds each of them occurs, so that each
 * node probes each other one within two passes, and nodes that differ by a few members still look nearly equally far.
 */
export class ProbeOrder {
  readonly members: MemberRow[] = []

  /** Adding a member twice has no effect. */
  add(member: MemberRow): void {
    const at = this.#rankOf(member)
    if (this.members[at] !== member) this.members.splice(at, 0, member)
  }

  remove(member: MemberRow): void {
    const at = this.#rankOf(member)
    if (this.members[at] === member) this.members.splice(at, 1)
  }

  /** Returns the member that `self` probes in this round, skipping ahead in the ring to the first eligible one. */
  next(self: MemberRow, round: number, isEligible: (member: MemberRow) => boolean): MemberRow | undefined {
    const size = this.members.length
    if (size < 2) return undefined
    const start = this.#rankOf(self) + 1 + Math.floor(vanDerCorput(round) * (size - 1))
    for (let step = 0; step < size; step++) {
      const member = this.members[(start + step) % size]!
      if (member !== self && isEligible(member)) return member
    }
    return undefined
  }

  /** Returns the member's position in the ring, or its insertion position. */
  #rankOf({ signed: { shortId } }: MemberRow): number {
    return partitionPoint(this.members.length, (at) => this.members[at]!.signed.shortId < shortId)
  }
}

/** Reverses the low 32 bits of an integer to form a fraction in [0, 1). */
function vanDerCorput(round: number): number {
  let bits = (round % 2 ** 32) >>> 0
  bits = ((bits >>> 1) & 0x55555555) | ((bits & 0x55555555) << 1)
  bits = ((bits >>> 2) & 0x33333333) | ((bits & 0x33333333) << 2)
  bits = ((bits >>> 4) & 0x0f0f0f0f) | ((bits & 0x0f0f0f0f) << 4)
  bits = ((bits >>> 8) & 0x00ff00ff) | ((bits & 0x00ff00ff) << 8)
  bits = (bits >>> 16) | (bits << 16)
  return (bits >>> 0) / 2 ** 32
}
