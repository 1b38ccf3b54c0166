import type { TagName } from '../../base/core/cluster.ts'
import { describeError } from '../../base/core/errors.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import type { RateLimit } from '../../base/core/rate-limit.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import { impossibleDigest, pageProblem, type TagCheck } from '../../base/core/tag-check.ts'
import { within } from '../../base/system/within.ts'
import type { Availability } from './host-response.ts'
import type { RegistryClient } from './registry-client.ts'
import { type HealthObservation, type Origin, RegistryHealth, watchMs } from './registry-health.ts'
import type { TagCheckOptions } from './tag-check.ts'

/** A probe's result is cached for this long. */
export const probeValidMs = 2_000
/**
 * A pull waits this long for a probe, which continues in the background. It covers one connection timeout and a response from the
 * next host, and stays below the five seconds that the data plane allows for a lookup.
 */
export const probeWaitMs = 3_500
/** A probe of the API root may also need a connection to the token server. */
const rootWaitMs = 2 * probeWaitMs
const maxKnown = 1024
/** Retries start at most one probe in this time, because the content may just not exist. */
const missProbeMs = 60_000

/** Tracks whether upstream registries are reachable. Only a pull's `checkTag` takes more than a few seconds. */
export interface UpstreamReach {
  /** Whether containerd can fall back to the registry. */
  isReachable(registry: string): Promise<boolean>
  /** Like `isReachable`, but returns undefined if the registry's hosts are unknown. */
  responds(registry: string): Promise<boolean | undefined>
  /** Requests a tag now, without a cache. Never rejects. */
  checkTag(name: TagName, options?: TagCheckOptions): Promise<TagCheck>
  /** The rate limit that Starling's own requests have met, unless a later host of the registry works. It sends no request. */
  limitOf(registry: string): RateLimit | undefined
  /** All of these requests feed it. */
  readonly health: Pick<RegistryHealth, 'list' | 'isFailing' | 'resolved' | 'recheck' | typeof Symbol.dispose>
  /** The registries that are down, with the reasons. */
  unreachable(): readonly { readonly registry: string; readonly problem: string }[]
  /** Looks for the recovery of every registry and endpoint that is failing. */
  recheck(): void
  /** Records a miss. A later request for the same content suggests that the fallback failed, and triggers a probe. */
  missed(registry: string, target: string): void
  /**
   * Call when containerd has failed to download a part. It tests the registry if every host fails for that part. Never rejects.
   * @returns the description of any diversion
   */
  downloadFailed(
    part: BlobName & { readonly isManifest: boolean },
    tag: string | undefined,
  ): Promise<string | undefined>
}

export interface UpstreamReachOptions {
  readonly client: Pick<
    RegistryClient,
    'probeRegistry' | 'checkTag' | 'recheckTag' | 'recheckEndpoints' | 'downloadFailed' | 'events'
  > & { readonly limits: Pick<RegistryClient['limits'], 'of' | 'registries'> }
  /**
   * The result of `isReachable` for a registry that cannot be probed because its hosts are unknown. True with containerd,
   * which by default tries the registry after the mirror.
   */
  readonly isReachableByDefault: boolean
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

interface Probe {
  /** Resolves when the probe or the wait for it ends. */
  result: Promise<Availability>
  untilMs: number
}

function observationOf(result: TagCheck | Availability): HealthObservation {
  switch (result.state) {
    case 'down':
      return 'limit' in result ? { state: 'up' } : { state: 'down', reason: result.problem }
    case 'up':
    case 'served':
      return { state: 'up' }
    case 'refused':
    case 'missing':
      return { state: 'up', isShallow: true }
    default:
      if ('isDiverted' in result) return { state: 'up', isShallow: true }
      return 'lacksRoute' in result
        ? { state: 'containerd-only', reason: result.problem }
        : { state: 'unknown' }
  }
}

/** A silence is reported for as long as its endpoints are probed. Any other failure is watched only if a pull has met it. */
function watchMsOf(result: TagCheck, { pull, followsPull }: TagCheckOptions): number {
  if ('isSilent' in result) return pull ? Infinity : watchMs
  return pull || followsPull ? watchMs : 0
}

const lateResult = (registry: string) =>
  ({ state: 'down', problem: `${registry} does not respond in time` }) as const
const failureOf = (error: unknown) => ({ state: 'down', problem: describeError(error) }) as const

export function createUpstreamReach(options: UpstreamReachOptions): UpstreamReach {
  const { client, clock, log, metrics } = options
  const probes = createLru<string, Probe>(maxKnown)
  /** The time of the last miss for each registry and target, and of the last resulting request for each registry. */
  const misses = createLru<string, number>(maxKnown)
  const health = new RegistryHealth({
    async request(registry, name, reason) {
      const result = await (name ? client.recheckTag(name) : client.probeRegistry(registry).catch(failureOf))
      // A page that follows another failure may be the login page of a registry that has recovered.
      const page = pageProblem(registry)
      return 'page' in result && (reason ?? page) === page
        ? { state: 'down', reason: page }
        : observationOf(result)
    },
    limits: client.limits,
    onRecovery: (registry) => client.events.emit('recovery', registry),
    clock,
    log,
    metrics,
  })
  client.events.on('response', (registry, isServed) =>
    health.observe(registry, { state: 'up', isShallow: !isServed }),
  )
  client.events.on('recovery', (registry) => void health.recheck(registry))

  function record(registry: string, result: TagCheck | Availability, origin: Origin): void {
    const seen = observationOf(result)
    const isRoot = seen.state === 'up' && origin.name === undefined
    if (seen.state !== 'unknown')
      health.observe(registry, isRoot ? { ...seen, isShallow: true } : seen, origin)
  }

  /** Concurrent callers share the running probe, and its deadline. */
  function probeRoot(registry: string): Promise<Availability> {
    const last = probes.peek(registry)
    if (last !== undefined && clock.monotonicMs() < last.untilMs) return last.result
    metrics.count('starling_upstream_probes_total')
    const finished = client
      .probeRegistry(registry)
      .catch(failureOf)
      .then((result) => {
        Object.assign(probe, { result: Promise.resolve(result), untilMs: clock.monotonicMs() + probeValidMs })
        record(registry, result, {})
        return result
      })
    const probe: Probe = {
      result: within(rootWaitMs, finished).catch(() => {
        const late = lateResult(registry)
        record(registry, late, {})
        return late
      }),
      untilMs: Number.POSITIVE_INFINITY,
    }
    probes.set(registry, probe)
    return probe.result
  }

  /** Returns true at most once in `intervalMs` for each key. */
  function isDue(key: string, intervalMs: number): boolean {
    const nowMs = clock.monotonicMs()
    if (nowMs - (misses.peek(key) ?? -Infinity) < intervalMs) return false
    misses.set(key, nowMs)
    return true
  }

  async function responds(registry: string): Promise<boolean | undefined> {
    const { state } = await probeRoot(registry)
    return state === 'hosts-unknown' ? undefined : state === 'up'
  }

  return {
    responds,
    isReachable: async (registry) => (await responds(registry)) ?? options.isReachableByDefault,
    async checkTag(name, how = {}) {
      const result = await client.checkTag(name, how)
      // No pull may need a hint's repository, or its registry.
      const isInUse = 'isSilent' in result && health.isKnown(name.registry)
      if (how.hint && 'problem' in result && !isInUse) return result
      record(name.registry, result, { name, watchMs: watchMsOf(result, how) })
      return result
    },
    missed(registry, target) {
      const key = `${registry} ${target}`
      const nowMs = clock.monotonicMs()
      const beforeMs = misses.peek(key)
      if (beforeMs !== undefined && nowMs - beforeMs < retryTimings.backOffMs) return
      misses.set(key, nowMs)
      if (beforeMs === undefined || nowMs - beforeMs >= retryTimings.forgetMs) return
      if (isDue(registry, missProbeMs))
        void probeRoot(registry).then((result) => record(registry, result, { watchMs }))
    },
    async downloadFailed(part, tag) {
      const { registry, repository, digest, isManifest } = part
      // The caller cannot group the layers of a pull by digest.
      if (tag === undefined && !isManifest && !isDue(`layers in ${registry}`, retryTimings.backOffMs))
        return undefined
      const { isFailing, diversion } = await client.downloadFailed(part)
      if (isFailing && !health.isFailing(registry) && isDue(`test of ${registry}`, retryTimings.backOffMs)) {
        // Only its storage may have failed, so the test requests a name.
        const name = { registry, repository, tag: tag ?? (isManifest ? digest : impossibleDigest) }
        const result = await within(probeWaitMs, client.recheckTag(name)).catch(() => lateResult(registry))
        record(registry, result, { name, watchMs })
      }
      return diversion
    },
    limitOf: (registry) => client.limits.of(registry),
    health,
    unreachable: () =>
      health
        .list()
        .flatMap(({ registry, state, reason = '' }) =>
          state === 'down' ? { registry, problem: reason } : [],
        ),
    recheck() {
      client.recheckEndpoints()
      for (const { registry } of health.list()) void health.recheck(registry)
    },
  }
}
