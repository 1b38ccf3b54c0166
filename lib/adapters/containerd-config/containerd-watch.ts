import { stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { type CheckLine, mirrorBypassed, wrong } from '../../base/core/check-line.ts'
import type { ContainerdStoreConfig, NodeConfig } from '../../base/core/config.ts'
import { systemErrorCode } from '../../base/core/errors.ts'
import type { Service } from '../../base/core/ports.ts'
import { Poll } from '../../base/system/poll.ts'
import {
  containerdCheck,
  findFiles,
  hostsFolderOf,
  isKnownToKeepLayers,
  sharesCriImages,
} from './containerd-check.ts'
import { containerdConfigFiles, isKnownSocket } from './containerd-files.ts'
import { askContainerd, type RunningContainerd } from './running-containerd.ts'

const intervalMs = 5_000

/** Repeats `containerdCheck` periodically, because other tools also edit containerd's configuration. */
export interface ContainerdWatch extends Service {
  /** The latest results. Empty if the location of the configuration is unknown. */
  lines(): readonly CheckLine[]
  /** Whether containerd is known to keep layers after unpacking. It is determined only with `retainLayers`. */
  keepsLayers(): boolean
  /** Runs the check immediately. */
  look(): Promise<void>
}

/**
 * @param configNow returns the node's current configuration
 * @param file containerd's config.toml; by default, the standard locations are searched
 */
export function createContainerdWatch(configNow: () => NodeConfig, file?: string): ContainerdWatch {
  let lines: readonly CheckLine[] = []
  let isResponding = false
  let keepsLayers = false
  /** Cached daemon information, keyed by the socket's identity so that a restart invalidates it. */
  let known: { readonly socket: string; readonly running: RunningContainerd } | undefined
  /** The inputs of the last check, if it had to query CRI instead of reading files. */
  let reported: { readonly running: RunningContainerd; readonly config: NodeConfig } | undefined

  const isWatched = (store: NodeConfig['store']): store is ContainerdStoreConfig =>
    store.type === 'containerd' &&
    sharesCriImages(store) &&
    (file !== undefined || isKnownSocket(store.socket))

  async function runningAt(path: string): Promise<RunningContainerd | undefined> {
    const { ino, mtimeMs } = await stat(path)
    const socket = `${path} ${ino} ${mtimeMs}`
    if (known?.socket !== socket) known = { socket, running: await askContainerd(path) }
    return known.running
  }

  /** A containerd that does not respond is queried on every poll. */
  function inputs(): string[] | undefined {
    const { store } = configNow()
    if (!isWatched(store)) return []
    const files = file === undefined ? containerdConfigFiles(store.socket) : [file]
    // Watching the directory also covers the usual imported files and the templates of K3s.
    const dirs = [...files.map((path) => dirname(path)), known?.running.dropInDir ?? []].flat()
    return isResponding ? [store.socket, ...dirs] : undefined
  }

  const poll = new Poll(intervalMs, look, inputs)

  async function look(): Promise<void> {
    const config = configNow()
    const { store } = config
    if (!isWatched(store)) {
      lines = []
      keepsLayers = false
      return
    }
    const running = await runningAt(store.socket).catch(() => undefined)
    isResponding = running !== undefined
    // The files cannot be interpreted without the version. The store reports the outage.
    if (running === undefined) return
    // Settings queried over CRI cannot change until containerd restarts.
    const isQueried =
      (await findFiles({ socket: store.socket, file }, running).catch(() => undefined))?.length === 0
    if (isQueried && reported?.running === running && reported.config === config) return
    reported = isQueried ? { running, config } : undefined
    const lazyPulls = config.transfer.lazyPulls
    const { retainLayers } = config
    const place = { socket: store.socket, certsDir: hostsFolderOf(config), file, lazyPulls, retainLayers }
    keepsLayers = retainLayers && (await isKnownToKeepLayers(place, running))
    lines = await containerdCheck(place, running).catch((error: Error) =>
      // An unreadable file proves nothing, but invalid TOML will prevent containerd from restarting.
      systemErrorCode(error.cause) === undefined
        ? [{ what: 'containerd', ...wrong('CONTAINERD_CONFIG_INVALID', error.message, mirrorBypassed) }]
        : [],
    )
  }

  return {
    lines: () => lines,
    keepsLayers: () => keepsLayers,
    look: () => poll.now(),
    async start() {
      await poll.now()
      poll.start()
    },
    stop: () => poll.stop(),
  }
}
