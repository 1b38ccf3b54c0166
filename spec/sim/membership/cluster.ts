import type { MemberState } from '../../../lib/base/core/peer.ts'
import { type PeerId, publicKeyFromPeerId, shortIdOf } from '../../../lib/base/core/peer-id.ts'
import type {
  Effect,
  MembershipEvent,
  MemberView,
  Observation,
} from '../../../lib/cluster/membership/machine/events.ts'
import { MembershipMachine } from '../../../lib/cluster/membership/machine/machine.ts'
import { decodeMessage, messageType } from '../../../lib/cluster/membership/machine/messages.ts'
import type { MembershipSettings } from '../../../lib/cluster/membership/machine/settings.ts'
import type { SimKernel } from '../kernel.ts'
import { SimExchanges } from './exchanges.ts'
import { SimJoining } from './joining.ts'
import type { Sighting } from './sighting.ts'
import { makeMember, type SimMember, signMember } from './sim-member.ts'
import { Traces } from './trace.ts'

export interface ClusterOptions {
  /** Number of bootstrap nodes. Defaults to two. */
  readonly bootstrapAddresses?: number
  /** Without a disk, a node restarts at incarnation 1. */
  readonly hasDisk?: boolean
  readonly settings?: MembershipSettings
  readonly zoneOf?: (number: number) => string
  /** UDP is blocked, and the nodes know it. */
  readonly tcpOnly?: boolean
  /** Number of steps recorded per node for invariant failure traces. */
  readonly traceDepth?: number
}

/** Offsets in boot order at which nodes are connected to each other. */
const neighbourDistances = [1, 2, 5, 11, 17, 29, 37, 53]

/**
 * Runs many real state machines on one kernel and simulates the service around each. All traffic passes through the
 * real encoders.
 */
export class SimCluster {
  readonly kernel: SimKernel
  /** All observed state changes, unless `onSighting` consumes them. */
  readonly sightings: Sighting[] = []
  readonly observed = new Map<Observation, number>()
  readonly goodbyes = new Set<string>()
  readonly #options: ClusterOptions
  readonly #traces: Traces
  readonly #members = new Map<string, SimMember>()
  readonly #nameOf = new Map<PeerId, string>()
  readonly #peerIdOf = new Map<string, PeerId>()
  readonly #names: string[] = []
  readonly #exchanges: SimExchanges
  readonly #joining: SimJoining
  /** Called after each step with the machine that made it. */
  onStep: (node: string, machine: MembershipMachine) => void = () => undefined
  onSighting: (sighting: Sighting) => void = (sighting) => void this.sightings.push(sighting)

  constructor(kernel: SimKernel, options: ClusterOptions = {}) {
    this.kernel = kernel
    this.#options = options
    this.#traces = new Traces(options.traceDepth ?? 30)
    this.#exchanges = new SimExchanges({
      kernel,
      machine: (name) => this.machine(name),
      hostOf: (name) => this.#member(name).endpoint.host,
      hear: (name, from, updates) => this.step(name, { type: 'updates', from: this.peerId(from), updates }),
    })
    this.#joining = new SimJoining({
      kernel,
      addresses: () => this.#names.slice(0, options.bootstrapAddresses ?? 2),
      isAlone: (name) => this.machine(name).gauges().live === 1 && this.#names.length > 1,
      isKnown: (name, other) => ['alive', 'suspect'].includes(this.stateAt(name, other) ?? ''),
      ask: (name, other) => this.#exchanges.join(name, other),
    })
  }

  get names(): readonly string[] {
    return this.#names
  }

  /** Returns a node's last steps for an invariant failure message. */
  trace(name: string): string {
    return this.#traces.of(name, (peerId) => this.#name(peerId))
  }

  /** Adds nodes and lets them join through the first ones. */
  boot(count: number): readonly string[] {
    for (let index = 0; index < count; index++) this.add(`n${index}`)
    return this.#names
  }

  /** Adds nodes that already know each other. If partitioned, each half considers the other dead. */
  bootSettled(count: number, isParted = false): void {
    const members = Array.from({ length: count }, (_, index) => this.#register(`n${index}`))
    const records = members.map((member) => signMember(Object.assign(member, { sequence: 1 }), member.name))
    const middle = isParted ? Math.floor(count / 2) : count
    for (const side of [records.slice(0, middle), records.slice(middle)]) {
      const known = records.map((signed): MemberView => {
        const state = side.includes(signed) ? 'alive' : 'dead'
        return { signed, state, incarnation: 1, sinceMs: 0, rttMs: undefined }
      })
      for (const member of members.splice(0, side.length))
        this.#boot(Object.assign(member, { sequence: 0 }), member.name, known)
    }
  }

  add(name: string, shownName = name): void {
    this.#boot(this.#register(name), shownName)
  }

  /** Restarts a killed or vanished node. */
  restart(name: string): void {
    this.goodbyes.delete(name)
    this.#boot(this.#member(name), name)
  }

  /** Kills the process; its kernel closes the connections to its neighbours. */
  kill(name: string): void {
    this.kernel.halt(name, 'killed')
    for (const neighbour of this.neighboursOf(name)) {
      if (this.kernel.conditionOf(neighbour) !== 'up' || !this.kernel.isOpen(name, neighbour)) continue
      const hint = { type: 'hint', peerId: this.peerId(name), hint: 'closed' } as const
      this.#after(neighbour, () => this.step(neighbour, hint))
    }
  }

  /** Returns a node's connected peers. */
  neighboursOf(name: string): string[] {
    const { number } = this.#member(name)
    const count = this.#names.length
    const numbers = neighbourDistances.flatMap((distance) => [
      (number + distance) % count,
      (number + count - (distance % count)) % count,
    ])
    return [...new Set(numbers)].filter((other) => other !== number).map((other) => this.#names[other]!)
  }

  machine(name: string): MembershipMachine {
    return this.#member(name).machine
  }

  peerId(name: string): PeerId {
    return this.#member(name).peerId
  }

  /** Returns the state of `member` as seen by `observer`. */
  stateAt(observer: string, member: string): MemberState | undefined {
    return this.machine(observer).get(this.peerId(member))?.state
  }

  step(name: string, event: MembershipEvent): void {
    if (this.kernel.conditionOf(name) !== 'up') return
    this.#perform(this.#member(name), this.#stepMachine(this.#member(name), event))
  }

  #stepMachine(member: SimMember, event: MembershipEvent): Effect[] {
    const effects = member.machine.step(event, this.#nowOf(member.name))
    this.#traces.add(member.name, { atMs: this.kernel.nowMs(), event, effects })
    this.onStep(member.name, member.machine)
    return effects
  }

  #register(name: string): SimMember {
    const number = this.#names.length
    const zone = this.#options.zoneOf?.(number) ?? 'z1'
    const member = makeMember(this.kernel.seed, name, number, zone)
    this.#names.push(name)
    this.#members.set(name, member)
    this.#nameOf.set(member.peerId, name)
    this.#peerIdOf.set(shortIdOf(publicKeyFromPeerId(member.peerId)), member.peerId)
    return member
  }

  #boot(member: SimMember, shownName: string, known?: readonly MemberView[]): void {
    const { name } = member
    const { hasDisk = true, settings, tcpOnly } = this.#options
    member.sequence++
    member.incarnation = hasDisk ? member.incarnation + 1 : 1
    member.machine = new MembershipMachine({
      self: signMember(member, shownName),
      incarnation: member.incarnation,
      rng: this.kernel.fork(),
      ...(settings === undefined ? {} : { settings }),
      ...(known === undefined ? {} : { members: known }),
    })
    this.kernel.boot(name, (from, body) => this.#receive(name, from, body))
    this.#exchanges.boot(name)
    this.step(name, { type: 'start' })
    if (tcpOnly) this.#goWithoutDatagrams(name)
    this.#joining.boot(name, known !== undefined)
  }

  /** Reports the current connections once a second, as the real service does. */
  #goWithoutDatagrams(name: string): void {
    this.step(name, { type: 'transport', datagrams: false })
    const tell = () => {
      const peers = this.neighboursOf(name).filter((other) => this.kernel.connect(name, other) === 'answered')
      this.step(name, { type: 'connected-peers', peers: peers.map((other) => this.peerId(other)) })
      this.kernel.scheduleFor(name, 1000, tell)
    }
    this.kernel.scheduleFor(name, 0, tell)
  }

  #receive(name: string, from: string, body: Uint8Array): void {
    this.step(name, { type: 'message', from: this.peerId(from), body, replyTo: this.#member(from).endpoint })
  }

  #perform(member: SimMember, effects: readonly Effect[]): void {
    for (const effect of effects) this.#performOne(member, effect)
  }

  #performOne(member: SimMember, effect: Effect): void {
    const { name } = member
    switch (effect.type) {
      case 'send':
        this.#send(name, this.#name(effect.to), effect.body)
        break
      case 'schedule':
        this.kernel.scheduleFor(name, effect.timer.atMs - this.#nowOf(name), () =>
          this.step(name, { type: 'timer', timer: effect.timer }),
        )
        break
      case 'tcp-probe':
        this.#connect(name, effect)
        break
      case 'fetch':
        this.#after(name, () => this.#fetch(name, effect))
        break
      case 'push-pull':
        this.#after(name, () => this.#exchanges.begin(name, this.#name(effect.with)))
        break
      case 'incarnation':
        member.incarnation = effect.incarnation
        break
      case 'own-record-outdated':
        member.sequence = effect.sequence + 1
        this.step(name, { type: 'own-record', signed: signMember(member, name) })
        break
      case 'changed':
        this.#see(name, effect)
        break
      case 'observed':
        this.observed.set(effect.what, (this.observed.get(effect.what) ?? 0) + 1)
        break
      case 'left':
        this.goodbyes.add(name)
        this.kernel.halt(name, 'killed')
        break
      case 'forgotten':
        break
    }
  }

  #see(observer: string, effect: Effect & { type: 'changed' }): void {
    const { from, reason } = effect
    const { signed, state: to, incarnation } = effect.member
    const member = this.#name(signed.record.peerId)
    this.onSighting({ atMs: this.kernel.nowMs(), observer, member, from, to, incarnation, reason })
  }

  #send(name: string, other: string, body: Uint8Array): void {
    if (!this.#options.tcpOnly) {
      this.kernel.send(name, other, body)
      return
    }
    // Like `MembershipTransport`, do not dial just to send gossip.
    const isRumour = decodeMessage(body).type === messageType.gossip
    if (isRumour && !this.neighboursOf(name).includes(other)) return
    this.kernel.charge(name, body.length, 0)
    this.#after(name, () => {
      if (this.kernel.connect(name, other) === 'answered') this.#receive(other, name, body)
    })
  }

  #connect(name: string, effect: Effect & { type: 'tcp-probe' }): void {
    const other = this.#name(effect.to)
    const { token, timeoutMs } = effect
    const conclude = (result: 'answered' | 'accepted' | 'refused' | 'silent') =>
      this.step(name, { type: 'tcp-result', token, result })
    this.#after(name, () => {
      const outcome = this.kernel.connect(name, other)
      if (outcome === 'refused' || outcome === 'accepted') conclude(outcome)
      else if (outcome !== 'answered') this.kernel.scheduleFor(name, timeoutMs, () => conclude(outcome))
      else {
        const event = {
          type: 'message',
          from: this.peerId(name),
          body: effect.body,
          replyTo: undefined,
        } as const
        const answers = this.#stepMachine(this.#member(other), event)
        const isReply = (answer: Effect) => answer.type === 'send' && answer.to === this.peerId(name)
        this.#perform(
          this.#member(other),
          answers.filter((answer) => !isReply(answer)),
        )
        this.#after(name, () => {
          conclude('answered')
          for (const answer of answers)
            if (answer.type === 'send' && isReply(answer)) this.#receive(name, other, answer.body)
        })
      }
    })
  }

  #fetch(name: string, { reporter, shortId, hash }: Effect & { type: 'fetch' }): void {
    if (this.kernel.connect(name, this.#name(reporter)) !== 'answered') return
    const signed = this.machine(this.#name(reporter)).get(this.#peerIdOf.get(shortId)!)?.signed
    if (signed?.hash === hash) this.step(name, { type: 'record', signed })
  }

  #after(name: string, action: () => void): void {
    this.kernel.scheduleFor(name, this.kernel.delayMs(), action)
  }

  #nowOf(name: string): number {
    return this.kernel.clockOf(name).monotonicMs()
  }

  #name(peerId: PeerId): string {
    return this.#nameOf.get(peerId) ?? peerId
  }

  #member(name: string): SimMember {
    const member = this.#members.get(name)
    if (member === undefined) throw new Error(`there is no node ${name}`)
    return member
  }
}
