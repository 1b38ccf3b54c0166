import type { ImageView, NodeView } from '../../base/core/ops-view.ts'
import { type OutageReadiness, outageReadiness } from '../../base/core/outage-readiness.ts'
import type { Clock } from '../../base/core/ports.ts'
import { shareRunning } from '../../base/system/shared-reads.ts'
import type { ClusterLoad } from '../../mirror/activity/cluster-load.ts'
import { isLongList } from './outage-outlook.ts'

/** This keeps the counts for all viewers below about 3 % of a core. */
const validMsPerImage = 3

export interface OutageCountSources extends Pick<NodeView, 'listImages'>, Pick<ClusterLoad, 'unlisted'> {
  readonly startupImages: () => readonly string[]
  readonly bootReadiness?: (images: readonly ImageView[]) => OutageReadiness['bootEntry']
  readonly clock: Clock
}

/** Returns `NodeView.outage`. A count examines every image, so concurrent viewers share one, and that of a long list is cached. */
export function outageCounter(sources: OutageCountSources): () => Promise<OutageReadiness> {
  const { clock } = sources
  const countOnce = shareRunning(count)
  let cached: { readonly result: OutageReadiness; readonly untilMs: number } | undefined

  async function count(): Promise<OutageReadiness> {
    const [{ items, total }, { images: unlisted, unreportedNodes }] = await Promise.all([
      sources.listImages({}),
      sources.unlisted(),
    ])
    const counts = outageReadiness(items, unlisted, sources.startupImages())
    const bootEntry = sources.bootReadiness?.(items)
    const result = {
      ...counts,
      ...(bootEntry && { bootEntry }),
      ...(unreportedNodes > 0 && { unreportedNodes }),
    }
    if (isLongList(total)) cached = { result, untilMs: clock.monotonicMs() + total * validMsPerImage }
    return result
  }

  return async () => {
    if (cached !== undefined && clock.monotonicMs() < cached.untilMs) return cached.result
    return countOnce()
  }
}
