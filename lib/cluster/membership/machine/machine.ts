import type { MemberRecord } from '../../../base/core/peer.ts'
import { type PeerId, publicKeyFromPeerId, shortIdOf } from '../../../base/core/peer-id.ts'
import type { Rng } from '../../../base/core/ports.ts'
import { MachineContext } from './context.ts'
import type { Effect, MembershipEvent, MemberView, Timer } from './events.ts'
import { gossipFanout } from './gossip-queue.ts'
import { IndirectPings } from './indirect-pings.ts'
import { MemberUpdates } from './member-updates.ts'
import { decodeMessage, type MemberUpdate, type Message, messageType } from './messages.ts'
import { Packets } from './packets.ts'
import { PeriodicTasks } from './periodic-tasks.ts'
import { Prober } from './prober.ts'
import type { SignedRecord } from './record.ts'
import type { MemberRow } from './row.ts'
import { defaultSettings, type MembershipSettings } from './settings.ts'
import { isLive } from './states.ts'

type MessageEvent = MembershipEvent & { readonly type: 'message' }

export interface MachineOptions {
  readonly self: SignedRecord
  /** Should exceed the incarnation of every previous run of this node. */
  readonly incarnation: number
  readonly rng: Rng
  readonly settings?: MembershipSettings
  readonly endpointsOf?: MachineContext['endpointsOf']
  /** Initial members, so that a simulation can skip thousands of joins. */
  readonly members?: Iterable<MemberView>
}

/**
 * SWIM with Lifeguard's local health, dynamic suspicion, nacks and buddy system, as a pure state machine. `step(event,
 * now)` returns the effects to perform. Time and randomness are injected.
 * (A. Das, I. Gupta, A. Motivala: SWIM, DSN 2002. A. Dadgar, J. Phillips, J. Currey: Lifeguard, DSN-W 2018.)
 */
export class MembershipMachine {
  readonly #context: MachineContext
  readonly #updates: MemberUpdates
  readonly #packets: Packets
  readonly #prober: Prober
  readonly #indirectPings: IndirectPings
  readonly #periodicTasks: PeriodicTasks
  #roundToken = 0
  #gossipToken = 0
  #leaveRounds = 0
  #hintsLeft: number
  /** End of the last detected stall. Timers that were due before it do not count as another stall. */
  #awakeSinceMs = Number.NEGATIVE_INFINITY

  constructor(options: MachineOptions) {
    const { settings = defaultSettings, members = [] } = options
    const context = new MachineContext({ ...options, settings })
    this.#context = context
    this.#hintsLeft = settings.maxConcurrentProbes
    this.#updates = new MemberUpdates(context)
    this.#packets = new Packets(context)
    this.#prober = new Prober(context, this.#packets, this.#updates)
    this.#indirectPings = new IndirectPings(context, this.#packets)
    this.#periodicTasks = new PeriodicTasks(context, this.#packets, this.#updates)
    this.#updates.onSuspicion = (member) => this.#verify(member)
    for (const { signed, state, incarnation, sinceMs } of members)
      if (signed.shortId !== options.self.shortId) context.table.add(signed, state, incarnation, sinceMs)
  }

  /** Handles one event at monotonic time `nowMs` and returns the effects, in order. */
  step(event: MembershipEvent, nowMs: number): Effect[] {
    this.#context.nowMs = nowMs
    switch (event.type) {
      case 'start':
        this.#start()
        break
      case 'timer':
        this.#timer(event.timer)
        break
      case 'message':
        this.#receive(event)
        break
      case 'tcp-result':
        this.#prober.connected(event.token, event.result)
        break
      case 'updates':
        for (const update of event.updates) this.#updates.apply(update, 'exchange', event.from)
        for (const member of this.#updates.takeReportedDead())
          this.#packets.sendTo(member, messageType.gossip, 0)
        break
      case 'record':
        this.#updates.acceptRecord(event.signed)
        break
      case 'own-record':
        this.#updates.publishOwnRecord(event.signed)
        break
      case 'hint':
        this.#hint(event.peerId, event.hint)
        break
      case 'transport':
        this.#context.datagrams = event.datagrams
        break
      case 'connected-peers':
        this.#context.connectedPeers = event.peers
        break
      case 'slept':
        this.#slept()
        break
      case 'leave':
        this.#leave()
        break
      case 'expel':
        this.#updates.expel(event.peerId)
        break
    }
    this.#keepGossiping()
    return this.#context.takeEffects()
  }

  get(peerId: PeerId): MemberView | undefined {
    return this.#context.table.findPeer(peerId)
  }

  /** All known members in any state, including this node. */
  members(): Iterable<MemberView> {
    return this.#context.table.rows()
  }

  /** The running nodes that are not admitted, because their version is too old. */
  outdated(): MemberRecord[] {
    return this.#context.outdated.records()
  }

  isOutdated(peerId: PeerId): boolean {
    return this.#context.outdated.has(peerId)
  }

  /** Returns one update per member, as the response to a `state` request. */
  state(): MemberUpdate[] {
    return Array.from(this.#context.table.rows(), (member) => this.#context.updateOf(member))
  }

  /** Returns the known records with these hashes, including this node's own. */
  recordsByHash(hashes: readonly string[]): SignedRecord[] {
    const wanted = new Set(hashes)
    const rows = [...this.#context.table.rows()]
    return rows.map(({ signed }) => signed).filter(({ hash }) => wanted.has(hash))
  }

  /** Whether the probe with this `tcp-probe` token still awaits a response. */
  isProbing(token: number): boolean {
    return this.#prober.isOpen(token)
  }

  /** Sizes of the internal collections, for metrics and simulation invariants. */
  gauges(): Readonly<
    Record<'members' | 'live' | 'queued' | 'suspicions' | 'probes' | 'relays' | 'awaited' | 'health', number>
  > {
    return {
      members: this.#context.table.size,
      live: this.#context.table.live.length,
      queued: this.#context.gossipQueue.size,
      suspicions: this.#context.suspicions.size,
      probes: this.#prober.size,
      relays: this.#indirectPings.size,
      awaited: this.#updates.waiting,
      health: this.#context.health.score,
    }
  }

  #start(): void {
    const { rng, settings } = this.#context
    this.#context.self.sinceMs = this.#context.nowMs
    this.#context.startClock()
    this.#roundToken = this.#context.schedule('round', settings.probeIntervalMs * rng.next())
    this.#periodicTasks.start()
  }

  #timer(timer: Timer): void {
    const { settings, nowMs } = this.#context
    const lateMs = nowMs - timer.atMs
    const isNew = timer.atMs > this.#awakeSinceMs
    if (isNew && lateMs > settings.sleptThresholdMs) this.#slept()
    else if (isNew && lateMs > settings.starvedThresholdMs) this.#starved(lateMs)
    const { token } = timer
    if (timer.kind === 'round' && token === this.#roundToken) this.#round(timer.atMs)
    else if (timer.kind === 'gossip' && token === this.#gossipToken) this.#gossip()
    else if (timer.kind === 'ping') this.#prober.pingTimedOut(token)
    else if (timer.kind === 'probe') this.#prober.timedOut(token)
    else if (timer.kind === 'relay') this.#indirectPings.timedOut(token)
    else if (timer.kind === 'suspicion') this.#suspicionsOver(token)
    else if (timer.kind === 'return-sync') this.#periodicTasks.syncWithReturned()
    else if (timer.kind === 'leave') this.#context.emit({ type: 'left' })
    else this.#context.observe('stale-timer')
  }

  /** Applies the updates in a message, then responds to it. */
  #receive(event: MessageEvent): void {
    const { table, own } = this.#context
    let message: Message
    try {
      message = decodeMessage(event.body)
    } catch {
      this.#context.observe('malformed')
      return
    }
    const sender = table.findPeer(event.from)
    const shortId = sender?.signed.shortId ?? shortIdOf(publicKeyFromPeerId(event.from))
    if (shortId === own.shortId) return
    const { incarnation, hash } = message
    const itself = { shortId, incarnation, state: 'alive', hash } as const
    if (this.#context.outdated.absorb(itself)) return
    if (message.clockMs !== undefined) this.#context.observeClock(message.clockMs)
    const wasDead = sender?.state === 'dead'
    this.#updates.apply(itself, 'itself', event.from)
    for (const update of message.updates) this.#updates.apply(update, 'gossip', event.from)
    if (sender !== undefined) this.#context.suspicions.postpone(sender)
    if (wasDead && sender?.state === 'alive') this.#periodicTasks.planReturnSync(event.from)
    this.#answer(message, event, sender)
  }

  #answer(message: Message, event: MessageEvent, sender: MemberRow | undefined): void {
    const { own } = this.#context
    const { type, sequence, target } = message
    const { from, replyTo } = event
    if (type === messageType.ping) {
      if (target !== undefined && target !== own.shortId) this.#context.observe('misdelivered')
      else
        this.#packets.send(from, replyTo, this.#packets.encodeWithGossip(messageType.ack, sequence, sender))
    } else if (type === messageType.pingReq) {
      if (target !== undefined) this.#indirectPings.begin(from, sequence, replyTo, target)
    } else if (type === messageType.ack) {
      if (!this.#indirectPings.acknowledged(sequence, sender)) this.#prober.acknowledged(sequence, sender)
    } else if (type === messageType.nack) this.#prober.nackReceived(sequence, sender)
    else if (type !== messageType.gossip) this.#context.observe('unknown-type')
    const needsRefutation = sender !== undefined && sender.state !== 'alive' && sender.state !== 'left'
    if (needsRefutation && type !== messageType.ping)
      this.#packets.send(from, replyTo, this.#packets.encodeWithGossip(messageType.gossip, 0, sender))
  }

  #round(dueMs: number): void {
    const { settings, table, self, leaving } = this.#context
    // Schedule from the due time, so that timer delays do not accumulate.
    const lateMs = Math.min(settings.starvedThresholdMs, Math.max(0, this.#context.nowMs - dueMs))
    const intervalMs = this.#context.health.stretch(settings.probeIntervalMs)
    this.#roundToken = this.#context.schedule('round', intervalMs - lateMs)
    this.#hintsLeft = settings.maxConcurrentProbes
    if (leaving) return
    const { nowMs } = this.#context
    const isSettled = ({ state, sinceMs }: MemberRow) =>
      state !== 'alive' || nowMs - sinceMs >= settings.probeGraceMs
    const round = Math.floor(this.#context.clockMs / settings.probeIntervalMs)
    const member = table.probeOrder.next(self, round, isSettled)
    if (member !== undefined) this.#prober.begin(member, false)
    this.#prober.probeUnconfirmed()
    this.#periodicTasks.tick()
  }

  #suspicionsOver(token: number): void {
    for (const member of this.#context.suspicions.expire(token)) this.#updates.conclude(member, 'dead')
  }

  /** A few random nodes probe each new suspect, so that the suspicion is quickly confirmed or refuted. */
  #verify(member: MemberRow): void {
    const { rng, table, settings } = this.#context
    const share = (2 * (settings.suspicionConfirmations + 1)) / table.live.length
    if (rng.next() < share) this.#prober.begin(member, true)
  }

  #hint(peerId: PeerId, hint: 'refused' | 'closed' | 'stalled' | 'answered'): void {
    const { table, self, leaving } = this.#context
    const member = table.findPeer(peerId)
    if (member === undefined || member === self || leaving || !isLive(member.state)) return
    if (hint === 'answered') this.#context.suspicions.postpone(member)
    else if (this.#hintsLeft-- > 0) this.#prober.begin(member, true)
    else this.#context.observe('probe-dropped')
  }

  #slept(): void {
    this.#context.observe('slept')
    this.#awakeSinceMs = this.#context.nowMs
    this.#prober.abandonAll()
    this.#context.suspicions.restartAll()
    this.#context.health.adjust(1)
  }

  /** Extends probes and suspicions after an event loop stall, because responses may be waiting in socket buffers. */
  #starved(byMs: number): void {
    this.#context.observe('starved')
    this.#awakeSinceMs = this.#context.nowMs
    this.#prober.extendAll(byMs)
    this.#context.suspicions.extendAll(byMs)
    // A stall shorter than half the probe timeout does not justify slower probing.
    if (byMs > this.#context.settings.probeTimeoutMs / 2) this.#context.health.adjust(1)
  }

  /** Runs the gossip timer only while there are queued updates and live peers. */
  #keepGossiping(): void {
    const { settings, leaving, table } = this.#context
    // Send once per step, because a rack failure can produce thousands of state changes in one step.
    if (this.#updates.takeFinding()) this.#packets.gossip(settings.gossipFanout)
    const hasUpdates = leaving ? this.#leaveRounds > 0 : this.#context.gossipQueue.size > 0
    if (this.#gossipToken !== 0 || !hasUpdates || table.live.length < 2) return
    this.#gossipToken = this.#context.schedule('gossip', settings.gossipIntervalMs)
  }

  #gossip(): void {
    this.#gossipToken = 0
    const { settings, leaving } = this.#context
    if (leaving) this.#leaveRounds--
    this.#packets.gossip(gossipFanout(this.#context.gossipQueue.size, settings))
  }

  #leave(): void {
    const { settings } = this.#context
    if (this.#context.leaving) return
    this.#context.self.state = 'left'
    this.#prober.abandonAll()
    this.#leaveRounds = settings.leaveRounds
    this.#packets.gossip(4 * settings.gossipFanout)
    this.#context.schedule('leave', settings.gossipIntervalMs * (settings.leaveRounds + 0.5))
  }
}
