import { ContainerdClient } from '../stores/containerd/client.ts'
import { methodOf } from '../stores/containerd/protocol.ts'
import { type ConfigFile, criPlugins, type Table, table } from './cri-settings.ts'

/**
 * Queries the running configuration over CRI, for pods that cannot read config.toml. Undefined on failure, and for
 * containerd 2.x, which omits the image settings.
 */
export async function askCriSettings(socket: string): Promise<ConfigFile | undefined> {
  const Status = methodOf<{ verbose: boolean }, { info: Readonly<Record<string, string>> }>(
    'runtime.v1.RuntimeService',
    'Status',
  )
  using client = new ContainerdClient(socket)
  return await client
    .unary(Status, { verbose: true }, undefined)
    .then(({ info }) => settingsFile(JSON.parse(info.config ?? '{}')))
    .catch(() => undefined)
}

/** Converts the JSON configuration from CRI's Status call to the equivalent config.toml. */
export function settingsFile(running: unknown): ConfigFile | undefined {
  const { registry, containerd } = table(running)
  if (registry === undefined) return undefined
  const { configPath, mirrors, configs } = table(registry)
  const plugin = {
    registry: { config_path: configPath, mirrors, configs: withoutNulls(table(configs)) },
    containerd: { discard_unpacked_layers: table(containerd).discardUnpackedLayers },
  }
  return { path: 'config.toml', content: { version: 2, plugins: { [criPlugins.old]: plugin } } }
}

/** Go serializes unset fields as null. */
const withoutNulls = (hosts: Table): Table =>
  Object.fromEntries(
    Object.entries(hosts).map(([host, config]) => [
      host,
      Object.fromEntries(Object.entries(table(config)).filter(([, value]) => value !== null)),
    ]),
  )
