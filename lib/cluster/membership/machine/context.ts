import type { Endpoint, MemberRecord } from '../../../base/core/peer.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Rng } from '../../../base/core/ports.ts'
import { endpointsToTry } from '../../../base/core/reach.ts'
import type { Effect, Observation, TimerKind } from './events.ts'
import { GossipQueue } from './gossip-queue.ts'
import { LocalHealth } from './health.ts'
import type { MemberUpdate } from './messages.ts'
import { OutdatedNodes } from './outdated-nodes.ts'
import type { SignedRecord } from './record.ts'
import type { MemberRow } from './row.ts'
import type { MembershipSettings } from './settings.ts'
import { Suspicions } from './suspicions.ts'
import { MemberTable } from './table.ts'

/**
 * Fraction of a zone-aware sample taken from the local zone. The rest comes from all zones, which keeps them connected.
 */
const ownZoneShare = 2 / 3
/** Number of random draws to find members in the local zone. It suffices if the zone has a tenth of the members. */
const zoneAttempts = 32

/** The shared state of one membership machine. The protocol rules are in the classes that use it. */
export class MachineContext {
  readonly settings: MembershipSettings
  readonly table = new MemberTable()
  readonly suspicions = new Suspicions(this)
  readonly outdated = new OutdatedNodes(this)
  readonly gossipQueue = new GossipQueue<MemberRow>()
  readonly health: LocalHealth
  readonly rng: Rng
  readonly self: MemberRow
  /** Returns a member's addresses in order of preference. */
  readonly endpointsOf: (record: MemberRecord) => readonly Endpoint[]
  /** Monotonic time of the current event. */
  nowMs = 0
  datagrams = true
  /** Connected peers. Updated only while UDP is unavailable. */
  connectedPeers: readonly PeerId[] = []
  /** The cluster's clock is this much ahead of `nowMs`. */
  #clockOffsetMs = 0
  #effects: Effect[] = []
  #token = 0

  constructor(options: {
    settings: MembershipSettings
    self: SignedRecord
    incarnation: number
    rng: Rng
    endpointsOf?: MachineContext['endpointsOf'] | undefined
  }) {
    this.settings = options.settings
    this.health = new LocalHealth(options.settings.maxLocalHealth)
    this.rng = options.rng
    this.self = this.table.add(options.self, 'alive', options.incarnation, 0)
    this.endpointsOf = options.endpointsOf ?? (({ p2p }) => endpointsToTry(p2p, { own: this.own.record.p2p }))
  }

  emit(effect: Effect): void {
    this.#effects.push(effect)
  }

  observe(what: Observation): void {
    this.#effects.push({ type: 'observed', what })
  }

  /** Requests a timer and returns its token. */
  schedule(kind: TimerKind, afterMs: number, token = this.nextToken()): number {
    this.#effects.push({ type: 'schedule', timer: { kind, token, atMs: this.nowMs + afterMs } })
    return token
  }

  /** Returns a nonzero token. Tokens repeat only after the 32-bit counter wraps. */
  nextToken(): number {
    this.#token = (this.#token % (2 ** 32 - 1)) + 1
    return this.#token
  }

  /**
   * A loosely synchronized cluster clock that aligns probe rounds. Each node adopts the highest reading that it
   * receives. It is unrelated to wall-clock time.
   */
  get clockMs(): number {
    return Math.max(0, Math.floor(this.nowMs + this.#clockOffsetMs))
  }

  observeClock(readingMs: number): void {
    this.#clockOffsetMs = Math.max(this.#clockOffsetMs, readingMs - this.nowMs)
  }

  /** Starts the cluster clock at 0. Readings from peers move it forward. */
  startClock(): void {
    this.#clockOffsetMs = -this.nowMs
  }

  takeEffects(): Effect[] {
    const effects = this.#effects
    this.#effects = []
    return effects
  }

  /** This node's current signed record. */
  get own(): SignedRecord {
    return this.self.signed
  }

  get leaving(): boolean {
    return this.self.state === 'left'
  }

  /** Builds the update that describes a member's current state. */
  updateOf(member: MemberRow): MemberUpdate {
    const { signed, incarnation, state, suspicion } = member
    const update = { shortId: signed.shortId, incarnation, state, hash: signed.hash }
    if (suspicion === undefined || suspicion.accusers.length === 0) return update
    const accusers = suspicion.accusers.map((accuser) => accuser.signed.shortId)
    return { ...update, accusers, refused: suspicion.refused }
  }

  /** Samples up to `count` distinct, eligible, connected members uniformly. */
  sampleConnected(count: number, isEligible: (member: MemberRow) => boolean): MemberRow[] {
    const connected = this.connectedPeers.flatMap((peerId) => this.table.findPeer(peerId) ?? [])
    return this.draw(count, connected.filter(isEligible))
  }

  /** Removes up to `count` random members from `rest` and returns them. */
  draw(count: number, rest: MemberRow[]): MemberRow[] {
    const drawn: MemberRow[] = []
    while (drawn.length < count && rest.length > 0)
      drawn.push(...rest.splice(Math.floor(this.rng.next() * rest.length), 1))
    return drawn
  }

  /** Like `sample`, but prefers members in this node's zone. */
  sampleNear(count: number, isEligible: (member: MemberRow) => boolean): MemberRow[] {
    const { zone } = this.own.record
    const isNear = (member: MemberRow) => member.signed.record.zone === zone && isEligible(member)
    const near = zone === '' ? [] : this.#pick(Math.floor(count * ownZoneShare), zoneAttempts, isNear)
    const anywhere = this.sample(
      count - near.length,
      (member) => !near.includes(member) && isEligible(member),
    )
    return [...near, ...anywhere]
  }

  /**
   * Samples up to `count` distinct, eligible, live members uniformly. It scans the table only if random draws find too
   * few.
   */
  sample(count: number, isEligible: (member: MemberRow) => boolean): MemberRow[] {
    const picked = this.#pick(count, 8 * count, isEligible)
    if (picked.length === count) return picked
    const rest = this.table.live.filter((member) => !picked.includes(member) && isEligible(member))
    return [...picked, ...this.draw(count - picked.length, rest)]
  }

  /** Makes up to `attempts` random draws to find `count` distinct, eligible, live members. */
  #pick(count: number, attempts: number, isEligible: (member: MemberRow) => boolean): MemberRow[] {
    const { live } = this.table
    const picked: MemberRow[] = []
    for (let attempt = 0; attempt < attempts && picked.length < count; attempt++) {
      const member = live[Math.floor(this.rng.next() * live.length)]!
      if (!picked.includes(member) && isEligible(member)) picked.push(member)
    }
    return picked
  }
}
