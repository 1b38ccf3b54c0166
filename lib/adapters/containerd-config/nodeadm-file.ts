import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { firstReadable } from './containerd-files.ts'
import { type ConfigChange, generatedHeader, settingLines } from './containerd-plan.ts'
import { type ContainerdVersion, criPlugins } from './cri-settings.ts'

/**
 * On EKS, nodeadm regenerates containerd's configuration at every boot, merging the NodeConfigs in this directory (EKS,
 * "Additional information about nodeadm").
 */
export const nodeadmFolder = '/etc/eks/nodeadm.d'

const fileIn = (folder: string) => join(folder, 'zz-starling.yaml')

function nodeConfig([major]: ContainerdVersion, certsDir: string): string {
  const plugin = major < 2 ? criPlugins.old : criPlugins.images
  const lines = settingLines(plugin, certsDir, true)
  const head = [
    'apiVersion: node.eks.aws/v1alpha1',
    'kind: NodeConfig',
    'spec:',
    '  containerd:',
    '    config: |',
  ]
  return [generatedHeader, ...head, ...lines.map((line) => `      ${line}`), ''].join('\n')
}

/**
 * Plans a NodeConfig that preserves the settings across reboots. Empty if it is up to date or the host has no nodeadm.
 */
export async function planNodeadm(
  folder: string,
  version: ContainerdVersion,
  certsDir: string,
): Promise<ConfigChange[]> {
  const path = fileIn(folder)
  const before = await readFile(path, 'utf8').catch(() => undefined)
  const after = nodeConfig(version, certsDir)
  const isPresent = (await firstReadable([folder])) !== undefined
  return isPresent && before !== after ? [{ path, before, after }] : []
}

/** Plans the removal of Starling's NodeConfig. */
export async function removeNodeadm(folder: string): Promise<ConfigChange[]> {
  const path = fileIn(folder)
  const before = await readFile(path, 'utf8').catch(() => '')
  return before.startsWith(generatedHeader) ? [{ path, before, after: undefined }] : []
}
