// Lists the access that rendered objects grant, in the notation of docs/reference/security-review.md.

import { parse } from 'yaml'
import type { DaemonSetObject } from '../../lib/tools/cluster-installer/plan/objects.ts'
import {
  cleanupDaemonSet,
  footprintOf,
  inspectionDaemonSet,
  ownCleanupDaemonSet,
  withdrawalDaemonSet,
} from '../../lib/tools/cluster-installer/plan/task-pods.ts'
import { withPriority } from '../../lib/tools/cluster-installer/start-task.ts'

interface SecurityContext {
  readonly runAsUser?: number
  readonly privileged?: boolean
  readonly readOnlyRootFilesystem?: boolean
  readonly allowPrivilegeEscalation?: boolean
  readonly seccompProfile?: { readonly type: string }
  readonly seLinuxOptions?: { readonly type: string }
  readonly capabilities?: { readonly add?: readonly string[]; readonly drop?: readonly string[] }
}

interface Container {
  readonly securityContext?: SecurityContext
  readonly ports?: readonly { readonly containerPort: number; readonly protocol?: string }[]
  readonly volumeMounts?: readonly { readonly name: string; readonly readOnly?: boolean }[]
}

export interface PodSpec {
  readonly hostNetwork?: boolean
  readonly hostPID?: boolean
  readonly hostIPC?: boolean
  readonly priorityClassName?: string
  readonly serviceAccountName?: string | undefined
  readonly automountServiceAccountToken?: boolean
  readonly tolerations?: readonly { readonly key?: string }[] | undefined
  readonly securityContext?: SecurityContext
  readonly volumes?: readonly { readonly name: string; readonly hostPath?: { readonly path: string } }[]
  readonly initContainers?: readonly Container[]
  readonly containers: readonly Container[]
}

export interface RenderedObject {
  readonly kind: string
  readonly metadata: { readonly name: string }
  readonly stringData?: Readonly<Record<string, string>>
  readonly spec?: { readonly template?: { readonly spec: PodSpec } }
  readonly rules?: readonly { readonly resources: readonly string[]; readonly verbs: readonly string[] }[]
  readonly roleRef?: { readonly kind: string; readonly name: string }
  readonly subjects?: readonly { readonly name: string }[]
}

const containersOf = (pod: PodSpec) => [...(pod.initContainers ?? []), ...pod.containers]

/** The pods of the chart and of the installer, by their names in the manual. A workload that it does not know keeps its own name. */
export function podsOf(objects: readonly RenderedObject[]): [name: string, spec: PodSpec][] {
  const agent = objects.find(({ kind }) => kind === 'DaemonSet') as unknown as DaemonSetObject
  const tasks = {
    inspect: inspectionDaemonSet(agent, { paths: {}, managesHosts: true, ports: [] }),
    pause:
      agent.metadata.annotations?.['starling/withdraws'] === 'true'
        ? withPriority(withdrawalDaemonSet(agent), agent)
        : undefined,
    uninstall: cleanupDaemonSet(agent),
    purge: ownCleanupDaemonSet(agent, footprintOf(agent), true),
  }
  const names: Readonly<Record<string, string>> = { starling: 'agent', 'starling-keys': 'keys' }
  const ofChart = objects.flatMap(({ metadata, spec }): [string, PodSpec][] => {
    const pod = spec?.template?.spec
    return pod ? [[names[pod.serviceAccountName ?? ''] ?? metadata.name, pod]] : []
  })
  const ofTasks = Object.entries(tasks).flatMap(([name, task]): [string, PodSpec][] =>
    task ? [[name, task.spec.template.spec as unknown as PodSpec]] : [],
  )
  return [...ofChart, ...ofTasks]
}

/** Everything in which a pod is less confined than the manual's baseline. */
export function privilegesOf(pod: PodSpec): string[] {
  const ofContainers = containersOf(pod).flatMap((container) => {
    const context = { ...pod.securityContext, ...container.securityContext }
    return [
      !context.runAsUser && 'runAsUser: 0',
      context.seLinuxOptions && `seLinuxOptions: ${context.seLinuxOptions.type}`,
      ...(context.capabilities?.add ?? []),
      !context.capabilities?.drop?.includes('ALL') && 'default capabilities',
      context.privileged && 'privileged',
      context.readOnlyRootFilesystem !== true && 'writable root',
      context.allowPrivilegeEscalation !== false && 'privilege escalation',
      context.seccompProfile?.type !== 'RuntimeDefault' && 'no seccomp profile',
    ]
  })
  return [
    ...(['hostNetwork', 'hostPID', 'hostIPC'] as const).filter((key) => pod[key]),
    pod.priorityClassName && `priorityClassName: ${pod.priorityClassName}`,
    pod.tolerations?.some(({ key }) => key === undefined) && 'tolerations: all',
    ...ofContainers,
  ].flatMap((privilege) => privilege || [])
}

/** A volume counts even if no container mounts it, because admission policies see it. */
export function hostPathsOf(pod: PodSpec): string[] {
  const mounts = containersOf(pod).flatMap(({ volumeMounts = [] }) => volumeMounts)
  return (pod.volumes ?? []).flatMap(({ name, hostPath }) => {
    const isWritable = mounts.some((mount) => mount.name === name && !mount.readOnly)
    return hostPath ? `${hostPath.path} ${isWritable ? 'write' : 'read'}` : []
  })
}

export function permissionsOf(pod: PodSpec, objects: readonly RenderedObject[]): string[] {
  return objects
    .filter(({ subjects }) => subjects?.some(({ name }) => name === pod.serviceAccountName))
    .flatMap(({ kind, roleRef }) => {
      const role = objects.find((one) => one.kind === roleRef?.kind && one.metadata.name === roleRef.name)
      const scope = kind === 'RoleBinding' ? 'namespace' : 'cluster'
      const rules = role?.rules ?? [{ verbs: ['bind'], resources: [String(roleRef?.name)] }]
      return rules.flatMap(({ verbs, resources }) =>
        verbs.flatMap((verb) => resources.map((resource) => `${verb} ${resource} ${scope}`)),
      )
    })
}

/** The listeners in the nodes' config.yaml. */
export function listenersOf(objects: readonly RenderedObject[]): string[] {
  const config = parse(objects.flatMap(({ stringData }) => stringData?.['config.yaml'] ?? []).join())
  const tcp = Object.values<object>(config).flatMap((section) =>
    Object.entries(section ?? {}).flatMap(([key, address]) => (/listen$/i.test(key) ? `TCP ${address}` : [])),
  )
  const boot = config.boot === undefined ? [] : [`TCP *:${config.boot.port}`]
  const all = [...tcp, ...boot, ...(config.p2p.udp === false ? [] : [`UDP ${config.p2p.listen}`])]
  // With kubelet certificates, the registry API listens on only one of the node's addresses.
  return all.map((listener) => listener.replace(/\[\$\{NODE_IP\}\]/, '*'))
}

export const declaredPortsOf = (pod: PodSpec): string[] =>
  containersOf(pod).flatMap(({ ports = [] }) =>
    ports.map(({ protocol = 'TCP', containerPort }) => `${protocol} *:${containerPort}`),
  )
