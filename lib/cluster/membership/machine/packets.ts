import { maxDatagramBodySizeBytes } from '../../../base/core/messaging.ts'
import { type Endpoint, isReachable } from '../../../base/core/peer.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { MachineContext } from './context.ts'
import { retransmitBudget } from './gossip-queue.ts'
import {
  encodeMessage,
  type MemberUpdate,
  maxHeadSizeBytes,
  maxUpdateSizeBytes,
  messageType,
} from './messages.ts'
import type { MemberRow } from './row.ts'

/**
 * Builds messages with piggybacked updates. A suspected recipient gets its own suspicion first (Lifeguard §3.3, "buddy
 * system").
 */
export class Packets {
  readonly #context: MachineContext

  constructor(context: MachineContext) {
    this.#context = context
  }

  /** `member` is the recipient, or undefined if the recipient is not in the member table. */
  encodeWithGossip(
    type: number,
    sequence: number,
    member: MemberRow | undefined,
    target?: string,
  ): Uint8Array {
    const { table, self, own, settings } = this.#context
    const updates: MemberUpdate[] = []
    let capacityBytes = maxDatagramBodySizeBytes - maxHeadSizeBytes
    const add = (one: MemberRow): boolean => {
      const update = this.#context.updateOf(one)
      capacityBytes -= maxUpdateSizeBytes(update.accusers?.length ?? 0)
      if (capacityBytes < 0 || updates.length >= settings.maxUpdatesPerPacket) return false
      updates.push(update)
      return true
    }
    const needsRefutation = member !== undefined && member.state !== 'alive'
    const first: MemberRow[] = []
    if (needsRefutation) first.push(member)
    if (this.#context.leaving) first.push(self)
    for (const one of first) add(one)
    this.#context.gossipQueue.take(
      (one) => first.includes(one) || add(one),
      retransmitBudget(table.live.length),
    )
    return encodeMessage({
      type,
      sequence,
      incarnation: self.incarnation,
      hash: own.hash,
      clockMs: this.#context.clockMs,
      updates,
      ...(target === undefined ? {} : { target }),
    })
  }

  send(to: PeerId, endpoint: Endpoint | undefined, body: Uint8Array): void {
    this.#context.emit({ type: 'send', to, endpoint, body })
  }

  /** Sends a message to a member. `attempt` selects which of its addresses to use. */
  sendTo(
    member: MemberRow,
    type: number,
    sequence: number,
    options: { target?: string; attempt?: number } = {},
  ): void {
    const endpoints = this.endpointsOf(member)
    const endpoint = endpoints[(options.attempt ?? 0) % Math.max(1, endpoints.length)]
    const body = this.encodeWithGossip(type, sequence, member, options.target)
    this.send(member.signed.record.peerId, endpoint, body)
  }

  /** Sends gossip to up to `fanout` members, preferring the local zone. */
  gossip(fanout: number): void {
    const { self, leaving, datagrams, gossipQueue } = this.#context
    const isEligible = (member: MemberRow) => member !== self && isReachable(member.state)
    const listeners = datagrams
      ? this.#context.sampleNear(fanout, isEligible)
      : this.#context.sampleConnected(fanout, isEligible)
    for (const member of listeners) {
      if (gossipQueue.size === 0 && !leaving) break
      this.sendTo(member, messageType.gossip, 0)
    }
  }

  endpointsOf(member: MemberRow): readonly Endpoint[] {
    return this.#context.endpointsOf(member.signed.record)
  }
}
