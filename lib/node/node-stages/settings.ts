import { createHostsTomlSync } from '../../adapters/hosts-toml/hosts-toml-sync.ts'
import { readConfig } from '../../base/config/config-files.ts'
import { createSettingsWatcher } from '../../base/config/settings-watcher.ts'
import { complete } from '../../base/core/compose.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { createUpstream } from '../upstream.ts'
import type { NodeContext } from './context.ts'
import type { IdentityStage } from './identity.ts'

/**
 * Starts to watch the configuration, and creates the client for the registries that it names.
 * @param savedConfig the configuration file's content when the start began
 */
export async function loadSettings(
  { common, options, running, late, network }: NodeContext,
  { agent, cloneGuard, credentials, loadTrust }: IdentityStage,
  savedConfig: NodeConfig | undefined,
) {
  const hosts = createHostsTomlSync(
    complete(common, {
      usedRegistries: () => network()?.tags.usedRegistries() ?? [],
      async askHostsSupport(config) {
        const { askHostsSupport } = await import('../../adapters/containerd-config/running-containerd.ts')
        return askHostsSupport(config)
      },
    }),
  )
  const settings = createSettingsWatcher(
    complete(common, {
      configFile: options.configFile,
      savedConfig,
      readConfig: (file) => readConfig(file, options.role),
      sharingAllowed: cloneGuard.sharingAllowed(agent?.sharingAllowed),
      credentials,
      loadCredentials: loadTrust,
      hosts: hosts.snapshot,
    }),
  )
  late.settings.provide(settings)
  await running.start(settings)

  const { registryClient, upstream, probes } = createUpstream(() => settings.current(), common)
  await running.start(probes)
  return { hosts, settings, currentConfig: () => settings.current().config, registryClient, upstream }
}

export type SettingsStage = Awaited<ReturnType<typeof loadSettings>>
