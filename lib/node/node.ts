// The composition root. It creates a node's services, connects them, and starts and stops them in order.

import { createContainerdWatch } from '../adapters/containerd-config/containerd-watch.ts'
import { createHostsTomlSync } from '../adapters/hosts-toml/hosts-toml-sync.ts'
import { readConfig } from '../base/config/config-files.ts'
import { createSettingsWatcher } from '../base/config/settings-watcher.ts'
import type { NodeConfig } from '../base/core/config.ts'
import { StarlingError } from '../base/core/errors.ts'
import type { NodeView } from '../base/core/ops-view.ts'
import type { Logger } from '../base/core/ports.ts'
import { problemsOf } from '../base/core/problems.ts'
import { createValue } from '../base/core/value.ts'
import { createSystemRng, systemClock } from '../base/system/clock.ts'
import { lockDataDir } from '../base/system/data-dir.ts'
import { ServiceStack } from '../base/system/service-stack.ts'
import { createCopyGuard } from '../cluster/peers/copy-guard.ts'
import { loadCredentials } from '../cluster/trust/files.ts'
import { createDiskWatch, watchedDisks } from '../images/copies/disk-watch.ts'
import { createImageUses } from '../images/copies/image-uses.ts'
import { PullPriority } from '../images/copies/pull-priority.ts'
import { ImportRequests } from '../images/import/cluster/import-requests.ts'
import { createImagesFolder } from '../images/import/images-folder.ts'
import { createClusterImports } from '../images/import/imports.ts'
import { createListPuller } from '../images/import/list-puller.ts'
import { createKeptImages } from '../images/keep/keep.ts'
import { LazyCopies } from '../images/lazy/lazy-copies.ts'
import { NodePrefetch } from '../images/prefetch/prefetch.ts'
import { createNodeRepair } from '../images/repair/repair.ts'
import { createNodeSpread } from '../images/spread/spread.ts'
import { peerActions } from '../mirror/routing/quarantine/release.ts'
import { RecentRequests } from '../mirror/routing/recent-requests.ts'
import type { NetworkObserver, PeerNetwork } from '../mirror/wiring/peer-network-parts.ts'
import { createActivity } from './activity.ts'
import { createCpuWatch } from './cpu-watch.ts'
import { joinPendingReason, joinStateOf } from './join-progress.ts'
import { isEmpty, Mirror } from './mirror.ts'
import { keepIssuedFiles, listsItself, presenceIn } from './node-trust.ts'
import type { RunningNode, StartOptions } from './node-types.ts'
import { combineObservers } from './observer.ts'
import { createMetrics } from './ops/metrics.ts'
import { createProbeServer } from './ops/probe-server.ts'
import { createOpsServer } from './ops/server.ts'
import { outageActions } from './outages.ts'
import { createPodWatch } from './pod-watch.ts'
import { untilReady } from './readiness.ts'
import { createNodeView } from './status/create-view.ts'
import { isOffered } from './status/node-view.ts'
import { PullDiagnostics } from './status/pull-diagnostics.ts'
import { unlistedImages } from './status/unlisted-images.ts'
import { createUpstream } from './upstream.ts'
import { withdrawAfterFailedStart, withdrawIfBroken } from './withdraw.ts'

export type { RunningNode, StartOptions }

/**
 * Starts a node. With nothing to mirror it opens no port, only the ops socket, and waits until registries.yaml names a registry.
 * @throws StarlingError where the data directory, a trust file, registries.yaml or a port can't be used; nothing stays open
 */
export async function startNode(
  config: NodeConfig,
  log: Logger,
  {
    configFile,
    role = config.role ?? 'agent',
    signal = new AbortController().signal,
    discoverPeers,
    expectedNodes,
    listPods,
  }: StartOptions = {},
): Promise<RunningNode> {
  const clock = systemClock
  const rng = createSystemRng()
  const startedMs = clock.wallMs()
  const running = new ServiceStack(log)
  let network: () => PeerNetwork | undefined = () => undefined
  let isStarting = true
  const savedConfig =
    configFile === undefined ? undefined : await readConfig(configFile, role).catch(() => undefined)

  try {
    const lock = await lockDataDir(config.dataDir, (error) =>
      log.warn({ error: error.format() }, 'the disk is full: the node starts, but cannot persist new state'),
    )
    running.add({ stop: () => lock.release() })
    await withdrawIfBroken(config, log)
    const { metrics, spegel, requested, moved, text } = createMetrics({
      log,
      spegel: config.metrics?.spegelNames === false ? undefined : () => clock.wallMs(),
    })
    const common = { config, clock, rng, log, metrics }
    const server =
      role === 'server'
        ? await (await import('../cluster/supervisor/cluster-server.ts')).openClusterServer({
            ...common,
            metricsText: () => view.metrics(),
            presence: () => presenceIn(network()),
            signal,
          })
        : undefined
    if (server !== undefined) await running.start(server)
    const agent =
      server !== undefined || config.join !== undefined
        ? await (await import('../cluster/supervisor/cluster-agent.ts')).openClusterAgent({
            ...common,
            connection: server?.connection,
            signal,
          })
        : undefined
    if (agent !== undefined) running.add(agent)
    const issued = await keepIssuedFiles({ ...common, signal, changed: () => void settings.reload() })
    if (issued !== undefined) running.add(issued)

    const copies = createCopyGuard(common)
    const loadTrust = async ({ trust, node }: NodeConfig) => ({
      ...(issued?.unsaved?.() ?? (await loadCredentials(trust, node.name, clock.wallMs()))),
      // A reload that removes trust.kubelet leaves the Kubernetes CAs in place, so it must not lift this restriction.
      ...(config.trustKubelet !== undefined && { kubeletsOnly: true }),
    })
    const credentials = agent?.credentials ?? createValue(await loadTrust(config))
    const isSelfRevoked = () =>
      [agent, server].some((part) => part?.isRevokedByServer()) || listsItself(credentials.current())
    const hosts = createHostsTomlSync({
      ...common,
      usedRegistries: () => network()?.tags.usedRegistries() ?? [],
      async askHostsSupport(config) {
        const { askHostsSupport } = await import('../adapters/containerd-config/running-containerd.ts')
        return askHostsSupport(config)
      },
    })
    const settings = createSettingsWatcher({
      ...common,
      configFile,
      savedConfig,
      readConfig: (file) => readConfig(file, role),
      sharingAllowed: copies.sharingAllowed(agent?.sharingAllowed),
      credentials,
      loadCredentials: loadTrust,
      hosts: hosts.snapshot,
    })
    await running.start(settings)

    const requests = new RecentRequests()
    const { registryClient, upstream, probes } = createUpstream(() => settings.current(), common)
    await running.start(probes)
    const clusterImports = createClusterImports({
      ...common,
      config: () => settings.current().config,
      dir: process.env.STARLING_IMPORTS_DIR || undefined,
      network: () => network(),
    })
    const activity = createActivity({
      importRequests: new ImportRequests(clusterImports.reconciler),
      clock,
      log,
      dataDir: config.dataDir,
      config: () => settings.current().config,
      view: () => view,
      network: () => network(),
      credentials,
      expectedNodes,
      unlistedImages: () => unlistedImages(kept.state() ?? {}, settings.current(), clock.wallMs()),
      upstream,
      moved,
    })
    const containerd = createContainerdWatch(() => settings.current().config)
    const pod = createPodWatch({ store: config.store, env: process.env, log })
    const spread = createNodeSpread({
      ...common,
      settings,
      credentials,
      network: () => network(),
      upstream,
      registryClient,
      transfers: activity.transfers,
      importedDigest: (name) => clusterImports.reconciler.buildOf(name)?.digest,
      peerPuller: () => createListPuller(settings.current().config),
      emit: (event) => activity.events.add(event),
      limitDownloads: (rate) => mirror.limitDownloads(rate),
      serverCa: server?.serverCa,
    })
    const priority = new PullPriority(clock, () => network()?.flights.hasRoles() === true)
    const uses = createImageUses(() => settings.current().config, common)
    const copying = { ...common, priority, uses, settings, network: () => network(), listPods }
    const prefetch = new NodePrefetch({ ...copying, onUsed: (bytes) => activity.count('peers', bytes) })
    const kept = createKeptImages({
      ...copying,
      imports: () => clusterImports.reconciler.entries(),
      role: agent && role,
      prefetch,
      registryClient,
    })
    const lazyCopies = new LazyCopies({ ...copying, config: () => settings.current().config })
    const repair = createNodeRepair({ ...copying, config: () => settings.current().config, registryClient })
    const pulls = new PullDiagnostics({
      clock,
      mirrors: () => settings.current().mirrors,
      retainsLayers: () => settings.current().config.retainLayers === true,
      connectedMs: () => network()?.store.status().sinceMs,
    })
    const others: Partial<NetworkObserver> = {
      stored(change) {
        clusterImports.stored(change)
        pod.stored(change)
        // Containerd may have restarted with a different configuration.
        if (change.type === 'snapshot') void containerd.look()
      },
      connected(loadNetwork) {
        spread.use(loadNetwork)
        clusterImports.connected(loadNetwork.rpc)
      },
      requested(report) {
        requests.add(report)
        requested(report)
        const { fromPeer, status, registry, path } = report
        if (!fromPeer && status === 404 && registry !== undefined) upstream.missed(registry, path)
      },
    }
    const mirror = new Mirror({
      settings: settings.current(),
      updateHostsToml: (wanted) => hosts.write(wanted),
      parts: {
        ...common,
        role,
        addPeers: async (resolved) =>
          resolved.concat(agent?.peers() ?? (await discoverPeers?.(resolved)) ?? []),
        credentials,
        settings,
        upstream,
        registryClient,
        listPods,
        isSelfRevoked,
        copies,
        importedBuild: (name) => clusterImports.reconciler.buildOf(name),
        trustChanged: () => settings.reload(),
        keepsLayers: containerd.keepsLayers,
        carriers: repair.carriers,
        unfinished: () => prefetch.unfinished(),
        observer: combineObservers(
          [priority, kept.observer, prefetch],
          [activity.observer, pulls, lazyCopies, others],
        ),
      },
    })
    network = () => mirror.network()
    const disks = createDiskWatch(() => watchedDisks(settings.current().config, network()?.store.source()))
    const cpu = createCpuWatch({ clock, starvedAtMs: () => network()?.starvedAtMs() })
    const imports = createImagesFolder({
      ...common,
      config: () => settings.current().config,
      offered: (reference) => {
        const running = network()
        return running !== undefined && isOffered(reference, running)
      },
    })
    const view: NodeView = createNodeView({
      role,
      startedMs,
      clock,
      credentials,
      settings,
      mirror,
      hosts,
      imports,
      disks,
      containerd,
      upstream,
      registryClient,
      activity,
      requests,
      metrics,
      spread,
      pulls,
      cpu,
      cluster: agent,
      copies,
      kept,
      prefetch,
      isSelfRevoked,
      isStarting: () => isStarting,
      startupImages: pod.startupImages,
      importStates: () => clusterImports.reconciler.progress(),
      clusterProblems: () => [
        ...clusterImports.problems(),
        ...pod.problems(),
        ...problemsOf('SERVERS_UNREACHABLE', ...(agent?.problems() ?? [])),
        ...problemsOf('SERVERS_DIVERGED', ...(server?.problems() ?? [])),
        ...problemsOf('CERTIFICATE_RENEWAL_FAILED', ...(issued?.problems() ?? [])),
      ],
      metricsText() {
        spegel?.advertised(network()?.catalog.summaries() ?? [])
        return text()
      },
    })

    const ops = createOpsServer({
      view,
      socket: config.ops.socket,
      listen: config.ops.listen,
      credentials,
      admin: {
        ...server?.admin,
        ...peerActions(() => network()?.quarantine),
        ...outageActions(() => network()),
        ...spread.admin,
        ...kept.admin,
        ...repair.admin,
        ...clusterImports.admin,
      },
      log,
    })
    await running.start(clusterImports, activity, ops)
    if (config.health !== undefined) {
      await running.start(createProbeServer({ view, ...config.health, log }))
    }
    if (isEmpty(settings.current().mirrors)) {
      const message =
        agent?.sharingAllowed.current() === false
          ? 'embedded-registry is off on the servers: no port is open; waiting for it to be enabled'
          : 'no registry is mirrored: no port is open; waiting for a change to registries.yaml'
      log.info({ registries: config.registries }, message)
    }
    settings.subscribe((next) => {
      void server?.configure(next.config)
      void mirror.reconcile(next)
      void containerd.look()
    })
    await running.start(mirror, hosts, containerd, disks, cpu, imports, spread, lazyCopies, pod)
    await running.start(prefetch, kept, repair)
    isStarting = false
    await agent?.start()
    log.info({ name: config.node.name, role, peerId: credentials.current().peerId }, 'node started')

    const listeningMs = clock.monotonicMs()
    let stopped: Promise<void> | undefined
    return {
      view,
      whenReady: ({ signal } = {}) => untilReady(view, () => stopped !== undefined, signal),
      joinPending() {
        const current = network()
        return (
          view.ready().reasons[0] ?? (current && joinPendingReason(joinStateOf(current, clock, listeningMs)))
        )
      },
      reload: () => settings.reload(),
      stop() {
        stopped ??= running.stop()
        return stopped
      },
    }
  } catch (error) {
    await running.stop()
    // If the data directory is locked, another node is running and still needs its hosts.toml files and keys.
    const isDuplicate = error instanceof StarlingError && error.code === 'DATA_DIR_LOCKED'
    if (!isDuplicate) await withdrawAfterFailedStart(config, log)
    throw error
  }
}
