import type { NodeConfig } from '../../../base/core/config.ts'
import { removeUnusedKeys } from '../../../cluster/supervisor/own-certificates.ts'
import { removeMirrorEntries } from '../../../node/withdraw.ts'

/** Cleans up as a stopping agent does. Unlike `starling cleanup`, this keeps the configured endpoints and registry blocks. */
export async function withdrawStoppedAgent(config: NodeConfig): Promise<void> {
  if (!config.manageHosts) return
  await removeMirrorEntries(config)
  await removeUnusedKeys(config)
}
