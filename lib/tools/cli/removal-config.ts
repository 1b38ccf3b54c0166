import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError, succeeds, systemErrorCode } from '../../base/core/errors.ts'
import { type CliContext, defaultConfigFile } from './context.ts'
import { plannedConfig } from './planned-config.ts'

/**
 * Reads the configuration to locate containerd's files. If the user already deleted the default file, falls
 * back to the configuration that `starling install` would write on this host.
 * @throws StarlingError, StarlingErrors CONFIG_INVALID
 */
export async function readRemovalConfig(context: CliContext, file: string): Promise<NodeConfig> {
  const { readConfigFile } = await import('../../base/config/config-files.ts')
  try {
    return (await readConfigFile(file, undefined, { skipsRemoved: true })).config
  } catch (error) {
    const isGone = error instanceof StarlingError && systemErrorCode(error.cause) === 'ENOENT'
    if (!isGone || file !== defaultConfigFile) throw error
  }
  const { readMachine } = await import('../host-installer/machine.ts')
  const { planFiles } = await import('../host-installer/plan.ts')
  const config = await plannedConfig(planFiles(await readMachine(new Set()), { role: 'agent' }))
  context.note(
    `${file} does not exist, so only ${config.certsDir} is cleaned; for another directory, run starling cleanup --certs-d DIR`,
  )
  return config
}

export async function isNodeRunning(socket: string): Promise<boolean> {
  const { createOpsClient } = await import('../../adapters/ops-client/client.ts')
  return succeeds(createOpsClient(socket).ready())
}
