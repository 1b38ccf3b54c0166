// Removes the mirror from hosts.toml while this node cannot serve pulls: while it waits for a server at startup, or after a failed start.

import { type ConfigureResult, configureHosts } from '../adapters/hosts-toml/configure.ts'
import { hasBrokenMirrorEntry } from '../adapters/hosts-toml/mirror-access.ts'
import { removeDefaultCopies } from '../adapters/hosts-toml/stopped-hosts.ts'
import type { NodeConfig } from '../base/core/config.ts'
import { describeError } from '../base/core/errors.ts'
import type { Logger } from '../base/core/ports.ts'
import { readSharedRegistries } from '../cluster/supervisor/shared-registries.ts'

/** Removes the mirror from the hosts.toml files that the node manages, if its entry makes pulls fail. Never rejects. */
export async function withdrawIfBroken(config: NodeConfig, log: Logger): Promise<void> {
  if (!config.manageHosts) return
  if (await hasBrokenMirrorEntry(config).catch(() => false)) await withdraw(config, log)
}

/**
 * Cleans up as a shutdown does. A pod in a crash loop is not running when the chart is uninstalled, so it cannot clean up
 * then. Never rejects.
 */
export async function withdrawAfterFailedStart(config: NodeConfig, log: Logger): Promise<void> {
  if (!config.manageHosts) return
  if (!config.removeHostsAtStop) {
    await withdrawIfBroken(config, log)
    // The reason of the failed start is reported, and may also prevent this.
    const removal = readSharedRegistries(config).then((registries) =>
      removeDefaultCopies({ config, registries }),
    )
    return void (await removal.catch(() => {}))
  }
  await withdraw(config, log)
  const { removeUnusedKeys } = await import('../cluster/supervisor/own-certificates.ts')
  await removeUnusedKeys(config).catch((error: unknown) =>
    log.warn({ error: describeError(error) }, "cannot remove this node's keys"),
  )
}

async function withdraw(config: NodeConfig, log: Logger): Promise<void> {
  const { certsDir } = config
  try {
    const { changes } = await removeMirrorEntries(config)
    if (changes.length > 0) log.info({ certsDir }, 'removed the mirror from hosts.toml')
  } catch (error) {
    log.warn({ certsDir, problem: describeError(error) }, 'cannot update hosts.toml')
  }
}

/** @throws StarlingError CONFIG_INVALID, DISK_FULL */
export async function removeMirrorEntries(config: NodeConfig): Promise<ConfigureResult> {
  return configureHosts({
    config,
    registries: await readSharedRegistries(config),
    withoutMirror: true,
    askHostsSupport: async () =>
      (await import('../adapters/containerd-config/running-containerd.ts')).askHostsSupport(config),
  })
}
