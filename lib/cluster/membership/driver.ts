import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { Effect, MembershipEvent } from './machine/events.ts'
import type { MembershipMachine } from './machine/machine.ts'
import { probeOverTcp } from './tcp-probe.ts'

const maxTcpProbes = 64
/** Maximum number of concurrent dials made only for probes. */
const maxProbeDials = 2

/** Effects that the driver leaves to the service. */
export type ServiceEffect = Exclude<Effect, { type: 'send' | 'schedule' | 'tcp-probe' }>

export interface DriverParts {
  readonly machine: MembershipMachine
  readonly clock: Clock
  readonly rpc: PeerRpc
  readonly isConnected: (peerId: PeerId) => boolean
  readonly isAttested: (peerId: PeerId) => boolean
  readonly isSelfRevoked: () => boolean
  readonly send: (to: PeerId, endpoint: Endpoint | undefined, body: Uint8Array) => void
  readonly perform: (effect: ServiceEffect) => void
}

/** Feeds events to the state machine and performs its effects: timers, messages and TCP probes. */
export class MembershipDriver {
  readonly #parts: DriverParts
  readonly #timers = new Set<NodeJS.Timeout>()
  /** The timers among them that wait for an ack, by probe token. */
  readonly #pings = new Map<number, NodeJS.Timeout>()
  #tcpProbes = 0
  #probeDials = 0
  #running = false

  constructor(parts: DriverParts) {
    this.#parts = parts
    parts.rpc.handle(rpcProtocols.probe, (from, frame) => this.#answerProbe(from, frame))
  }

  get running(): boolean {
    return this.#running
  }

  get timers(): number {
    return this.#timers.size
  }

  start(): void {
    this.#running = true
    this.step({ type: 'start' })
  }

  /** Cancels all timers and ignores further events. */
  stop(): void {
    this.#running = false
    for (const timer of this.#timers) clearTimeout(timer)
    this.#timers.clear()
    this.#pings.clear()
  }

  step(event: MembershipEvent): void {
    if (!this.#running) return
    for (const effect of this.#parts.machine.step(event, this.#parts.clock.monotonicMs()))
      this.#perform(effect)
    // The machine would ignore the timeout of an acknowledged ping, but it would wake an idle node once more per second.
    for (const [token, timer] of this.#pings) {
      if (this.#parts.machine.isProbing(token)) continue
      clearTimeout(timer)
      this.#timers.delete(timer)
      this.#pings.delete(token)
    }
  }

  #perform(effect: Effect): void {
    if (effect.type === 'send') this.#parts.send(effect.to, effect.endpoint, effect.body)
    else if (effect.type === 'schedule') this.#schedule(effect)
    else if (effect.type === 'tcp-probe') void this.#probe(effect)
    else this.#parts.perform(effect)
  }

  #schedule({ timer: data }: Effect & { type: 'schedule' }): void {
    const timer = setTimeout(
      () => {
        this.#timers.delete(timer)
        this.step({ type: 'timer', timer: data })
      },
      Math.max(0, data.atMs - this.#parts.clock.monotonicMs()),
    )
    this.#timers.add(timer)
    if (data.kind === 'ping') this.#pings.set(data.token, timer)
  }

  async #probe(effect: Effect & { type: 'tcp-probe' }): Promise<void> {
    const { rpc, clock, machine, isConnected, isAttested, isSelfRevoked } = this.#parts
    if (this.#tcpProbes >= maxTcpProbes) return
    this.#tcpProbes++
    const { to: peerId, token } = effect
    let dials = 0
    const mayDial = () => {
      dials = this.#running && machine.isProbing(token) && this.#probeDials < maxProbeDials ? 1 : 0
      this.#probeDials += dials
      return dials > 0
    }
    const target = {
      ...effect,
      peerId,
      isConnected: isConnected(peerId),
      isAttested: () => isAttested(peerId),
      isSelfRevoked,
      mayDial,
    }
    await probeOverTcp({ rpc, clock }, target, ({ result, answers }) => {
      // Report the TCP result first. Otherwise the ack would complete the probe as if it had arrived over UDP.
      this.step({ type: 'tcp-result', token, result })
      for (const answer of answers)
        this.step({ type: 'message', from: peerId, body: answer, replyTo: undefined })
    })
    this.#probeDials -= dials
    this.#tcpProbes--
  }

  /** Handles a message received over TCP. Immediate replies to the sender are returned on the same stream. */
  #answerProbe(from: PeerId, body: Uint8Array): Uint8Array[] {
    if (!this.#running) return []
    const event = { type: 'message', from, body, replyTo: undefined } as const
    const answers: Uint8Array[] = []
    for (const effect of this.#parts.machine.step(event, this.#parts.clock.monotonicMs())) {
      if (effect.type === 'send' && effect.to === from) answers.push(effect.body)
      else this.#perform(effect)
    }
    return answers
  }
}
