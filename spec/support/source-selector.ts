import type { Clock } from '../../lib/base/core/ports.ts'
import { systemClock } from '../../lib/base/system/clock.ts'
import { defaultRegistryLimits } from '../../lib/mirror/registry/limits.ts'
import { RateService, type RateServiceOptions } from '../../lib/mirror/routing/rates/service.ts'
import { SourceSelector, type SourceSelectorOptions } from '../../lib/mirror/routing/source-selector.ts'
import { seededRng } from '../sim/random.ts'
import { fakeCatalog, fakeMembership, recordingLog, recordingMetrics } from './fake-cluster.ts'

/** The rates of a node whose peers do not respond to requests for theirs. */
export function loneRates(membership: RateServiceOptions['membership'], clock: Clock): RateService {
  return new RateService({
    membership,
    clock,
    originOf: async () => ({}),
    rpc: { handle: () => {}, request: async () => [] },
    file: { load: async () => [], save: async () => {} },
  })
}

/** A real selector with default settings. Unless specified, the cluster has no other node and no registry is reachable. */
export function testSelector(options: Partial<SourceSelectorOptions> = {}): SourceSelector {
  const { membership = fakeMembership([]), clock = systemClock } = options
  return new SourceSelector({
    catalog: fakeCatalog({ registries: [] }),
    membership,
    clock,
    rates: loneRates(membership, clock),
    capacity: { test: async () => {}, hasPassed: () => false },
    ownLink: { test: async () => {}, isFull: () => false },
    downloads: () => ({
      list: async () => [],
      lead: async () => {},
      withdraw: () => {},
      requeue: async () => false,
    }),
    settings: () => ({ stallTimeoutMs: defaultRegistryLimits.stallTimeoutMs, isMetered: false }),
    isReachable: async () => false,
    checkAccess: async () => ({ access: 'absent', durationMs: 0 }),
    readManifest: async () => undefined,
    rng: seededRng(1),
    log: recordingLog(),
    metrics: recordingMetrics(),
    ...options,
  })
}
