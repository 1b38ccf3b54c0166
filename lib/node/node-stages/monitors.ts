import { createContainerdWatch } from '../../adapters/containerd-config/containerd-watch.ts'
import { complete } from '../../base/core/compose.ts'
import { imageSpaces, watchedDisks } from '../../images/copies/disk-watch.ts'
import { ImportRequests } from '../../images/import/cluster/import-requests.ts'
import { RecentRequests } from '../../mirror/routing/recent-requests.ts'
import { createActivity } from '../activity.ts'
import { createCpuWatch } from '../cpu-watch.ts'
import { createDiskMonitor } from '../disk-monitor.ts'
import { createPodWatch } from '../pod-watch.ts'
import { attemptReach, withReachTest } from '../reach-watch.ts'
import { PullDiagnostics } from '../status/pull-diagnostics.ts'
import { unlistedImages } from '../status/unlisted-images.ts'
import type { NodeContext } from './context.ts'
import type { IdentityStage } from './identity.ts'
import type { ImportsStage } from './imports.ts'
import type { SettingsStage } from './settings.ts'

/** Creates the parts that observe requests, containerd and the machine. */
export function createMonitors(
  { common, options, exporter, late, network }: NodeContext,
  parts: IdentityStage & SettingsStage & ImportsStage,
) {
  const { config, clock, log } = common
  const { settings, currentConfig } = parts
  const activity = createActivity(
    complete({
      importRequests: new ImportRequests(parts.clusterImports.reconciler),
      clock,
      log,
      dataDir: config.dataDir,
      config: currentConfig,
      view: () => late.view.get(),
      network,
      credentials: parts.credentials,
      expectedNodes: options.expectedNodes,
      unlistedImages: () => unlistedImages(late.kept.get().state() ?? {}, settings.current(), clock.wallMs()),
      upstream: parts.upstream,
      moved: exporter.moved,
    }),
  )
  parts.registryClient.events.on('downloaded', (bytes) => activity.count('registry', bytes))
  return {
    requests: new RecentRequests(),
    activity,
    containerd: withReachTest(
      createContainerdWatch(currentConfig),
      complete({
        config: currentConfig,
        connectedMs() {
          const store = network()?.store.status()
          return store?.state === 'connected' ? store.sinceMs : undefined
        },
        attempt: (signal: AbortSignal) => attemptReach(settings.current(), signal),
        log,
      }),
    ),
    pod: createPodWatch({ store: config.store, env: process.env, log }),
    pulls: new PullDiagnostics(
      complete({
        pullLog: activity.pullLog,
        clock,
        mirrors: () => settings.current().mirrors,
        retainsLayers: () => currentConfig().retainLayers,
        connectedMs: () => network()?.store.status().sinceMs,
      }),
    ),
    disks: createDiskMonitor(
      complete({
        disks: () => watchedDisks(currentConfig(), network()?.store.source()),
        snapshotSpace: async () =>
          (await imageSpaces(network()?.store.source())).find(({ disk }) => disk === 'snapshots'),
        deletesCopies: () => late.kept.get().state()?.isDiskShort === true,
        pulls: () => activity.pullLog.pulls(),
        listPods: options.listPods,
        config: currentConfig,
        clock,
      }),
    ),
    cpu: createCpuWatch(
      complete({ clock, starvedAtMs: () => network()?.starvedAtMs(), procDir: undefined, usedMs: undefined }),
    ),
  }
}

export type MonitorsStage = ReturnType<typeof createMonitors>
