import type { ExplainView } from '../../core/activity-view.ts'
import type { PrefetchView } from '../../core/ops-view.ts'
import { tryParseReference } from '../../core/reference.ts'

/** Adds a step for each prefetch of the image's repository, because a moved tag may still resolve to the old build here. */
export function withPrefetches(view: ExplainView, prefetches: readonly PrefetchView[] = []): ExplainView {
  const name = tryParseReference(view.query)
  const isOfImage = ({ reference }: PrefetchView) =>
    name !== undefined && name.digest === undefined
      ? reference.startsWith(`${name.registry}/${name.repository}@`)
      : reference.endsWith(`@${name?.digest ?? view.digest}`)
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
