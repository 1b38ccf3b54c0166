import type { MembershipSettings } from './settings.ts'

/** `4·⌈log10(N+1)⌉` transmissions reach every member with high probability (SWIM paper §4.1). */
export function retransmitBudget(members: number): number {
  return 4 * Math.ceil(Math.log10(members + 1))
}

/** Target number of gossip ticks in which to send each queued update once. */
const backlogTicks = 4
/** Number of updates that fit in a packet if each lists the maximum number of accusers. */
const longUpdatesPerPacket = 13

/**
 * Returns the number of recipients per gossip tick, which grows with the backlog. If 3,000 of 10,000 nodes fail
 * together, a fixed fanout of three would need more than a minute.
 */
export function gossipFanout(waiting: number, settings: MembershipSettings): number {
  const packets = Math.ceil(waiting / (backlogTicks * longUpdatesPerPacket))
  return Math.min(settings.maxGossipFanout, Math.max(settings.gossipFanout, packets))
}

/**
 * Members whose updates are to be gossiped, least sent first. An update is read from the table when it is sent, so it is
 * never outdated, and each member has one at most.
 */
export class GossipQueue<Member> {
  /** Members grouped by transmission count, each group in insertion order. */
  readonly #bySent: Set<Member>[] = [new Set()]

  get size(): number {
    return this.#bySent.reduce((sum, { size }) => sum + size, 0)
  }

  /** Queues a member and resets its transmission count. An unsent entry keeps its position. */
  add(member: Member): void {
    if (this.#bySent[0]!.has(member)) return
    this.drop(member)
    this.#bySent[0]!.add(member)
  }

  drop(member: Member): void {
    for (const members of this.#bySent) if (members.delete(member)) return
  }

  /** Takes updates for one packet, as long as `fits`; each leaves the queue once it was sent `budget` times. */
  take(fits: (member: Member) => boolean, budget: number): Member[] {
    const taken: [Member, number][] = []
    packet: for (const [sent, members] of this.#bySent.entries()) {
      for (const member of members) {
        if (!fits(member)) break packet
        taken.push([member, sent])
      }
    }
    for (const [member, sent] of taken) {
      this.#bySent[sent]!.delete(member)
      if (sent + 1 === this.#bySent.length) this.#bySent.push(new Set())
      if (sent + 1 < budget) this.#bySent[sent + 1]!.add(member)
    }
    return taken.map(([member]) => member)
  }
}
