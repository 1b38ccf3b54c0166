import { describeError } from '../core/errors.ts'
import { createLru } from '../core/lru.ts'
import type { Clock, Logger, Metrics } from '../core/ports.ts'
import { probeUpstream } from './upstream-probe.ts'

/** A probe's result is cached for this long. */
export const probeValidMs = 2_000
/** A failure is no longer reported after this time without a new probe. */
const problemMs = 60_000
const maxKnown = 1024
const noPlace = 'containerd has no upstream endpoint'
/** A repeated request after this time belongs to a new pull. */
const nextPullMs = 5_000
/** An unreachable registry is probed again at this interval while pulls have recently needed it. */
const recheckMs = 20_000
const neededMs = 600_000

/** Tracks whether upstream registries are reachable. */
export interface UpstreamReach {
  /** Resolves within a few seconds. */
  isReachable(registry: string): Promise<boolean>
  /** The registries whose last probe failed, with the reasons. */
  unreachable(): readonly { readonly registry: string; readonly problem: string }[]
  /** Records a miss. A later request for the same content suggests that the fallback failed, and triggers a probe. */
  missed(registry: string, target: string): void
}

export interface UpstreamReachOptions {
  /** The API URLs at which containerd resolves tags. Empty if the mirror is its only host. */
  readonly sources: (registry: string) => Promise<readonly string[]>
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
  /** Replaces the network probe in tests. */
  readonly probe?: (url: string) => Promise<string | undefined>
}

interface Known {
  readonly answer: Promise<string | undefined>
  untilMs: number
}

export function createUpstreamReach(options: UpstreamReachOptions): UpstreamReach {
  const { sources, clock, log, metrics, probe = probeUpstream } = options
  const known = createLru<string, Known>(maxKnown, (registry) => problems.delete(registry))
  const problems = new Map<string, { readonly problem: string; readonly atMs: number }>()
  /** The time of the first miss for each registry and target. */
  const misses = createLru<string, number>(maxKnown)
  const needed = new Map<string, number>()

  async function lookUntilBack(registry: string): Promise<void> {
    if ((await current(registry).answer) === undefined) {
      // The registry is up, so the content does not exist there. Further requests for it trigger no probes.
      setTimeout(() => needed.delete(registry), problemMs).unref()
      return
    }
    setTimeout(() => {
      const isNeeded = clock.monotonicMs() - (needed.get(registry) ?? 0) < neededMs
      if (isNeeded) void lookUntilBack(registry)
      else needed.delete(registry)
    }, recheckMs).unref()
  }

  /** Returns the reason if none of the URLs is reachable. */
  async function ask(registry: string): Promise<string | undefined> {
    metrics.count('starling_upstream_probes_total')
    try {
      const answers = await Promise.all((await sources(registry)).map(probe))
      return answers.includes(undefined) ? undefined : (answers[0] ?? noPlace)
    } catch (error) {
      return describeError(error)
    }
  }

  function note(registry: string, problem: string | undefined): void {
    const before = problems.get(registry)
    if (problem === undefined) problems.delete(registry)
    else problems.set(registry, { problem, atMs: clock.monotonicMs() })
    if ((before === undefined) === (problem === undefined)) return
    if (problem === undefined) log.info({ registry }, 'a registry can be reached again')
    else
      log.warn(
        { registry, problem },
        'a registry cannot be reached: only images in the cluster can be pulled',
      )
  }

  function current(registry: string): Known {
    const nowMs = clock.monotonicMs()
    const last = known.peek(registry)
    if (last !== undefined && nowMs < last.untilMs) return last
    // Concurrent callers share the running probe.
    const next: Known = { answer: ask(registry), untilMs: Number.POSITIVE_INFINITY }
    known.set(registry, next)
    void next.answer.then((problem) => {
      next.untilMs = clock.monotonicMs() + probeValidMs
      note(registry, problem)
    })
    return next
  }

  return {
    isReachable: async (registry) => (await current(registry).answer) === undefined,
    missed(registry, target) {
      const key = `${registry} ${target}`
      const nowMs = clock.monotonicMs()
      const beforeMs = misses.peek(key)
      if (beforeMs !== undefined && nowMs - beforeMs < nextPullMs) return
      misses.set(key, nowMs)
      if (beforeMs === undefined || nowMs - beforeMs >= neededMs) return
      const isWatched = needed.has(registry)
      needed.set(registry, nowMs)
      if (!isWatched) void lookUntilBack(registry)
    },
    unreachable: () =>
      [...problems]
        // Having no upstream endpoint is intentional, so it is not reported.
        .filter(([, { atMs, problem }]) => clock.monotonicMs() - atMs < problemMs && problem !== noPlace)
        .map(([registry, { problem }]) => ({ registry, problem })),
  }
}
