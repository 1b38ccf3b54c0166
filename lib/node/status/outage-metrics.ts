import type { OutageReadiness } from '../../base/core/outage-readiness.ts'
import { isReachable } from '../../base/core/peer.ts'
import type { Metrics } from '../../base/core/ports.ts'
import type { StatusSources } from './status-sources.ts'

const intervalMs = 60_000

/**
 * Returns a function that updates `starling_outage_images` for a scrape, without waiting. The count covers the cluster and reads each
 * image's manifest, so only the live node with the lowest peer ID does it. The others report 0.
 */
export function outageMetrics(
  outage: () => Promise<OutageReadiness>,
  { mirror, settings, clock }: Pick<StatusSources, 'mirror' | 'settings' | 'clock'>,
  metrics: Metrics,
): () => void {
  let last: OutageReadiness | undefined
  let dueMs = Number.NEGATIVE_INFINITY

  function isResponsible(): boolean {
    const membership = mirror.network()?.membership
    if (membership === undefined || settings.current().config.keepUsed === undefined) return false
    const own = membership.self().record.peerId
    return !membership.members().some(({ state, record }) => record.peerId < own && isReachable(state))
  }

  async function count(): Promise<void> {
    dueMs = Number.POSITIVE_INFINITY
    last = await outage().catch(() => undefined)
    dueMs = clock.monotonicMs() + intervalMs
  }

  return () => {
    if (!isResponsible()) last = undefined
    else if (clock.monotonicMs() >= dueMs) void count()
    metrics.set('starling_outage_images', last?.ready ?? 0, { state: 'ready' })
    metrics.set('starling_outage_images', last?.notReady.length ?? 0, { state: 'not-ready' })
    metrics.set('starling_outage_images', last?.unknown ?? 0, { state: 'unknown' })
  }
}
