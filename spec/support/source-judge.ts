import { defaultRegistryLimits } from '../../lib/registry/limits.ts'
import { SourceJudge, type SourceJudgeOptions } from '../../lib/routing/source-judge.ts'
import { systemClock } from '../../lib/system/clock.ts'
import { seededRng } from '../sim/random.ts'
import { fakeCatalog, fakeMembership, recordingLog, recordingMetrics } from './fake-cluster.ts'

/** A real judge with default settings. Unless specified, the cluster has no other node and no registry is reachable. */
export function testJudge(options: Partial<SourceJudgeOptions> = {}): SourceJudge {
  return new SourceJudge({
    catalog: fakeCatalog({ registries: [] }),
    membership: fakeMembership([]),
    settings: () => ({ stallTimeoutMs: defaultRegistryLimits.stallTimeoutMs, isMetered: false }),
    isReachable: async () => false,
    measure: async () => ({ access: 'absent', bytesPerSecond: 0, isSustained: false, durationMs: 0 }),
    clock: systemClock,
    rng: seededRng(1),
    log: recordingLog(),
    metrics: recordingMetrics(),
    ...options,
  })
}
