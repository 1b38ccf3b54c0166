import type { Endpoint } from '../../../base/core/peer.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { MachineContext } from './context.ts'
import { messageType } from './messages.ts'
import type { Packets } from './packets.ts'
import type { MemberRow } from './row.ts'
import { isLive } from './states.ts'

interface IndirectPing {
  readonly origin: PeerId
  readonly originSequence: number
  readonly replyTo: Endpoint | undefined
  readonly member: MemberRow
}

/** Fraction of the probe timeout after which an indirect ping is answered with a nack (Lifeguard §3.1). */
const nackShare = 0.8

/** Pings members on behalf of other nodes (SWIM's ping-req). */
export class IndirectPings {
  readonly #context: MachineContext
  readonly #packets: Packets
  readonly #pings = new Map<number, IndirectPing>()

  constructor(context: MachineContext, packets: Packets) {
    this.#context = context
    this.#packets = packets
  }

  get size(): number {
    return this.#pings.size
  }

  begin(origin: PeerId, originSequence: number, replyTo: Endpoint | undefined, target: string): void {
    const { table, settings } = this.#context
    const member = table.find(target)
    if (this.#pings.size >= settings.maxIndirectPings) {
      this.#context.observe('relay-dropped')
      return
    }
    if (member === undefined || !isLive(member.state)) return
    const token = this.#context.schedule('relay', nackShare * settings.probeTimeoutMs)
    this.#pings.set(token, { origin, originSequence, replyTo, member })
    this.#packets.sendTo(member, messageType.ping, token, { target })
  }

  /** Forwards an ack to the requester. Returns false if it matches no indirect ping. */
  acknowledged(token: number, from: MemberRow | undefined): boolean {
    const relay = this.#pings.get(token)
    if (relay === undefined || relay.member !== from) return false
    this.#answer(token, relay, messageType.ack)
    return true
  }

  timedOut(token: number): void {
    const relay = this.#pings.get(token)
    if (relay !== undefined) this.#answer(token, relay, messageType.nack)
  }

  #answer(token: number, relay: IndirectPing, type: number): void {
    this.#pings.delete(token)
    const { origin, originSequence, replyTo, member } = relay
    const reader = this.#context.table.findPeer(origin)
    const body = this.#packets.encodeWithGossip(type, originSequence, reader, member.signed.shortId)
    this.#packets.send(origin, replyTo, body)
  }
}
