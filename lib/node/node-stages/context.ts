import type { SettingsWatcher } from '../../base/config/settings-watcher.ts'
import { complete, merge } from '../../base/core/compose.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { NodeView } from '../../base/core/ops-view.ts'
import type { Logger } from '../../base/core/ports.ts'
import { createSystemRng, systemClock } from '../../base/system/clock.ts'
import type { ServiceStack } from '../../base/system/service-stack.ts'
import type { KeptImages } from '../../images/keep/keep.ts'
import { Late } from '../late.ts'
import type { Mirror } from '../mirror.ts'
import type { StartOptions } from '../node-types.ts'
import { createMetrics } from '../ops/metrics.ts'

/** The options of `startNode`, with their defaults. */
export type ResolvedStartOptions = Omit<StartOptions, 'configFile'> &
  Required<Pick<StartOptions, 'role' | 'signal'>> & { readonly configFile: string | undefined }

/** All of a node's dependency cycles. */
function createCycles() {
  return {
    /** The settings reload the trust files, and renewed trust files trigger a reload. */
    settings: new Late<SettingsWatcher>('the settings'),
    /** Kept images count their traffic in the activity, which reports the images that are not kept. */
    kept: new Late<KeptImages>('the kept images'),
    /** The features observe the mirror, and use its peer network. */
    mirror: new Late<Mirror>('the mirror'),
    /** The view reads every part, and a server and the activity serve parts of it. */
    view: new Late<NodeView>('the view'),
  }
}

/** Creates the values that every stage of `startNode` receives. A stage adds the services that it starts to `running`. */
export function createNodeContext(
  config: NodeConfig,
  log: Logger,
  options: ResolvedStartOptions,
  running: ServiceStack,
) {
  const clock = systemClock
  const { metrics, ...exporter } = createMetrics(
    complete({
      log,
      spegel: config.metrics.spegelNames ? () => clock.wallMs() : undefined,
      strict: undefined,
      table: undefined,
    }),
  )
  const late = createCycles()
  const ports = { clock, rng: createSystemRng(), log, metrics }
  return {
    options,
    running,
    /** For the parts that follow the current configuration. */
    ports,
    /** The ports, and the configuration at the start. */
    common: merge(ports, { config }),
    exporter,
    late,
    /** Undefined while nothing is shared. A change of the configuration may replace the network. */
    network: () => late.mirror.ifCreated()?.network(),
  }
}

export type NodeContext = ReturnType<typeof createNodeContext>
