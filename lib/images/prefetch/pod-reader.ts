// Reads the workload of a pod from the Kubernetes API. It needs the permissions to list pods, and to get a Deployment's scale.

import { hash } from 'node:crypto'
import { type ApiClient, responseError } from '../../adapters/kubernetes/api-client.ts'
import { readPodList } from '../../adapters/kubernetes/pod-lists.ts'
import type { NamedPod } from '../../base/core/pods.ts'
import type { WorkloadPod } from './plan/planner.ts'

interface Container {
  readonly image?: string
  readonly imagePullPolicy?: string
}

interface Pod {
  readonly metadata: {
    readonly namespace: string
    readonly uid: string
    readonly creationTimestamp: string
    readonly labels?: Readonly<Record<string, string>>
    readonly ownerReferences?: readonly {
      readonly apiVersion: string
      readonly kind: string
      readonly name: string
      readonly uid: string
      readonly controller?: boolean
    }[]
  }
  readonly spec: {
    readonly containers?: readonly Container[]
    readonly initContainers?: readonly Container[]
    readonly volumes?: readonly {
      readonly image?: { readonly reference?: string; readonly pullPolicy?: string }
    }[]
  }
  readonly status?: { readonly phase?: string }
}

export interface PodSpecFacts extends Omit<WorkloadPod, 'builds' | 'snapshotter'> {
  readonly workloadName: string
  readonly images: readonly { readonly name: string; readonly isAlwaysPulled: boolean }[]
}

/**
 * Returns this node's unfinished pods by UID, or only the one with this name. A pod of no covered workload has the value undefined. The
 * complete list comes from the API server's cache, so it may lack a new pod. Throws if the request fails.
 */
export type ReadPods = (only?: NamedPod) => Promise<Map<string, PodSpecFacts | undefined>>

export function podReader(send: ApiClient, node: string, signal: AbortSignal): ReadPods {
  const entryOf = (pod: Pod) => [pod.metadata.uid, specFactsOf(pod)] as const
  return async (only) => {
    const query = only ? { node, only } : ({ node, mayBeStale: true } as const)
    return new Map((await readPodList(send, query, entryOf, signal)).items)
  }
}

/**
 * Whether a Deployment has at most one replica. Its pods cannot show that: one old and one new pod also occur with two replicas. False
 * without the permission to read it. Throws if the request fails.
 */
export type HasOneReplica = (namespace: string, name: string) => Promise<boolean>

export function scaleReader(send: ApiClient, signal: AbortSignal): HasOneReplica {
  return async (namespace, name) => {
    const path = `namespaces/${encodeURIComponent(namespace)}/deployments/${encodeURIComponent(name)}`
    const response = await send('GET', `/apis/apps/v1/${path}/scale`, signal)
    if (response.status === 403 || response.status === 404) return false
    if (response.status !== 200) throw responseError(response)
    return (JSON.parse(response.text).spec?.replicas ?? 0) <= 1
  }
}

/** A pod's author chooses its labels and owners, but not its namespace. So the namespace is part of the workload's identity. */
function specFactsOf({ metadata, spec, status }: Pod): PodSpecFacts | undefined {
  const { namespace, uid, labels = {} } = metadata
  const owner = metadata.ownerReferences?.find(({ controller }) => controller)
  const createdMs = Date.parse(metadata.creationTimestamp)
  const isFinished = status?.phase === 'Succeeded' || status?.phase === 'Failed'
  if (!owner?.apiVersion.startsWith('apps/') || isFinished || !(createdMs >= 0)) return undefined
  const isDeployment = owner.kind === 'ReplicaSet'
  const revision = labels[isDeployment ? 'pod-template-hash' : 'controller-revision-hash']
  // A Deployment names each ReplicaSet after itself and the template's hash.
  if (!revision || (isDeployment && !owner.name.endsWith(`-${revision}`))) return undefined
  const [kind, workloadName] = isDeployment
    ? ['Deployment', owner.name.slice(0, -revision.length - 1)]
    : [owner.kind, owner.name]
  const workload = `${kind} ${namespace}/${workloadName}`
  const volumes = (spec.volumes ?? []).map(({ image }) => ({
    image: image?.reference,
    imagePullPolicy: image?.pullPolicy,
  }))
  const images = [...(spec.initContainers ?? []), ...(spec.containers ?? []), ...volumes].flatMap(
    ({ image, imagePullPolicy }) =>
      image && imagePullPolicy !== 'Never'
        ? { name: image, isAlwaysPulled: imagePullPolicy === 'Always' }
        : [],
  )
  const workloadId = hash('sha256', `${workload} ${isDeployment ? '' : owner.uid}`)
  return { uid, workloadId, kind, workloadName, workload, revision, createdMs, images }
}
