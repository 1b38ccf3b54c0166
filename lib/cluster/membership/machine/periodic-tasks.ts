import type { PeerId } from '../../../base/core/peer-id.ts'
import type { MachineContext } from './context.ts'
import type { MemberUpdates } from './member-updates.ts'
import { messageType } from './messages.ts'
import type { Packets } from './packets.ts'
import { isLive } from './states.ts'

/**
 * Initial push/pull interval. It is short because gossip is unreliable during a mass join: datagrams from nodes that
 * are not yet attested are dropped.
 */
const firstPushPullMs = 1000
/** The cluster counts as unsettled if more than this fraction of its members joined or died. */
const settlingShare = 0.05
/** Changes of up to this many members never speed up push/pull, because gossip handles them. */
const fewMembers = 3
/** Above this cluster size, the push/pull interval grows with log N to limit its cost. */
const pushPullScale = 32
/**
 * Mean delay, per cluster member, before a push/pull with a member that has returned. It is about 100 times the
 * exchange's duration.
 */
const returnSyncMsPerMember = 1

/** Periodic work: push/pull, pings to dead members that may be back, and removal of those that are long dead. */
export class PeriodicTasks {
  readonly #context: MachineContext
  readonly #packets: Packets
  readonly #updates: MemberUpdates
  #nextPushPullMs = Number.POSITIVE_INFINITY
  #pushPullIntervalMs = firstPushPullMs
  #membersBefore = 1
  /** The number of live members when a change in that number last triggered an early exchange. */
  #liveBefore = 1
  #nextRetryMs = Number.POSITIVE_INFINITY
  #nextForgetMs = Number.POSITIVE_INFINITY
  /** The member that most recently returned from `dead`, while an exchange with it is pending. */
  #returned: PeerId | undefined

  constructor(context: MachineContext, packets: Packets, updates: MemberUpdates) {
    this.#context = context
    this.#packets = packets
    this.#updates = updates
  }

  start(): void {
    const { nowMs, rng, settings, table } = this.#context
    this.#membersBefore = table.size
    this.#liveBefore = table.live.length
    if (table.size > 1) this.#pushPullIntervalMs = settings.pushPullIntervalMs * this.#scale()
    const isAlone = table.size === 1
    this.#nextPushPullMs = nowMs + this.#pushPullIntervalMs * (isAlone ? 0.5 + rng.next() : rng.next())
    this.#nextRetryMs = nowMs + settings.deadRetryIntervalMs * rng.next()
    this.#nextForgetMs = nowMs + forgetIntervalMs
  }

  /** Called once in each probe interval. */
  tick(): void {
    const { nowMs, settings, table } = this.#context
    if (this.#isLargeChange(Math.abs(table.live.length - this.#liveBefore))) {
      this.#liveBefore = table.live.length
      this.#exchangeSoon()
    }
    if (nowMs >= this.#nextPushPullMs) {
      this.#adaptInterval()
      this.#nextPushPullMs = nowMs + this.#jittered(this.#pushPullIntervalMs)
      this.#pushPull()
    }
    if (nowMs >= this.#nextRetryMs) {
      this.#nextRetryMs = nowMs + this.#jittered(settings.deadRetryIntervalMs)
      this.#pingDeadMembers()
    }
    if (nowMs >= this.#nextForgetMs) {
      this.#nextForgetMs = nowMs + forgetIntervalMs
      this.#forget()
    }
  }

  /**
   * Schedules a push/pull with a member that returned from `dead`. When a partition heals, thousands return with the
   * same information, so only one exchange is pending at a time. The random delay lets later exchanges carry the
   * refutations that earlier ones caused.
   */
  planReturnSync(peerId: PeerId): void {
    const { rng, table } = this.#context
    if (this.#returned === undefined)
      this.#context.schedule('return-sync', 2 * returnSyncMsPerMember * table.size * rng.next())
    this.#returned = peerId
  }

  /** Requests the push/pull scheduled by `planReturnSync`. */
  syncWithReturned(): void {
    const peerId = this.#returned
    this.#returned = undefined
    if (peerId === undefined) return
    this.#context.emit({ type: 'push-pull', with: peerId, isExact: true })
    const { table } = this.#context
    if (this.#isLargeChange(table.size - table.live.length)) this.#exchangeSoon()
  }

  /** Whether a change of this many members makes the cluster count as unsettled. */
  #isLargeChange(members: number): boolean {
    return members > Math.max(fewMembers, settlingShare * this.#context.table.size)
  }

  /** Brings the next push/pull forward after many members died or returned, because gossip then misses some updates. */
  #exchangeSoon(): void {
    const { table, nowMs } = this.#context
    this.#pushPullIntervalMs = Math.max(firstPushPullMs, returnSyncMsPerMember * table.size)
    this.#nextPushPullMs = Math.min(this.#nextPushPullMs, nowMs + this.#jittered(this.#pushPullIntervalMs))
  }

  #adaptInterval(): void {
    const { table, settings } = this.#context
    const isSettling = this.#isLargeChange(table.size - this.#membersBefore)
    this.#membersBefore = table.size
    const longestMs = settings.pushPullIntervalMs * this.#scale()
    this.#pushPullIntervalMs = isSettling
      ? firstPushPullMs
      : Math.min(longestMs, 2 * this.#pushPullIntervalMs)
  }

  #pushPull(): void {
    const { self } = this.#context
    const [partner] = this.#context.sample(1, (member) => member !== self && member.state === 'alive')
    if (partner !== undefined)
      this.#context.emit({ type: 'push-pull', with: partner.signed.record.peerId, isExact: false })
  }

  /**
   * Pings a random dead member and the most recent one, since an autoscaled cluster has many that never return. The
   * ping carries the member's `dead` state, so a running member refutes it and a partition heals.
   */
  #pingDeadMembers(): void {
    const dead = [...this.#context.table.rows()].filter(({ state }) => state === 'dead')
    if (dead.length === 0) return
    const latest = dead.reduce((last, member) => (member.sinceMs > last.sinceMs ? member : last))
    for (const member of new Set([latest, ...this.#context.draw(1, dead)])) {
      const target = member.signed.shortId
      this.#packets.sendTo(member, messageType.ping, this.#context.nextToken(), { target })
    }
  }

  #forget(): void {
    const { table, nowMs, settings } = this.#context
    for (const member of table.rows())
      if (!isLive(member.state) && nowMs - member.sinceMs >= settings.deadMemoryMs)
        this.#updates.forget(member)
    this.#context.outdated.forgetSilent()
  }

  #scale(): number {
    const live = this.#context.table.live.length
    return live <= pushPullScale ? 1 : Math.ceil(Math.log2(live / pushPullScale)) + 1
  }

  #jittered(intervalMs: number): number {
    return intervalMs * (0.75 + 0.5 * this.#context.rng.next())
  }
}

const forgetIntervalMs = 60_000
