// Temporary DaemonSets that run one command wherever Starling runs. They derive from the chart's DaemonSet, so that they use its
// image, placement and security context.

import { advice } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { InspectionRequest } from './facts.ts'
import { type DaemonSetObject, type Named, nameLabel } from './objects.ts'
import { pausedLabel, withoutPauseLabel } from './paused.ts'
import { type ChartValues, operatorSecretOf } from './values.ts'

export const inspectionName = 'starling-inspect'
export const cleanupName = 'starling-cleanup'
/** The mount point of the host's root directory, here and in the chart's `host-cas` container. */
export const hostRoot = '/host'
const hostMount = { name: 'host', path: '/', mountPath: hostRoot, readOnly: true }
const socketKey = 'starling/pin-socket'
const footprintKey = 'starling/footprint'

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
  /** Also mounts the agent's own volumes. */
  readonly isLikeAgent?: boolean
  /** Replaces the agent's selector. */
  readonly nodeSelector?: Readonly<Record<string, string>>
}

export function inspectionDaemonSet(agent: DaemonSetObject, request: InspectionRequest): DaemonSetObject {
  return taskDaemonSet(agent, {
    name: inspectionName,
    args: ['installer', 'inspect', JSON.stringify(request)],
    mounts: [hostMount],
  })
}

/** Removes the mirror from hosts.toml, as a stopping agent does. */
export function withdrawalDaemonSet(agent: DaemonSetObject): DaemonSetObject {
  const { env } = agent.spec.template.spec.containers[0]
  return taskDaemonSet(agent, {
    name: cleanupName,
    args: ['installer', 'withdraw'],
    env,
    mounts: [],
    isLikeAgent: true,
  })
}

/** The changes that an installation has made outside its Helm release. A cleanup stores this record, so that a repeated run can read it. */
export interface Footprint {
  /** Undefined if Starling does not manage hosts.toml. */
  readonly certsDir?: string | undefined
  readonly socket: string
  readonly dataDir: string
  /** The value `trust.existingSecret`. */
  readonly operatorSecret?: string | undefined
}

export interface NodeCleanup extends Footprint {
  readonly purges: boolean
}

/**
 * The mount points in the pod of `ownCleanupDaemonSet`. A mount point cannot be deleted, so a purge also needs the parent. The kubelet
 * copies `report` into the pod's status.
 */
const cleanupMounts = {
  host: hostRoot,
  data: '/data',
  dataParent: '/data-parent',
  report: '/dev/termination-log',
}
export type CleanupMounts = typeof cleanupMounts

/** @throws StarlingError INSTALL_FAILED if the DaemonSet does not name its paths */
export function footprintOf(agent: DaemonSetObject, values: ChartValues = {}): Footprint {
  const [socket, dataDir] = [agent.metadata.annotations?.[socketKey], hostPathOf(agent, 'data')]
  if (socket === undefined || dataDir === undefined)
    throw new StarlingError(
      'INSTALL_FAILED',
      `the DaemonSet ${agent.metadata.name} lacks the annotation ${socketKey} or the volume data; nothing was changed`,
      { hint: `use the plugin of the installed version, or first upgrade with ${advice.plugin('install')}` },
    )
  return { certsDir: hostPathOf(agent, 'certs'), socket, dataDir, operatorSecret: operatorSecretOf(values) }
}

/** Undefined for the cleanup of a pause. */
export function storedFootprint({ metadata }: DaemonSetObject): NodeCleanup | undefined {
  const text = metadata.annotations?.[footprintKey]
  return text === undefined ? undefined : JSON.parse(text)
}

export const isPurge = (cleanup: DaemonSetObject): boolean => storedFootprint(cleanup)?.purges === true

/**
 * Restores hosts.toml, and unpins the images of the agents' pods, with the agents' own program.
 * @param values the release's
 * @throws the errors of `footprintOf`
 */
export function cleanupDaemonSet(agent: DaemonSetObject, values?: ChartValues): DaemonSetObject {
  const record = { ...footprintOf(agent, values), purges: false }
  const { certsDir, socket } = record
  const socketDir = hostPathOf(agent, 'socket') ?? ''
  return pausedCleanup(agent, record, {
    // Without the mount, the directory is absent and nothing is restored.
    args: ['cleanup', '--certs-d', certsDir ?? '/etc/containerd/certs.d'],
    env: [{ name: 'STARLING_PIN_SOCKET', value: socket }],
    mounts: [
      ...certsMounts(certsDir),
      { name: 'socket', path: socketDir, mountPath: socketDir, readOnly: true },
    ],
  })
}

/** Runs `cleanNode`. The agent's program must be this version's. */
export function ownCleanupDaemonSet(
  agent: DaemonSetObject,
  footprint: Footprint,
  purges: boolean,
): DaemonSetObject {
  const request = { ...footprint, purges }
  const { dataDir, certsDir } = footprint
  const dataMounts = [
    { name: 'data', path: dataDir, mountPath: cleanupMounts.data, readOnly: false },
    {
      name: 'data-parent',
      path: dataDir.replace(/[^/]+\/*$/, ''),
      mountPath: cleanupMounts.dataParent,
      readOnly: false,
    },
  ]
  return pausedCleanup(agent, request, {
    args: ['installer', 'clean-node', JSON.stringify(request), JSON.stringify(cleanupMounts)],
    mounts: [hostMount, ...certsMounts(certsDir), ...(purges ? dataMounts : [])],
  })
}

const certsMounts = (path: string | undefined) =>
  path === undefined ? [] : [{ name: 'certs', path, mountPath: path, readOnly: false }]

/** A cleanup starts paused, because it must run after the agents have stopped. */
function pausedCleanup(
  agent: DaemonSetObject,
  record: NodeCleanup,
  task: Omit<Task, 'name' | 'nodeSelector'>,
): DaemonSetObject {
  const nodeSelector = { ...withoutPauseLabel(agent.spec.template.spec.nodeSelector), [pausedLabel]: 'true' }
  const cleanup = taskDaemonSet(agent, { ...task, name: cleanupName, nodeSelector })
  const annotations = { [footprintKey]: JSON.stringify(record) }
  return { ...cleanup, metadata: { ...cleanup.metadata, annotations } }
}

/** The live DaemonSet with the release's node selector, because a patch can exclude nodes that have run Starling. */
export function withSelectorOf(applied: DaemonSetObject, live: DaemonSetObject): DaemonSetObject {
  const { template } = live.spec
  const { nodeSelector = template.spec.nodeSelector ?? {} } = applied.spec.template.spec
  return {
    ...live,
    spec: { ...live.spec, template: { ...template, spec: { ...template.spec, nodeSelector } } },
  }
}

/** A DaemonSet with the placement and security context of `placed`, which runs the program of `source` on `image`. */
export function withProgramOf(
  source: DaemonSetObject,
  placed: DaemonSetObject,
  image: string,
): DaemonSetObject {
  const { template } = placed.spec
  const { initContainers = [], containers, volumes } = source.spec.template.spec
  const { imagePullPolicy, securityContext } = template.spec.containers[0]
  const container = { ...containers[0], image, imagePullPolicy, securityContext }
  const spec = { ...template.spec, initContainers, containers: [container] as const, volumes }
  return { ...placed, spec: { template: { ...template, spec } } }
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
  const isShared = (volume: Named) => task.isLikeAgent === true || isProgram(volume)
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
                ...volumeMounts.filter(isShared),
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
            ...pod.volumes.filter(isShared),
            ...task.mounts.map(({ name, path }) => ({ name, hostPath: { path } })),
          ],
        },
      },
    },
  }
}
