import { dirname } from 'node:path'
import type { NodeConfig } from '../../base/core/config.ts'
import type { PlannedFile } from '../host-installer/plan.ts'

/** Parses the configuration that `starling install` would write. The first planned file must be config.yaml. */
export async function plannedConfig([file]: readonly PlannedFile[]): Promise<NodeConfig> {
  const { parseConfig } = await import('../../base/config/config-file.ts')
  const { path = '', text = '' } = file ?? {}
  return parseConfig(text, path, { hostname: 'node', folder: dirname(path) })
}
