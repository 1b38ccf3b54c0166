// The composition root. Its stages create and connect a node's services, which stop in the reverse order of their start.

import { readConfig } from '../base/config/config-files.ts'
import { complete, merge } from '../base/core/compose.ts'
import type { NodeConfig } from '../base/core/config.ts'
import { StarlingError } from '../base/core/errors.ts'
import type { NodeView } from '../base/core/ops-view.ts'
import type { Logger } from '../base/core/ports.ts'
import { systemClock } from '../base/system/clock.ts'
import { lockDataDir, removeObsoleteFiles } from '../base/system/data-dir.ts'
import { ServiceStack } from '../base/system/service-stack.ts'
import { joinPendingReason, joinStateOf } from './join-progress.ts'
import { isEmpty, type Mirror } from './mirror.ts'
import { createNodeContext, type NodeContext } from './node-stages/context.ts'
import { createCopiers } from './node-stages/copiers.ts'
import { obtainIdentity } from './node-stages/identity.ts'
import { createImportSources } from './node-stages/imports.ts'
import { createMirror, type NodeParts } from './node-stages/mirror.ts'
import { createMonitors } from './node-stages/monitors.ts'
import { createOps, createView } from './node-stages/ops.ts'
import { loadSettings } from './node-stages/settings.ts'
import type { RunningNode, StartOptions } from './node-types.ts'
import { createProbeServer } from './ops/probe-server.ts'
import { untilReady } from './readiness.ts'
import { withdrawAfterFailedStart, withdrawIfBroken } from './withdraw.ts'

export type { RunningNode, StartOptions }

/**
 * Starts a node. With nothing to mirror it opens no port, only the ops socket, and waits until registries.yaml names a registry.
 * @throws StarlingError where the data directory, a trust file, registries.yaml or a port can't be used; nothing stays open
 */
export async function startNode(
  config: NodeConfig,
  log: Logger,
  options: StartOptions = {},
): Promise<RunningNode> {
  const {
    configFile,
    role = config.role ?? 'agent',
    signal = new AbortController().signal,
    ...others
  } = options
  const startedMs = systemClock.wallMs()
  const running = new ServiceStack(log)
  let isStarting = true
  const savedConfig =
    configFile === undefined ? undefined : await readConfig(configFile, role).catch(() => undefined)

  try {
    await claimDataDir(config, log, running)
    await withdrawIfBroken(config, log)
    const context = createNodeContext(config, log, merge(others, { configFile, role, signal }), running)
    const identity = await obtainIdentity(context)
    const settings = await loadSettings(context, identity, savedConfig)
    const imports = createImportSources(context, settings)
    const monitors = createMonitors(context, merge(identity, settings, imports))
    const copiers = createCopiers(context, merge(identity, settings, imports, monitors))
    const parts = merge(identity, settings, imports, monitors, copiers)
    const mirror = createMirror(context, parts)
    const view = createView(context, complete(parts, { mirror }), { startedMs, isStarting: () => isStarting })

    await startOps(context, parts, view)
    logIfIdle(log, config, parts)
    followSettings(parts, mirror)
    await startSharing(running, parts, mirror)
    isStarting = false
    void options.lateVariables?.then(() => (signal.aborted ? undefined : parts.settings.reloadVariables()))
    await identity.agent?.start()
    log.info({ name: config.node.name, role, peerId: identity.credentials.current().peerId }, 'node started')
    return runningNode(context, parts, view)
  } catch (error) {
    await running.stop()
    // If the data directory is locked, another node is running and still needs its hosts.toml files and keys.
    const isDuplicate = error instanceof StarlingError && error.code === 'DATA_DIR_LOCKED'
    if (!isDuplicate) await withdrawAfterFailedStart(config, log)
    throw error
  }
}

async function claimDataDir({ dataDir }: NodeConfig, log: Logger, running: ServiceStack): Promise<void> {
  const lock = await lockDataDir(dataDir, (error) =>
    log.warn({ error: error.format() }, 'the disk is full: the node starts, but cannot persist new state'),
  )
  running.add({ stop: () => lock.release() })
  await removeObsoleteFiles(dataDir)
}

/** The ops API and the health probes start before the mirror, so that they report its start and its stop. */
async function startOps(context: NodeContext, parts: NodeParts, view: NodeView): Promise<void> {
  const { config, log } = context.common
  await context.running.start(parts.clusterImports, parts.activity, createOps(context, parts, view))
  if (config.health !== undefined)
    await context.running.start(createProbeServer(complete(config.health, { view, log })))
}

function logIfIdle(log: Logger, { registries }: NodeConfig, { settings, agent }: NodeParts): void {
  if (!isEmpty(settings.current().mirrors)) return
  const message =
    agent?.sharingAllowed.current() === false
      ? 'embedded-registry is off on the servers: no port is open; waiting for it to be enabled'
      : 'no registry is mirrored: no port is open; waiting for a change to registries.yaml'
  log.info({ registries }, message)
}

function followSettings({ settings, server, containerd }: NodeParts, mirror: Mirror): void {
  settings.subscribe((next) => {
    void server?.configure(next.config)
    void mirror.reconcile(next)
    void containerd.look()
  })
}

async function startSharing(running: ServiceStack, parts: NodeParts, mirror: Mirror): Promise<void> {
  await running.start(mirror, parts.hosts, parts.containerd, parts.disks, parts.cpu)
  await running.start(parts.imagesFolder, parts.spread, parts.lazyCopies, parts.pod)
  await running.start(parts.prefetch, parts.kept, parts.repair)
}

function runningNode(
  { common: { clock }, running, network }: NodeContext,
  { settings }: NodeParts,
  view: NodeView,
): RunningNode {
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
}
