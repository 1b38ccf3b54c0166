import { obstructionAdvice } from '../../adapters/upstream/obstruction-advice.ts'
import type { UpstreamView } from '../../base/core/activity-view.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { proxyHint, withoutProxyHint } from '../../base/core/proxy-hint.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { WaitingPull } from '../../mirror/activity/pull-states.ts'
import type { StatusSources } from './status-sources.ts'

/** The registries of the cluster's images, and any other that this node has requested recently. */
export function upstreamViews({
  upstream,
  mirror,
  registryClient,
  activity,
}: Pick<StatusSources, 'upstream' | 'mirror' | 'registryClient' | 'activity'>): UpstreamView[] {
  const network = mirror.network()
  const failures = network?.tags.failures
  // Only a probe through containerd makes an endpoint silent.
  const silent = new Set(registryClient.silentEndpoints().map(({ registry }) => registry))
  const known = upstream.health
    .list()
    .filter(({ state, servedPulls }) => state !== 'unknown' || servedPulls > 0)
    .map((view) => {
      const { registry, state, since = '' } = view
      if (view.reason === undefined) return view
      const reason = withoutProxyHint(view.reason)
      if (state !== 'down') return { ...view, reason }
      if (silent.has(registry) || failures?.hasFailedSince(registry, Date.parse(since)))
        return { ...view, reason, failsForContainerd: true }
      return { ...view, reason, ...(reason !== view.reason && { mayNeedProxy: true }) }
    })
  const waits = activity.waiting()
  const waiting = Map.groupBy(waits, ({ registry }) => registry)
  const held = network?.catalog.summaries().flatMap(({ registry, digests }) => (digests > 0 ? registry : []))
  const others = [...new Set([...(held ?? []), ...waiting.keys()])]
    .filter((registry) => !known.some((one) => one.registry === registry))
    .map((registry) => ({ registry, state: 'unknown', servedPulls: 0, servedPrivatePulls: 0 }) as const)
  return [...known, ...others].map((view) => ({
    ...view,
    ...stallOf(view, waiting.get(view.registry) ?? []),
    failingPulls: failures?.namesIn(view.registry, activity.retryCheck(waits)) ?? [],
  }))
}

/** A pull that waits now outweighs an earlier response. */
function stallOf(
  { state }: Pick<UpstreamView, 'state'>,
  waiting: readonly WaitingPull[],
): Partial<Pick<UpstreamView, 'state' | 'since' | 'waitingPulls'>> {
  if (waiting.length === 0) return {}
  const waitingPulls = [...new Set(waiting.map(({ image }) => image))].sort()
  if (state !== 'up' && state !== 'unknown') return { waitingPulls }
  const since = new Date(Math.min(...waiting.map(({ sinceMs }) => sinceMs))).toISOString()
  return { state: 'stalled', since, waitingPulls }
}

export const waitingText = (images: readonly string[]): string =>
  `these pulls wait for it: ${someOf(images, 3)}`

export function upstreamProblems(upstreams: readonly UpstreamView[]): Problem[] {
  return upstreams.flatMap(({ registry, state, reason: cause = '', mayNeedProxy, waitingPulls = [] }) => {
    if (state === 'down') {
      const summary = `${registry} is unavailable from here, so a pull needs an image that is listed as available offline`
      const fix = mayNeedProxy ? `check the registry and the network; ${proxyHint}` : undefined
      return { ...problem('REGISTRY_UNREACHABLE', { summary, cause }, fix), registry }
    }
    if (state === 'rate-limited') {
      const summary = `${registry} has a rate limit, so a pull may fail unless the cluster holds its image`
      return { ...problem('REGISTRY_RATE_LIMITED', { summary, cause }), registry }
    }
    if (state === 'stalled') {
      const finding = { summary: `${registry} is stalled`, cause: waitingText(waitingPulls) }
      return { ...problem('REGISTRY_STALLED', finding), registry }
    }
    if (state !== 'containerd-only') return []
    const summary = `${registry} responds to containerd, but Starling's own requests fail`
    return { ...problem('REGISTRY_UNREACHABLE', { summary, cause }, obstructionAdvice(cause)), registry }
  })
}
