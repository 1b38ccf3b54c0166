import { obstructionAdvice } from '../../adapters/upstream/obstruction-advice.ts'
import type { UpstreamView } from '../../base/core/activity-view.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import type { StatusSources } from './status-sources.ts'

/** The registries of the cluster's images, and any other that this node has requested recently. */
export function upstreamViews({
  upstream,
  mirror,
  registryClient,
}: Pick<StatusSources, 'upstream' | 'mirror' | 'registryClient'>): UpstreamView[] {
  const network = mirror.network()
  const failures = network?.tags.failures
  // Only a probe through containerd makes an endpoint silent.
  const silent = new Set(registryClient.silentEndpoints().map(({ registry }) => registry))
  const known = upstream.health
    .list()
    .filter(({ state, servedPulls }) => state !== 'unknown' || servedPulls > 0)
    .map((view) => {
      const { registry, state, since = '', reason = '' } = view
      const hasFailed = silent.has(registry) || failures?.hasFailedSince(registry, Date.parse(since))
      if (state !== 'down' || !hasFailed) return view
      // The rest of the reason is advice on Starling's own proxy.
      return { ...view, reason: reason.replace(/;.*/, ''), failsForContainerd: true }
    })
  const others = (network?.catalog.summaries() ?? [])
    .filter(({ registry, digests }) => digests > 0 && !known.some((one) => one.registry === registry))
    .map(({ registry }) => ({ registry, state: 'unknown', servedPulls: 0, servedPrivatePulls: 0 }) as const)
  return [...known, ...others].map((view) => ({
    ...view,
    failingPulls: failures?.namesIn(view.registry) ?? [],
  }))
}

export function upstreamProblems(upstreams: readonly UpstreamView[]): Problem[] {
  return upstreams.flatMap(({ registry, state, reason }) => {
    const finding = `${registry} is unavailable from here, so a pull needs an image that is listed as available offline: ${reason}`
    if (state === 'down') return { ...problem('REGISTRY_UNREACHABLE', finding), registry }
    if (state !== 'containerd-only') return []
    return problem(
      'REGISTRY_UNREACHABLE',
      `${registry} responds to containerd, but Starling's own requests fail: ${reason?.replace(/;.*/, '')}`,
      obstructionAdvice(reason),
    )
  })
}
