import { advice } from '../../../base/core/advice.ts'
import type { InstallFinding } from './facts.ts'
import type { KubeContainerStatus, KubeEvent, PodObject } from './objects.ts'
import { killedExitCode, lastLine, nodeOf } from './rollout.ts'

const agentOf = (pod: PodObject | undefined) =>
  pod?.status.containerStatuses?.find(({ name }) => name === 'starling')

/**
 * Explains each restart of an agent since the `earlier` listing.
 * @param kills the events with the reason `Killing`. A container's status does not show that a probe has ended it.
 */
export function restartFindings(
  earlier: readonly PodObject[],
  pods: readonly PodObject[],
  kills: readonly KubeEvent[],
): InstallFinding[] {
  const counts = new Map(earlier.map((pod) => [pod.metadata.uid, agentOf(pod)?.restartCount]))
  return pods.flatMap((pod) => {
    const { uid } = pod.metadata
    const agent = agentOf(pod)
    if (agent === undefined || agent.restartCount <= (counts.get(uid) ?? 0)) return []
    const cause = causeOf(
      pod,
      agent,
      kills.filter(({ involvedObject }) => involvedObject.uid === uid),
    )
    return { code: 'POD_RESTARTED', node: nodeOf(pod), detail: `Starling was restarted, because ${cause}` }
  })
}

function causeOf(
  { metadata, spec }: PodObject,
  { lastState }: KubeContainerStatus,
  kills: readonly KubeEvent[],
): string {
  const { reason, exitCode, message, startedAt = '' } = lastState?.terminated ?? {}
  if (reason === 'OOMKilled') return `it ran out of memory; raise ${advice.key('resources.limits.memory')}`
  // The kubelet drops the events of a pod that restarts often, so an earlier one also explains a stop by a signal.
  const wasStopped = exitCode === 0 || exitCode === killedExitCode
  const recent = kills.filter(({ lastTimestamp }) => wasStopped || (lastTimestamp ?? '') >= startedAt)
  const kind = (['startup', 'liveness'] as const).find((one) =>
    recent.some((kill) => kill.message.includes(`${one} probe`)),
  )
  if (kind === undefined)
    return `it exited with code ${exitCode ?? 'unknown'}${message ? ` (${lastLine(message)})` : ''}; see kubectl logs --previous -n ${metadata.namespace} ${metadata.name}`
  const threshold = 5 * (spec.containers[0][`${kind}Probe`]?.failureThreshold ?? 3)
  const option = `--set ${kind}Probe.failureThreshold=${threshold}`
  return `its ${kind} probe failed; give it more CPU, or run ${advice.plugin(`install ${option}`)}`
}
