import type { NodeConfig } from '../../base/core/config.ts'
import type { Logger } from '../../base/core/ports.ts'
import { deploymentKind } from '../../base/system/deployment-kind.ts'
import { growHeapSlowly } from '../../base/system/memory/heap-growth.ts'
import { mayTuneMemory } from '../../base/system/memory/tuning.ts'
import { type CliContext, exitCodeOf } from './context.ts'
import type { PodStartup } from './pod-startup.ts'

/** Startup and peer discovery usually finish within this time. */
const settledAfterMs = 20_000

/** Runs a node in the foreground until a signal stops it, then exits the process. */
export async function runNode(
  context: CliContext,
  role: 'agent' | 'server',
  configFile: string,
  pod?: PodStartup,
): Promise<void> {
  const { readConfig } = await import('../../base/config/config-files.ts')
  const { createLogger } = await import('../../base/system/logger.ts')
  const config = await readConfig(configFile, role).catch(async (error: unknown) => {
    if (pod === undefined) throw error
    const fallbackLog = createLogger({ level: 'info' })
    await pod.untaintAfterFailure(fallbackLog)
    fallbackLog.flush()
    throw error
  })
  const log = createLogger({ level: config.log.level })
  const { startWatchdog } = await import('../../base/system/watchdog/watchdog.ts')
  startWatchdog()
  const { limitCompiledCode, releaseMemoryWhenQuiet } = await import('../../base/system/memory/release.ts')
  const tunesMemory = mayTuneMemory(process.versions.node, process.env)
  if (tunesMemory) releaseMemoryWhenQuiet(log)
  else log.info({ nodeVersion: process.version }, 'memory tuning is off')
  const { runUntilSignal } = await import('./run-until-signal.ts')
  const code = await runUntilSignal({
    log,
    graceMs: config.shutdownGraceMs,
    exitCodeOf,
    start: async (signal) => {
      if (deploymentKind() === 'pod') await stopAfterLostMount(config, log)
      let pendingReason = (): string | undefined => 'Starling is still starting'
      void pod?.untaint(() => pendingReason(), log, signal)
      // A new node reaches the API server only once kube-proxy runs, and its pods may pull before that. So Starling starts without
      // waiting for the variables from its Node object, and applies them when they arrive.
      const variables = pod?.exportVariables(log, signal)
      const { startNode } = await import('../../node/node.ts')
      await pod?.waitForAddress(variables)
      const lateVariables = pod?.isReadingNode ? variables : undefined
      const current = pod === undefined ? config : await readConfig(configFile, role)
      const port = current.p2p.listen[0]?.port ?? 0
      const node = await startNode(current, log, {
        configFile,
        role,
        signal,
        lateVariables,
        expectedNodes: pod?.expectedNodes(signal),
        listPods: pod?.listPods(signal),
        readNamespace: pod?.readNamespace(signal),
        discoverPeers: pod && ((resolved) => pod.discoverPeers(resolved, port, log, signal)),
      })
      pendingReason = () => (pod?.isReadingNode ? 'the Node is still being read' : node.joinPending())
      if (tunesMemory) {
        limitCompiledCode()
        setTimeout(growHeapSlowly, settledAfterMs).unref()
      }
      return node
    },
  })
  if (code !== 0) await pod?.untaintAfterFailure(log)
  log.flush()
  context.setExitCode(code)
  // Whatever still holds the event loop open must not keep the service manager waiting.
  process.exit(code)
}

/** Older versions of K3s and RKE2 delete `certs.d` when they restart. Only a new container, which the kubelet starts, mounts the new directory. */
async function stopAfterLostMount({ certsDir, store }: NodeConfig, log: Logger): Promise<void> {
  const { watchMounts } = await import('../../base/system/mounts.ts')
  const storePaths = store.type === 'containerd' ? [store.socket, store.contentPath ?? []].flat() : []
  const stopWatching = await watchMounts([certsDir, ...storePaths], (path) => {
    log.warn({ path }, 'the host has replaced a mounted directory; restarting the container')
    process.kill(process.pid, 'SIGTERM')
  })
  // Once the shutdown has begun, the watch must not send another SIGTERM, which would end the process before the shutdown is complete.
  process.once('SIGTERM', stopWatching)
}

export const signalsHelp = `
Signals:
  SIGTERM, SIGINT  Notify peers, wait up to shutdownGrace for transfers, and
                   exit. A second signal exits immediately.
  SIGHUP           Reload the configuration, registries and certificates now.
                   Changes of these files are also detected automatically.`
