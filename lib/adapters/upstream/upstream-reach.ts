import type { TagName } from '../../base/core/cluster.ts'
import { describeError } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import { within } from '../../base/system/within.ts'
import type { Availability } from './host-response.ts'
import type { RegistryClient } from './registry-client.ts'
import type { TagCheckOptions } from './tag-check.ts'
import { silenceProblem } from './tag-result.ts'

/** A probe's result is cached for this long. */
export const probeValidMs = 2_000
/**
 * A pull waits this long for a probe, which continues in the background. It covers one connection timeout and a response from the
 * next host, and stays below the five seconds that the data plane allows for a lookup.
 */
export const probeWaitMs = 3_500
/** A probe of the API root may also need a connection to the token server. */
const rootWaitMs = 2 * probeWaitMs
/** A failure is no longer reported after this time without a new probe. */
const problemMs = 60_000
const maxKnown = 1024
/** A repeated request after this time belongs to a new pull. */
const nextPullMs = 5_000
/** An unreachable registry is probed again at this interval while pulls have recently needed it. */
const recheckMs = 20_000
/** A registry counts as recently needed for this long after a repeated miss. */
const neededMs = 600_000

/** Tracks whether upstream registries are reachable. Only a pull's `checkTag` takes more than a few seconds. */
export interface UpstreamReach {
  /** Whether containerd can fall back to the registry. */
  isReachable(registry: string): Promise<boolean>
  /** Like `isReachable`, but returns undefined if the registry's hosts are unknown. */
  responds(registry: string): Promise<boolean | undefined>
  /** Whether the tag must be left to the registry: it serves, denies or lacks the tag, or its hosts are unknown. */
  decidesTag(registry: string, repository: string, tag: string): Promise<boolean>
  /** Requests a tag now, without a cache. Never rejects. */
  checkTag(name: TagName, options?: TagCheckOptions): Promise<TagCheck>
  /** The registries whose last probe failed or whose endpoints are all silent, with the reasons. */
  unreachable(): readonly { readonly registry: string; readonly problem: string }[]
  /** The other registries whose last check has failed, but only for Starling. */
  withoutRoute(): ReturnType<UpstreamReach['unreachable']>
  /** Records a miss. A later request for the same content suggests that the fallback failed, and triggers a probe. */
  missed(registry: string, target: string): void
}

export interface UpstreamReachOptions {
  readonly client: Pick<RegistryClient, 'probeRegistry' | 'probeTag' | 'checkTag' | 'silentEndpoints'>
  /**
   * The result of `isReachable` for a registry that cannot be probed because its hosts are unknown. True with containerd,
   * which by default tries the registry after the mirror.
   */
  readonly isReachableByDefault: boolean
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

type Probed = 'root' | 'tag'

interface Probe {
  /** Resolves when the probe or the wait for it ends. */
  result: Promise<Availability>
  untilMs: number
}

export function createUpstreamReach(options: UpstreamReachOptions): UpstreamReach {
  const { client, clock, log, metrics } = options
  /** By registry, or by image reference. */
  const probes = createLru<string, Probe>(maxKnown)
  const problems = createLru<string, { problem: string; probed: Probed; atMs: number }>(maxKnown)
  const routeProblems = createLru<string, { problem: string; atMs: number }>(maxKnown)
  /** The time of the first miss for each registry and target. */
  const misses = createLru<string, number>(maxKnown)
  const needed = new Map<string, number>()

  async function recheckUntilUp(registry: string): Promise<void> {
    if ((await probeRoot(registry)).state !== 'down') {
      // The registry is up, so the content does not exist there. Further requests for it trigger no probes.
      setTimeout(() => needed.delete(registry), problemMs).unref()
      return
    }
    setTimeout(() => {
      const isNeeded = clock.monotonicMs() - (needed.get(registry) ?? 0) < neededMs
      if (isNeeded) void recheckUntilUp(registry)
      else needed.delete(registry)
    }, recheckMs).unref()
  }

  function record(registry: string, probed: Probed, result: Availability): void {
    routeProblems.delete(registry)
    const before = problems.peek(registry)
    const atMs = clock.monotonicMs()
    if (result.state === 'down') {
      const { problem } = result
      problems.set(registry, { problem, probed, atMs })
      if (before === undefined)
        log.warn({ registry, problem }, 'a registry cannot be reached: pulls that need it will fail')
      return
    }
    // The API root may respond while tags still fail.
    if (
      before === undefined ||
      (probed === 'root' && before.probed === 'tag' && atMs - before.atMs < problemMs)
    )
      return
    problems.delete(registry)
    log.info({ registry }, 'a registry can be reached again')
  }

  /** Concurrent callers share the running probe, and its deadline. */
  function shared(
    registry: string,
    probed: Probed,
    key: string,
    run: (onResponse: () => void) => Promise<Availability>,
  ) {
    const last = probes.peek(key)
    if (last !== undefined && clock.monotonicMs() < last.untilMs) return last.result
    metrics.count('starling_upstream_probes_total')
    const waitMs = probed === 'tag' ? probeWaitMs : rootWaitMs
    let respondedMs = Number.NEGATIVE_INFINITY
    const finished = run(() => {
      respondedMs = clock.monotonicMs()
    })
      .catch((error: unknown) => ({ state: 'down', problem: describeError(error) }) as const)
      .then((result) => {
        Object.assign(probe, { result: Promise.resolve(result), untilMs: clock.monotonicMs() + probeValidMs })
        record(registry, probed, result)
        return result
      })
    const probe: Probe = {
      result: within(waitMs, finished).catch(() => {
        // Responses are still arriving, so the registry is only far away.
        if (clock.monotonicMs() - respondedMs < waitMs / 2) return { state: 'up' } as const
        const late = { state: 'down', problem: `${registry} does not respond in time` } as const
        record(registry, probed, late)
        return late
      }),
      untilMs: Number.POSITIVE_INFINITY,
    }
    probes.set(key, probe)
    return probe.result
  }

  function probeRoot(registry: string): Promise<Availability> {
    return shared(registry, 'root', registry, () => client.probeRegistry(registry))
  }

  async function responds(registry: string): Promise<boolean | undefined> {
    const { state } = await probeRoot(registry)
    return state === 'hosts-unknown' ? undefined : state === 'up'
  }

  return {
    responds,
    isReachable: async (registry) => (await responds(registry)) ?? options.isReachableByDefault,
    async decidesTag(registry, repository, tag) {
      const probe = (onResponse: () => void) => client.probeTag(registry, repository, tag, onResponse)
      const { state } = await shared(registry, 'tag', `${registry}/${repository}:${tag}`, probe)
      return state === 'up' || state === 'hosts-unknown'
    },
    async checkTag(name, how) {
      const result = await client.checkTag(name, how)
      if (result.state === 'down') record(name.registry, 'tag', result)
      else if (result.state !== 'undecided') record(name.registry, 'tag', { state: 'up' })
      else if (result.lacksRoute) {
        problems.delete(name.registry)
        routeProblems.set(name.registry, { problem: result.problem, atMs: clock.monotonicMs() })
      }
      return result
    },
    missed(registry, target) {
      const key = `${registry} ${target}`
      const nowMs = clock.monotonicMs()
      const beforeMs = misses.peek(key)
      if (beforeMs !== undefined && nowMs - beforeMs < nextPullMs) return
      misses.set(key, nowMs)
      if (beforeMs === undefined || nowMs - beforeMs >= neededMs) return
      const isWatched = needed.has(registry)
      needed.set(registry, nowMs)
      if (!isWatched) void recheckUntilUp(registry)
    },
    withoutRoute: () =>
      [...routeProblems].flatMap(([registry, { problem, atMs }]) =>
        clock.monotonicMs() - atMs < problemMs ? { registry, problem } : [],
      ),
    unreachable() {
      const found = new Map<string, string>()
      for (const [registry, { problem, atMs }] of problems)
        if (clock.monotonicMs() - atMs < problemMs) found.set(registry, problem)
      for (const [registry, silent] of Map.groupBy(client.silentEndpoints(), (one) => one.registry))
        if (silent.length === silent[0]?.hostCount) found.set(registry, silenceProblem(registry))
      return [...found].sort().map(([registry, problem]) => ({ registry, problem }))
    },
  }
}
