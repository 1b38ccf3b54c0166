import { describeLimit } from '../../base/core/rate-limit.ts'
import type { Reference } from '../../base/core/reference.ts'
import { upTo } from '../../base/system/within.ts'
import type { ExplainedHosts } from './explain-hosts.ts'
import { type Step, stepsOf } from './explain-step.ts'
import type { StatusSources } from './status-sources.ts'
import { waitingText } from './upstream-views.ts'

const recheckMs = 1_000

/** A recorded failure may be a minute old. A registry that has recovered responds well within the wait. */
export async function recheckOutage({ registry }: Reference, { upstream }: StatusSources) {
  await upTo(recheckMs, upstream.health.recheck(registry))
}

/** Explains whether containerd can fall back to the registry. */
export function fallbackStep(
  hosts: ExplainedHosts,
  registry: string,
  sources: StatusSources,
  outage?: string,
): Step {
  const { upstream, settings } = sources
  const stepOf = stepsOf('fallback')
  if (hosts.next.length === 0) {
    const { disableDefaultRegistryEndpoint, blockedRegistries } = settings.current().config
    const why = blockedRegistries.includes(registry)
      ? `: blockedRegistries lists ${registry}`
      : disableDefaultRegistryEndpoint
        ? `: disable-default-registry-endpoint is on, and ${registry} has neither an endpoint nor an entry under configs`
        : ''
    return stepOf('warning', 'no-fallback', `containerd has no fallback${why}`)
  }
  const next = hosts.next.join(', then ')
  const down = upstream.unreachable().find((known) => known.registry === registry)?.problem ?? outage
  if (down !== undefined) {
    return stepOf('bad', 'unreachable', `Starling cannot reach ${next}: ${down}`)
  }
  const limit = upstream.limitOf(registry)
  if (limit !== undefined)
    return stepOf(
      'warning',
      'rate-limited',
      `containerd falls back to ${next}, where Starling meets ${describeLimit(limit)}`,
    )
  const waiting = sources.activity.waiting().flatMap((one) => (one.registry === registry ? one.image : []))
  if (waiting.length > 0)
    return stepOf(
      'warning',
      'available',
      `containerd falls back to ${next}, which is stalled; ${waitingText(waiting)}`,
    )
  return stepOf('good', 'available', `anything that the mirror cannot serve comes from ${next}`)
}
