import type { UpstreamView } from '../../../lib/base/core/activity-view.ts'
import { type Miss, miss } from '../../../lib/base/core/lookup.ts'
import { withProxyHint } from '../../../lib/base/core/proxy-hint.ts'
import { OfferFilter } from '../../../lib/base/core/reference.ts'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import { FailedPulls, type FailedPullsOptions } from '../../../lib/mirror/activity/failed-pulls.ts'
import { obstacleOf } from '../../../lib/mirror/admission/reasons.ts'

export const registry = 'r.test'
export const name = { registry, repository: 'app', reference: '1' }
export const down = { state: 'down', problem: withProxyHint('refused') } as const
export const refused = { state: 'refused', hasCredentials: false } as const
export const declined = (decision?: Parameters<typeof obstacleOf>[1]): Miss => ({
  ...miss(registry, 'private', ''),
  obstacle: decision && obstacleOf(name, decision),
})

export function failuresWith(
  check: TagCheck,
  isHeld: boolean,
  health: Partial<UpstreamView> = {},
  changes: Partial<FailedPullsOptions> = {},
) {
  return new FailedPulls({
    pulls: { unserved: () => undefined },
    check: async () => check,
    isHeld: () => isHeld,
    heldBuilds: () => [],
    repositoryOf: () => ({ isPrivate: false, tags: [] }),
    listPods: undefined,
    originalsOf: (_, asked) => [asked],
    health: {
      list: () => [{ registry, state: 'unknown', servedPulls: 0, servedPrivatePulls: 0, ...health }],
    },
    filter: new OfferFilter(),
    clock: { wallMs: () => 1_000_000, monotonicMs: () => 0 },
    ...changes,
  })
}
