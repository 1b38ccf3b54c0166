import type { UpstreamView } from '../../base/core/activity-view.ts'
import type { TagName } from '../../base/core/cluster.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { describeLimit, type RateLimit } from '../../base/core/rate-limit.ts'

/** An observation is reported for this long, unless the registry is being watched. */
const validMs = { down: 60_000, 'containerd-only': 60_000, up: 600_000, unknown: 0 }
/** A failure is watched for this long, unless the cluster replaces the registry. It covers the kubelet's longest backoff. */
export const watchMs = 300_000
/** The time between rechecks: at least, within `watchMs` of a failure, and later. */
const recheckMs = { min: 2_000, recent: 15_000, idle: 50_000 }
const maxRegistries = 1_024

export interface HealthObservation {
  /** A rate limit counts as `up`. `RegistryHealthOptions.limits` knows when it ends. */
  readonly state: Exclude<UpstreamView['state'], 'rate-limited' | 'stalled'>
  readonly reason?: string
  /** The request has ended at the API root or a login, which may work while pulls fail. */
  readonly isShallow?: boolean
}

/** The request behind an observation. Without a name, it was for the API root. */
export interface Origin {
  readonly name?: TagName | undefined
  /** How long a failure is rechecked. By default it only expires. */
  readonly watchMs?: number
}

export interface ServedPull {
  /** The cluster serves the pull only because the registry has failed. */
  readonly isFallback: boolean
  readonly isPrivate: boolean
}

interface Outage {
  /** The request that has failed. */
  name: TagName | undefined
  failedMs: number
  watchedUntilMs: number
  /** Until then, no anonymous request ends the outage, because only containerd has seen it. */
  heldUntilMs: number
  recheckedMs: number
  timer?: NodeJS.Timeout
}

interface HealthRecord {
  last: HealthObservation
  observedMs: number
  /** Wall clock. */
  sinceMs: number
  /** Set while the state is `down`. */
  outage?: Outage | undefined
  /** The last rate limit, by its `sinceMs`, and its start by the wall clock. */
  limited?: { readonly id: number; readonly sinceMs: number }
  servedPulls: number
  servedPrivatePulls: number
}

export interface RegistryHealthOptions {
  /** Repeats a request, which has last failed for `reason`. Never rejects. */
  readonly request: (
    registry: string,
    name: TagName | undefined,
    reason?: string,
  ) => Promise<HealthObservation>
  readonly limits: { of(registry: string): RateLimit | undefined; registries(): string[] }
  readonly onRecovery: (registry: string) => void
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

/** Keeps one record for each registry, and repeats a failed request until it succeeds. Only reports read it. */
export class RegistryHealth implements Disposable {
  readonly #options: RegistryHealthOptions
  readonly #records = createLru<string, HealthRecord>(maxRegistries)
  #isDisposed = false

  constructor(options: RegistryHealthOptions) {
    this.#options = options
  }

  /** Sorted by name. */
  list(): Omit<UpstreamView, 'failingPulls'>[] {
    const registries = new Set([...this.#records.keys(), ...this.#options.limits.registries()])
    return [...registries].sort().map((registry) => {
      const record = this.#recordOf(registry)
      const limit = this.#limitOf(registry, record)
      const { servedPulls, servedPrivatePulls } = record
      const { state, reason } = limit
        ? { state: 'rate-limited' as const, reason: `Starling's requests meet ${describeLimit(limit)}` }
        : record.last
      const { sinceMs } = (limit && record.limited) ?? record
      const since = state !== 'unknown' && { since: new Date(sinceMs).toISOString() }
      const stage = limit && { limitStage: limit.stage }
      return {
        registry,
        state,
        ...stage,
        ...since,
        ...(reason && { reason }),
        servedPulls,
        servedPrivatePulls,
      }
    })
  }

  isKnown(registry: string): boolean {
    return this.#recordOf(registry).last.state !== 'unknown'
  }

  /** Whether the registry is down or has a rate limit. */
  isFailing(registry: string): boolean {
    const isDown = this.#records.has(registry) && this.#recordOf(registry).outage !== undefined
    return isDown || this.#options.limits.of(registry) !== undefined
  }

  observe(registry: string, seen: HealthObservation, { name, watchMs = 0 }: Origin = {}): void {
    const record = this.#recordOf(registry)
    if (seen.isShallow && record.outage?.name) return void this.recheck(registry)
    this.#update(registry, record, seen)
    const { outage } = record
    if (outage === undefined || seen.state !== 'down') return
    outage.name = name ?? outage.name
    outage.failedMs = record.observedMs
    outage.watchedUntilMs = Math.max(outage.watchedUntilMs, record.observedMs + watchMs)
    this.#schedule(registry, outage)
  }

  /** Call for each pull whose name the cluster resolves. If the pull counts as served, call the result once it is complete. */
  async resolved(name: TagName, { isFallback, isPrivate }: ServedPull): Promise<(() => void) | undefined> {
    const { metrics } = this.#options
    const record = this.#recordOf(name.registry)
    const limit = this.#limitOf(name.registry, record)
    if (!isFallback && record.outage === undefined) return undefined
    if (isFallback && (limit === undefined || limit.isDownloadsOnly))
      await this.#fellBack(name, record, isPrivate)
    return () => {
      record.servedPulls += 1
      if (isPrivate) record.servedPrivatePulls += 1
      metrics.count('starling_pulls_without_registry_total', { access: isPrivate ? 'private' : 'public' })
    }
  }

  async #fellBack(name: TagName, record: HealthRecord, isPrivate: boolean): Promise<void> {
    const { request, clock } = this.#options
    const { registry } = name
    // A public pull also falls back if a working registry has deleted its tag.
    const isKnown = record.outage !== undefined && record.last !== unconfirmed
    const seen = isKnown ? record.last : await request(registry, name)
    const isUnconfirmed = isPrivate && seen.state !== 'down'
    this.observe(registry, isUnconfirmed ? unconfirmed : seen, { name, watchMs: Infinity })
    if (isUnconfirmed && record.outage) record.outage.heldUntilMs = clock.monotonicMs() + validMs.down
  }

  /** Repeats the failed request of a registry that is down. */
  async recheck(registry: string): Promise<void> {
    const { request, clock } = this.#options
    const [record, startedMs] = [this.#recordOf(registry), clock.monotonicMs()]
    const { outage } = record
    if (outage === undefined || this.#isDisposed || startedMs - outage.recheckedMs < recheckMs.min) return
    outage.recheckedMs = startedMs
    this.#schedule(registry, outage)
    const seen = await request(registry, outage.name, record.last.reason)
    if (record.outage === outage) this.#update(registry, record, seen)
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true
  }

  /** Creates the record if necessary, and expires its observation. */
  #recordOf(registry: string): HealthRecord {
    const record = this.#records.get(registry) ?? {
      last: unknown,
      observedMs: 0,
      sinceMs: 0,
      servedPulls: 0,
      servedPrivatePulls: 0,
    }
    this.#records.set(registry, record)
    const untilMs = Math.max(
      record.observedMs + validMs[record.last.state],
      record.outage?.watchedUntilMs ?? 0,
    )
    if (this.#options.clock.monotonicMs() >= untilMs)
      Object.assign(record, { last: unknown, outage: undefined })
    return record
  }

  /** The rate limit of a registry that is not down. A new one restarts the counts, and its end counts as a recovery. */
  #limitOf(registry: string, record: HealthRecord): RateLimit | undefined {
    const { limits, clock } = this.#options
    const limit = record.outage ? undefined : limits.of(registry)
    if (limit !== undefined && limit.sinceMs !== record.limited?.id) {
      const sinceMs = clock.wallMs() - (clock.monotonicMs() - limit.sinceMs)
      Object.assign(record, {
        limited: { id: limit.sinceMs, sinceMs },
        servedPulls: 0,
        servedPrivatePulls: 0,
      })
    } else if (limit === undefined && record.limited) {
      Object.assign(record, { limited: undefined, sinceMs: clock.wallMs() })
    }
    return limit
  }

  #update(registry: string, record: HealthRecord, seen: HealthObservation): void {
    const { clock, log, onRecovery } = this.#options
    const [nowMs, { outage }] = [clock.monotonicMs(), record]
    if (outage && seen.state !== 'down' && nowMs < outage.heldUntilMs) return
    if (seen.state !== record.last.state) record.sinceMs = clock.wallMs()
    Object.assign(record, { last: seen, observedMs: nowMs })
    this.#limitOf(registry, record)
    if (seen.state === 'down' && outage === undefined) {
      Object.assign(record, { limited: undefined, servedPulls: 0, servedPrivatePulls: 0 })
      record.outage = {
        name: undefined,
        failedMs: nowMs,
        watchedUntilMs: 0,
        heldUntilMs: 0,
        recheckedMs: nowMs - recheckMs.min,
      }
      log.warn(
        { registry, problem: seen.reason },
        'a registry cannot be reached: pulls that need it will fail',
      )
    } else if (seen.state !== 'down' && outage !== undefined) {
      record.outage = undefined
      clearTimeout(outage.timer)
      if (seen.state === 'unknown') return
      log.info({ registry }, 'a registry can be reached again')
      onRecovery(registry)
    }
  }

  #schedule(registry: string, outage: Outage): void {
    const nowMs = this.#options.clock.monotonicMs()
    const delayMs = nowMs - outage.failedMs < watchMs ? recheckMs.recent : recheckMs.idle
    clearTimeout(outage.timer)
    if (nowMs + delayMs < outage.watchedUntilMs)
      outage.timer = setTimeout(() => this.recheck(registry), delayMs).unref()
  }
}

const unknown: HealthObservation = { state: 'unknown' }
const unconfirmed: HealthObservation = {
  state: 'down',
  reason: 'pulls with credentials fail, although the registry responds to anonymous requests',
}
