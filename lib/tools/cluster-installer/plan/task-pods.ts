// Temporary DaemonSets that run one command wherever Starling runs. They derive from the chart's DaemonSet, so that they use its
// image, placement and security context.

import type { InspectionRequest } from './facts.ts'
import { type DaemonSetObject, type Named, nameLabel } from './objects.ts'
import { pausedLabel, withoutPauseLabel } from './paused.ts'

export const inspectionName = 'starling-inspect'
export const cleanupName = 'starling-cleanup'
/** The mount point of the host's root directory, here and in the chart's `host-cas` container. */
export const hostRoot = '/host'

interface Task {
  readonly name: string
  readonly args: readonly string[]
  readonly env?: readonly Named[] | undefined
  /** `path` is a directory of the host. */
  readonly mounts: readonly {
    readonly name: string
    readonly path: string
    readonly mountPath: string
    readonly readOnly: boolean
  }[]
  /** Replaces the agent's selector. */
  readonly nodeSelector?: Readonly<Record<string, string>>
}

export function inspectionDaemonSet(agent: DaemonSetObject, request: InspectionRequest): DaemonSetObject {
  return taskDaemonSet(agent, {
    name: inspectionName,
    args: ['installer', 'inspect', JSON.stringify(request)],
    mounts: [{ name: 'host', path: '/', mountPath: hostRoot, readOnly: true }],
  })
}

/**
 * Restores hosts.toml, and unpins the images of the agents' pods. Starts paused, because it must run after they have stopped. Undefined if
 * they do neither.
 * @param nodeSelector the release's, because a patch of the DaemonSet can exclude nodes that have run Starling
 */
export function cleanupDaemonSet(
  agent: DaemonSetObject,
  nodeSelector = agent.spec.template.spec.nodeSelector,
): DaemonSetObject | undefined {
  const certsDir = hostPathOf(agent, 'certs')
  const socket = agent.metadata.annotations?.['starling/pin-socket']
  if (certsDir === undefined && socket === undefined) return undefined
  const socketDir = hostPathOf(agent, 'socket') ?? ''
  return taskDaemonSet(agent, {
    name: cleanupName,
    // Without the mount, the directory is absent and nothing is restored.
    args: ['cleanup', '--certs-d', certsDir ?? '/etc/containerd/certs.d'],
    env: socket === undefined ? [] : [{ name: 'STARLING_PIN_SOCKET', value: socket }],
    mounts: [
      ...(certsDir === undefined
        ? []
        : [{ name: 'host', path: certsDir, mountPath: certsDir, readOnly: false }]),
      ...(socket === undefined
        ? []
        : [{ name: 'socket', path: socketDir, mountPath: socketDir, readOnly: true }]),
    ],
    nodeSelector: { ...withoutPauseLabel(nodeSelector), [pausedLabel]: 'true' },
  })
}

export function secretOf(agent: DaemonSetObject, volume: string): string | undefined {
  return agent.spec.template.spec.volumes.find(({ name }) => name === volume)?.secret?.secretName
}

export function hostPathOf(agent: DaemonSetObject, volume: string): string | undefined {
  return agent.spec.template.spec.volumes.find(({ name }) => name === volume)?.hostPath?.path
}

/** A pod becomes ready once its init container `task` has succeeded. */
function taskDaemonSet(agent: DaemonSetObject, task: Task): DaemonSetObject {
  const { metadata, spec: pod } = agent.spec.template
  const { image, imagePullPolicy, command, securityContext, volumeMounts = [] } = pod.containers[0]
  const isProgram = ({ name }: Named) => name === 'program' || name === 'program-parts'
  // Without requests, the pod also fits on a full node.
  const resources = { requests: { cpu: '0', memory: '0' }, limits: { memory: '256Mi' } }
  const common = {
    image,
    imagePullPolicy,
    securityContext,
    resources,
    terminationMessagePolicy: 'FallbackToLogsOnError',
  }
  // The agent's loader may also copy the host's CAs, with arguments, mounts and a capability that a task must not get.
  const loaders = (pod.initContainers ?? [])
    .filter((one) => one.volumeMounts?.some(({ name }) => name === 'program-parts'))
    .slice(0, 1)
    .map((one) => ({
      name: 'program',
      ...common,
      command: one.command,
      volumeMounts: one.volumeMounts?.filter(isProgram) ?? [],
    }))
  const labels = { [nameLabel]: task.name }
  return {
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: { name: task.name, labels },
    spec: {
      selector: { matchLabels: labels },
      template: {
        metadata: { labels: { ...metadata.labels, ...labels } },
        spec: {
          hostNetwork: true,
          automountServiceAccountToken: false,
          // The pod of a dead node then disappears without its kubelet's confirmation.
          terminationGracePeriodSeconds: 0,
          tolerations: pod.tolerations,
          nodeSelector: task.nodeSelector ?? withoutPauseLabel(pod.nodeSelector),
          affinity: { nodeAffinity: pod.affinity?.nodeAffinity },
          imagePullSecrets: pod.imagePullSecrets,
          securityContext: pod.securityContext,
          initContainers: [
            ...loaders,
            {
              name: 'task',
              ...common,
              command,
              args: task.args,
              env: task.env,
              volumeMounts: [
                ...volumeMounts.filter(isProgram),
                ...task.mounts.map(({ path: _, ...mount }) => mount),
              ],
            },
          ],
          containers: [
            {
              name: 'done',
              ...common,
              command: ['node', '-e', "process.on('SIGTERM', process.exit); setInterval(() => {}, 1e9)"],
            },
          ],
          volumes: [
            ...pod.volumes.filter(isProgram),
            ...task.mounts.map(({ name, path }) => ({ name, hostPath: { path } })),
          ],
        },
      },
    },
  }
}
