import type { NodeConfig } from '../../base/core/config.ts'
import { hasChange, parseRelease } from '../../base/core/versions.ts'
import { type HostsSupport, hostsSupportOf } from '../hosts-toml/hosts-support.ts'
import { ignoresEmptyServer } from '../hosts-toml/k3s-rules.ts'
import { ContainerdClient } from '../stores/containerd/client.ts'
import { probeSocket, probeVersion } from '../stores/containerd/probe.ts'
import { type ContainerdVersion, criPlugins } from './cri-settings.ts'

export interface RunningContainerd {
  readonly version: ContainerdVersion
  /** The patch version, if containerd reports one. */
  readonly patch?: number | undefined
  /** The CRI plugin's initialization error. Undefined if the plugin loaded or is disabled. */
  readonly criProblem: string | undefined
  /** The value of `discard_unpacked_layers`, which containerd reports from 2.4. */
  readonly discardsLayers?: boolean
  readonly ignoresEmptyServer?: boolean
  /** The directory whose TOML files this version loads unless the main file has `imports`. */
  readonly dropInDir?: string | undefined
}

export const defaultDropInDir = '/etc/containerd/conf.d'

/** From 2.2, containerd prints this import as its default. But only 2.3.9, 2.4.4 and their successors load it. */
export function dropInDirOf([major, minor]: ContainerdVersion, patch = 0): string | undefined {
  return hasChange([major, minor, patch], [2, 4, 4], [2, 3, 9]) ? defaultDropInDir : undefined
}

/** Parses `v2.1.9+unknown` as [2, 1]. Undefined if the text contains no version. */
export function parseContainerdVersion(text: string): ContainerdVersion | undefined {
  const release = parseRelease(text)
  return release && [release[0], release[1]]
}

/** Queries the features of hosts.toml that depend on containerd's version. Undefined if containerd is unreachable. */
export async function askHostsSupport({
  store,
}: Pick<NodeConfig, 'store'>): Promise<HostsSupport | undefined> {
  if (store.type !== 'containerd') return undefined
  const running = await askContainerd(store.socket).catch(() => undefined)
  if (running === undefined) return undefined
  const { version, patch, ignoresEmptyServer = false } = running
  return { ...hostsSupportOf(...version, patch), ignoresEmptyServer }
}

/**
 * Queries containerd's version and CRI plugin state.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function askContainerd(socket: string): Promise<RunningContainerd> {
  await probeSocket(socket)
  using client = new ContainerdClient(socket)
  const text = await probeVersion(client, socket)
  const version = parseContainerdVersion(text)
  const patch = parseRelease(text)?.[2]
  const plugins = await client.plugins('io.containerd.cri.v1', 'io.containerd.grpc.v1')
  const ours = [criPlugins.images, criPlugins.old].flatMap(
    (name) => plugins.find(({ type, id }) => `${type}.${id}` === name) ?? [],
  )
  const criProblem = ours.map(({ initErr }) => initErr?.message ?? '').find((message) => message !== '')
  const dropInDir = version && dropInDirOf(version, patch)
  const discards = ours[0]?.exports.DiscardUnpackedLayers
  // A binary without a version is a custom build, and probably recent.
  return {
    version: version ?? [2, 0],
    patch,
    criProblem,
    ...(dropInDir && { dropInDir }),
    ...(ignoresEmptyServer(text) && { ignoresEmptyServer: true }),
    ...(discards !== undefined && { discardsLayers: discards === 'true' }),
  }
}
