import type { ExplainView } from '../../base/core/activity-view.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import type { PrefetchView } from '../../base/core/ops-view.ts'
import { tryParseReference } from '../../base/core/reference.ts'

/** Adds a step for each prefetch of a build that any node has under the name, because a moved tag may still have its old build here. */
export function withPrefetches(
  view: ExplainView,
  catalog: Pick<CatalogService, 'eachTag'> | undefined,
  prefetches: readonly PrefetchView[] = [],
): ExplainView {
  if (prefetches.length === 0) return view
  const { registry, repository, tag = 'latest', digest } = tryParseReference(view.query) ?? {}
  const builds = [digest ?? view.digest]
  for (const one of (digest === undefined && catalog?.eachTag()) || [])
    if (one.registry === registry && one.repository === repository && one.tag === tag) builds.push(one.digest)
  const isOfImage = ({ reference }: PrefetchView) => builds.some((build) => reference.endsWith(`@${build}`))
  const steps = prefetches.filter(isOfImage).map(
    ({ reference, workload, state, reason }) =>
      ({
        step: 'content',
        state: state === 'skipped' ? 'warning' : 'good',
        code: 'prefetch',
        text: `the prefetch of ${reference} for ${workload} is ${state}${reason === undefined ? '' : `: ${reason}`}`,
      }) as const,
  )
  return { ...view, steps: [...view.steps, ...steps] }
}
