import { backoffMs } from '../../base/core/backoff.ts'
import { describeError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { CatalogContext, MirroredRegistry } from './context.ts'
import { hasGap } from './replica/replica-state.ts'
import type { CatalogSynchroniser, SyncOutcome } from './synchroniser.ts'

/** Interval between comparisons when the replica is up to date. */
const idleIntervalMs = 30_000
/** Interval between comparisons after startup, and while they keep finding changes. */
const catchUpIntervalMs = 1_000
/**
 * Number of comparisons without changes that end the startup phase. One is not enough, because the peer may also have
 * just started.
 */
const joinRounds = 5
/** Caps the backoff at four seconds if a peer does not mirror the registry, because it may start soon. */
const maxNotMirrored = 2
/** Delay of the first comparison after a gap: a late message may close it. */
const gapMs = { min: 60, max: 150 }
/** Interval between comparisons while a gap is open. It doubles after each unsuccessful attempt. */
const gapIntervalMs = 125
/** Number of attempts with the peer that revealed a gap. That peer often has the same gap, but repairs it first. */
const samePeerTries = 3
/** The mean number of nodes that open a connection to a returned member, to compare with it. */
const contactsPerReturn = 8

interface SyncPlan {
  readonly mirrored: MirroredRegistry
  /** Monotonic time of the next comparison; infinite where none is scheduled. */
  dueMs: number
  /** A comparison has succeeded since the registry was joined. */
  settled: boolean
  /** Comparisons left at the short interval. */
  rounds: number
  failures: number
  comparing: boolean
  /** The partner of the next comparison; undefined for a random one. */
  next: PeerId | undefined
}

/** Schedules the anti-entropy comparisons of each registry and chooses their peers. */
export class SyncSchedule {
  readonly #context: CatalogContext
  readonly #synchroniser: CatalogSynchroniser
  readonly #plans = new Map<MirroredRegistry, SyncPlan>()
  #started = false

  constructor(context: CatalogContext, synchroniser: CatalogSynchroniser) {
    this.#context = context
    this.#synchroniser = synchroniser
  }

  start(): void {
    this.#started = true
    for (const plan of this.#plans.values()) this.#soon(plan, 0, 200)
  }

  stop(): void {
    this.#plans.clear()
  }

  opened(mirrored: MirroredRegistry): void {
    const plan: SyncPlan = {
      mirrored,
      dueMs: Number.POSITIVE_INFINITY,
      settled: false,
      rounds: joinRounds,
      failures: 0,
      comparing: false,
      next: undefined,
    }
    this.#plans.set(mirrored, plan)
    this.#soon(plan, 0, 200)
  }

  hasCompared(mirrored: MirroredRegistry): boolean {
    return this.#plans.get(mirrored)?.settled === true
  }

  dropped(mirrored: MirroredRegistry): void {
    this.#plans.delete(mirrored)
  }

  /**
   * Schedules comparisons after a member returns, because it may bring changes from the other side of a partition. The
   * usual partners are connected peers, which were on this side, so the first comparison is with that member. In a
   * large cluster, only a sample of the nodes contacts each member, and the others learn the changes from them.
   */
  memberReturned(peer: PeerId): void {
    const isSampled = this.#context.options.rng.next() * this.#context.memberCount() < contactsPerReturn
    for (const plan of this.#plans.values()) {
      if (isSampled && this.#context.mayMirror(peer, plan.mirrored.name)) plan.next ??= peer
      this.#soon(plan, 300, 2_000, 2)
    }
  }

  /** Schedules one comparison to recover any lost announcements of recently joined members. */
  memberJoined(): void {
    for (const plan of this.#plans.values()) this.#soon(plan, 3_000, 6_000, 1)
  }

  /** Schedules a comparison with a peer whose replica may differ. */
  onPeerDiffers(mirrored: MirroredRegistry, peer: PeerId): void {
    const plan = this.#plans.get(mirrored)
    if (plan === undefined) return
    plan.next ??= peer
    this.#soon(plan, 200, 1_000)
  }

  /** Schedules a prompt comparison with the peer whose message revealed a gap. */
  behind(mirrored: MirroredRegistry, from: PeerId): void {
    const plan = this.#plans.get(mirrored)
    if (plan === undefined) return
    plan.next ??= from
    plan.failures = 0
    this.#soon(plan, gapMs.min, gapMs.max)
  }

  /** Schedules a comparison after a random delay, unless one is due sooner. `rounds`: the least number at the short interval. */
  #soon(plan: SyncPlan, minMs: number, maxMs: number, rounds = 0): void {
    plan.rounds = Math.max(plan.rounds, rounds)
    if (!this.#started || plan.comparing || this.#context.isOver(plan.mirrored)) return
    const delayMs = this.#context.between(minMs, maxMs)
    const dueMs = this.#context.options.clock.monotonicMs() + delayMs
    if (plan.dueMs <= dueMs) return
    plan.dueMs = dueMs
    this.#context.timers.after(delayMs, () => {
      if (plan.dueMs !== dueMs || this.#context.isOver(plan.mirrored)) return
      plan.dueMs = Number.POSITIVE_INFINITY
      void this.#compare(plan)
    })
  }

  async #compare(plan: SyncPlan): Promise<void> {
    const { mirrored, next } = plan
    plan.next = undefined
    const peer = next ?? this.#partner(mirrored, plan.rounds > 0 || hasGap(mirrored.state))
    if (peer !== undefined && peer !== this.#context.options.peerId) {
      plan.comparing = true
      const outcome = await this.#compareWith(mirrored, peer, next !== undefined)
      plan.comparing = false
      this.#learnFrom(plan, outcome)
      if (outcome === 'equal' && plan.failures > 0 && plan.failures < samePeerTries) plan.next ??= next
    }
    const { rounds, failures } = plan
    const firstMs = hasGap(mirrored.state) ? gapIntervalMs : rounds > 0 ? catchUpIntervalMs : idleIntervalMs
    const intervalMs = backoffMs(failures, { firstMs, maxMs: idleIntervalMs })
    this.#soon(plan, 0.7 * intervalMs, 1.3 * intervalMs)
  }

  #partner({ name }: MirroredRegistry, isCatchingUp: boolean): PeerId | undefined {
    return this.#context.pick(this.#context.options.partners(name, isCatchingUp))
  }

  async #compareWith(
    mirrored: MirroredRegistry,
    peer: PeerId,
    answering: boolean,
  ): Promise<SyncOutcome | 'failed'> {
    let outcome: SyncOutcome | 'failed'
    try {
      outcome = await this.#synchroniser.compare(mirrored, peer, answering)
    } catch (error) {
      outcome = 'failed'
      this.#context.logger.debug(
        { registry: mirrored.name, peer, error: describeError(error) },
        'catalog synchronization with a peer failed',
      )
    }
    this.#context.options.metrics.count('starling_catalog_comparisons_total', { outcome })
    if (answering) this.#context.options.metrics.count('starling_catalog_repairs_total', { outcome })
    return outcome
  }

  #learnFrom(plan: SyncPlan, outcome: SyncOutcome | 'failed'): void {
    if (outcome === 'equal' || outcome === 'updated') {
      plan.settled = true
      plan.failures = outcome === 'equal' && hasGap(plan.mirrored.state) ? plan.failures + 1 : 0
      plan.rounds = outcome === 'updated' ? Math.max(plan.rounds, 1) : Math.max(0, plan.rounds - 1)
    } else {
      plan.failures =
        outcome === 'not-mirrored' ? Math.min(plan.failures + 1, maxNotMirrored) : plan.failures + 1
    }
    if (plan.next !== undefined) plan.rounds = Math.max(plan.rounds, 1)
  }
}
