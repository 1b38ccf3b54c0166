import type { MembershipService } from '../../base/core/cluster.ts'
import type { AvoidCause } from '../../base/core/lookup.ts'
import type { AvoidedView } from '../../base/core/ops-view.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Metrics } from '../../base/core/ports.ts'

const descriptions: Readonly<Record<AvoidCause, string>> = {
  failed: 'its last request failed, so other holders are tried first',
  'slower-than-peer': 'another peer is much faster, so other holders are tried first',
  'slower-than-registry': 'the registry is much faster, and is preferred if it serves the image',
  unresponsive: 'its requests time out, so the registry is preferred if it is reachable',
}

/** Describes a peer's penalty for the API, and converts its monotonic times to the wall clock. */
export function avoidedView(
  penalty: { readonly cause: AvoidCause; readonly sinceMs: number; readonly untilMs: number } | undefined,
  clock: Clock,
): AvoidedView | undefined {
  if (penalty === undefined) return undefined
  const time = (ms: number) => new Date(ms - clock.monotonicMs() + clock.wallMs()).toISOString()
  const { cause, sinceMs, untilMs } = penalty
  return { cause, reason: descriptions[cause], since: time(sinceMs), until: time(untilMs) }
}

/** Sets the gauge of each avoided peer, and resets those of peers that are in use again. */
export function setAvoidedMetrics(metrics: Metrics, network: AvoidedSources, wallMs: number): void {
  const current = network.membership.members().flatMap(({ record }) => {
    const avoided = network.avoidedOf(record.peerId)
    return avoided === undefined
      ? []
      : { labels: { peer: record.name, cause: avoided.cause }, until: avoided.until }
  })
  for (const { labels } of shown.get(metrics) ?? []) metrics.set('starling_avoided_peer_seconds', 0, labels)
  for (const { labels, until } of current)
    metrics.set('starling_avoided_peer_seconds', (Date.parse(until) - wallMs) / 1000, labels)
  shown.set(metrics, current)
}

const shown = new WeakMap<Metrics, readonly { readonly labels: Readonly<Record<string, string>> }[]>()

interface AvoidedSources {
  readonly membership: Pick<MembershipService, 'members'>
  readonly avoidedOf: AvoidedOf
}

export type AvoidedOf = (peerId: PeerId) => AvoidedView | undefined
