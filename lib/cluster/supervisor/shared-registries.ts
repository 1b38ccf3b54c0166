import { dirname, join } from 'node:path'
import { readRegistries } from '../../base/config/config-files.ts'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { joinedTrustFolder } from '../../base/config/trust-files.ts'
import { noMirrors } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { readClusterCache } from './cluster-cache.ts'

/** Whether the node is a server or has joined one, and therefore follows the cluster-wide settings. */
export function isJoinedConfig({ trust, dataDir }: NodeConfig): boolean {
  return dirname(trust.psk) === join(dataDir, joinedTrustFolder)
}

/**
 * Reads the effective registries.yaml for CLI commands. Returns no mirrors if the cached cluster settings show that the
 * servers have disabled mirroring.
 * @throws StarlingError, StarlingErrors REGISTRIES_INVALID
 */
export async function readSharedRegistries(config: NodeConfig): Promise<RegistriesPlan> {
  const plan = await readRegistries(config)
  if (!isJoinedConfig(config) || (await readClusterCache(config.dataDir)).embeddedRegistry) return plan
  return { ...plan, mirrors: noMirrors }
}
