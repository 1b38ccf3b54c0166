import { advice } from '../../../base/core/advice.ts'
import type { ChartValues } from './values.ts'

/** Describes in the plan where a new node gets its first images. It offers a boot entry, which needs `manageHosts`. */
export function newNodesText({ bootEntry, startupTaint, containerd }: ChartValues): string {
  if (bootEntry === true)
    return `pull from peers from the start, if their pool has the output of ${advice.plugin('boot-config')}`
  const behaviour = startupTaint
    ? 'wait for Starling if their pool has the startup taint, and pull its image from the registry'
    : 'pull from the registries until Starling runs there'
  const offer =
    containerd?.manageHosts === false ? '' : '; to use peers from the start, add --set bootEntry=true'
  return behaviour + offer
}
