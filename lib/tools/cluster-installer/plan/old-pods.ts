import { advice } from '../../../base/core/advice.ts'
import { isOlder, oldestPeerVersion } from '../../../base/core/versions.ts'
import type { InstallFinding } from './facts.ts'
import type { PodObject } from './objects.ts'

/**
 * Reports the running pods that cannot share a cluster with this version, as the chart does. The pods decide, because a stalled rollout
 * can have left some behind. A pod that is being deleted does not count: on a dead node, it remains for ever.
 */
export function oldPodProblems(pods: readonly PodObject[]): InstallFinding[] {
  const version = pods
    .filter(({ metadata }) => metadata.deletionTimestamp === undefined)
    .flatMap(({ metadata }) => metadata.labels?.['app.kubernetes.io/version'] ?? [])
    .find((one) => isOlder(one, oldestPeerVersion))
  if (version === undefined) return []
  const steps = `run ${advice.plugin('pause')}, then the installation, and then ${advice.plugin('resume')}`
  const detail = `Starling ${version} is running, and versions before ${oldestPeerVersion} must be stopped for an upgrade; with this version's plugin, ${steps}`
  return [{ code: 'UPGRADE_NEEDS_PAUSE', detail }]
}
