import { isReachable } from '../../../base/core/peer.ts'
import type { MachineContext } from './context.ts'
import type { TcpProbeResult } from './events.ts'
import type { MemberUpdates } from './member-updates.ts'
import { messageType } from './messages.ts'
import type { Packets } from './packets.ts'
import type { MemberRow } from './row.ts'
import { isLive } from './states.ts'

interface Probe {
  readonly member: MemberRow
  readonly startedMs: number
  /** Set after a second ping, when the ack no longer yields a valid round-trip time (Karn's algorithm). */
  ambiguous: boolean
  readonly helpers: Set<MemberRow>
  /** Helpers of the indirect probe that have not sent a nack yet. */
  readonly silent: Set<MemberRow>
  tcp: TcpProbeResult | 'pending' | undefined
  endToken: number
  endMs: number
}

/** A later ack comes from a member that was suspended, not from a distant one. */
const maxLateAckMs = 3000

/** Probes a member with a ping, then with indirect pings and TCP, and suspects it if all fail (SWIM paper §3.1). */
export class Prober {
  readonly #context: MachineContext
  readonly #packets: Packets
  readonly #updates: MemberUpdates
  /** Running probes by token, which is also the ping's sequence number. */
  readonly #probes = new Map<number, Probe>()
  readonly #tokenByMember = new Map<MemberRow, number>()
  readonly #tokenByEnd = new Map<number, number>()
  /** Each member's last failed probe. Its late ack is the only way to measure a round trip above the probe's timeout. */
  readonly #failed = new WeakMap<MemberRow, { readonly token: number; readonly startedMs: number }>()

  constructor(context: MachineContext, packets: Packets, updates: MemberUpdates) {
    this.#context = context
    this.#packets = packets
    this.#updates = updates
  }

  get size(): number {
    return this.#probes.size
  }

  /** Whether the probe with this token still awaits a response. */
  isOpen(token: number): boolean {
    return this.#probes.has(token)
  }

  /** Starts a probe. If `urgent`, a failure is already likely, so TCP is tried in parallel with the ping. */
  begin(member: MemberRow, urgent: boolean): void {
    const { settings, nowMs } = this.#context
    const running = this.#tokenByMember.get(member)
    if (running !== undefined) {
      const probe = this.#probes.get(running)
      if (urgent && probe !== undefined) this.#connect(running, probe)
      return
    }
    if (this.#probes.size >= settings.maxConcurrentProbes) {
      this.#context.observe('probe-dropped')
      return
    }
    const token = this.#context.nextToken()
    const probe: Probe = {
      member,
      startedMs: nowMs,
      ambiguous: false,
      helpers: new Set(),
      silent: new Set(),
      tcp: undefined,
      endToken: 0,
      endMs: nowMs,
    }
    this.#probes.set(token, probe)
    this.#tokenByMember.set(member, token)
    if (this.#context.datagrams)
      this.#packets.sendTo(member, messageType.ping, token, { target: member.signed.shortId })
    this.#context.schedule('ping', this.#timeoutMs(member, settings.probeTimeoutMs), token)
    this.#endIn(token, probe, this.#timeoutMs(member, settings.probeTimeoutMs + settings.indirectTimeoutMs))
    if (urgent || !this.#context.datagrams) this.#connect(token, probe)
  }

  /**
   * Probes one member that is suspected without a known accuser. After a partition its refutation is one among thousands, and
   * gossip may miss a node.
   */
  probeUnconfirmed(): void {
    if (this.#context.suspicions.size === 0) return
    const [member] = this.#context.draw(1, this.#context.suspicions.withoutAccuser())
    if (member !== undefined) this.begin(member, false)
  }

  /** Falls back to indirect pings and TCP after the direct ping has timed out. */
  pingTimedOut(token: number): void {
    const probe = this.#probes.get(token)
    if (probe === undefined) return
    const { member } = probe
    const { self, settings, datagrams } = this.#context
    const isHelper = (one: MemberRow) => one !== self && one !== member && isReachable(one.state)
    for (const helper of this.#context.sampleNear(settings.indirectProbes, isHelper)) {
      probe.helpers.add(helper)
      probe.silent.add(helper)
      this.#packets.sendTo(helper, messageType.pingReq, token, { target: member.signed.shortId })
    }
    const addresses = this.#packets.endpointsOf(member).length
    for (let attempt = 1; datagrams && attempt < addresses; attempt++) {
      probe.ambiguous = true
      this.#packets.sendTo(member, messageType.ping, token, { target: member.signed.shortId, attempt })
    }
    this.#connect(token, probe)
  }

  /** Handles a direct or relayed ack. Returns false if it matches no running probe. */
  acknowledged(token: number, from: MemberRow | undefined): boolean {
    const probe = this.#probes.get(token)
    if (from === undefined) return false
    if (probe === undefined) {
      const failed = this.#failed.get(from)
      const tookMs = this.#context.nowMs - (failed?.startedMs ?? 0)
      if (failed?.token === token && tookMs <= maxLateAckMs) addRtt(from, tookMs)
      return false
    }
    if (from !== probe.member && !probe.helpers.has(from)) return false
    if (from === probe.member && !probe.ambiguous) addRtt(probe.member, this.#context.nowMs - probe.startedMs)
    this.#succeed(token, probe)
    return true
  }

  /** Handles a nack, which shows that this node can reach the helper. */
  nackReceived(token: number, helper: MemberRow | undefined): void {
    if (helper !== undefined) this.#probes.get(token)?.silent.delete(helper)
  }

  connected(token: number, result: TcpProbeResult): void {
    const probe = this.#probes.get(token)
    if (probe === undefined) return
    probe.tcp = result
    if (result === 'answered') {
      const { datagrams, nowMs } = this.#context
      if (datagrams) this.#context.observe('probe-tcp-only')
      else addRtt(probe.member, nowMs - probe.startedMs)
      this.#succeed(token, probe)
    } else if (result === 'refused') this.#endIn(token, probe, this.#context.settings.refusedGraceMs)
    else if (result === 'accepted')
      this.#endIn(token, probe, this.#context.health.stretch(this.#context.settings.acceptedGraceMs))
  }

  /** Ends an unanswered probe and marks the member as suspect or stalled. */
  timedOut(endToken: number): void {
    const token = this.#tokenByEnd.get(endToken)
    const probe = token === undefined ? undefined : this.#probes.get(token)
    if (token === undefined || probe === undefined) return
    this.#forget(token, probe)
    const { member, tcp } = probe
    if (!isLive(member.state)) return
    this.#context.observe('probe-failed')
    this.#failed.set(member, { token, startedMs: probe.startedMs })
    const missedNacks = [...probe.silent].filter((helper) => !this.#isSuspectedByOthers(helper)).length
    if (tcp !== 'refused') this.#context.health.adjust(probe.helpers.size === 0 ? 1 : missedNacks)
    const state = tcp === 'accepted' ? 'stalled' : 'suspect'
    const accusation = { accusers: [this.#context.own.shortId], refused: tcp === 'refused' ? 1 : 0 }
    this.#updates.conclude(member, state, accusation)
  }

  /** Drops all probes without suspecting their targets, as needed after this node was suspended. */
  abandonAll(): void {
    for (const [token, probe] of this.#probes) this.#forget(token, probe)
  }

  /** Extends all probes after a local stall, because responses may be waiting in socket buffers. */
  extendAll(byMs: number): void {
    const { nowMs } = this.#context
    for (const [token, probe] of this.#probes)
      this.#endIn(token, probe, Math.max(0, probe.endMs - nowMs) + byMs)
  }

  /**
   * A missing nack from a helper that other nodes also suspect must not affect local health. Otherwise, detecting the
   * loss of half the cluster would take minutes.
   */
  #isSuspectedByOthers(helper: MemberRow): boolean {
    if (!isReachable(helper.state)) return true
    const accusers = helper.suspicion?.accusers ?? []
    return accusers.some((accuser) => accuser !== this.#context.self)
  }

  #connect(token: number, probe: Probe): void {
    if (probe.tcp !== undefined) return
    probe.tcp = 'pending'
    const { settings, nowMs } = this.#context
    const { record, shortId } = probe.member.signed
    const end =
      probe.startedMs + this.#timeoutMs(probe.member, settings.probeTimeoutMs + settings.indirectTimeoutMs)
    const timeoutMs = Math.max(100, 0.9 * (end - nowMs))
    this.#context.emit({
      type: 'tcp-probe',
      to: record.peerId,
      endpoints: this.#packets.endpointsOf(probe.member),
      registryPort: record.registryPort,
      body: this.#packets.encodeWithGossip(messageType.ping, token, probe.member, shortId),
      token,
      timeoutMs,
      answerTimeoutMs: timeoutMs + this.#context.health.stretch(settings.acceptedGraceMs),
    })
  }

  /** Scales a timeout by local health, or for a distant member so that the direct ping has 1.5 round trips. */
  #timeoutMs({ rttMs = 0 }: MemberRow, baseMs: number): number {
    const { health, settings } = this.#context
    return Math.max(health.stretch(baseMs), (baseMs * 1.5 * rttMs) / settings.probeTimeoutMs)
  }

  #endIn(token: number, probe: Probe, afterMs: number): void {
    this.#tokenByEnd.delete(probe.endToken)
    probe.endMs = this.#context.nowMs + afterMs
    probe.endToken = this.#context.schedule('probe', afterMs)
    this.#tokenByEnd.set(probe.endToken, token)
  }

  #succeed(token: number, probe: Probe): void {
    this.#forget(token, probe)
    this.#context.health.adjust(-1)
    this.#context.suspicions.postpone(probe.member)
  }

  #forget(token: number, probe: Probe): void {
    this.#probes.delete(token)
    this.#tokenByMember.delete(probe.member)
    this.#tokenByEnd.delete(probe.endToken)
  }
}

/** Exponentially smoothed with weight 1/8, as TCP does it (RFC 6298 §2). */
function addRtt(member: MemberRow, sampleMs: number): void {
  const { rttMs = sampleMs } = member
  member.rttMs = rttMs + (sampleMs - rttMs) / 8
}
