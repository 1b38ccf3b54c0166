// The pods that a cluster's controllers would create now.

import { imagesOf } from '../../../../../adapters/kubernetes/pre-pull/workloads.ts'
import type { ListedObject, PodSpec, SecretNames } from './objects.ts'

/** The resources that `findWorkloads` needs. */
export const listedResources = [
  'deployments.apps',
  'statefulsets.apps',
  'daemonsets.apps',
  'replicasets.apps',
  'cronjobs.batch',
  'jobs.batch',
  'replicationcontrollers',
  'pods',
  'serviceaccounts',
]

export interface RehearsedWorkload {
  readonly namespace: string
  readonly kind: string
  readonly name: string
  readonly images: readonly { readonly image: string; readonly pullPolicy: string | undefined }[]
  readonly pullSecrets: readonly string[]
  readonly serviceAccountUid: string | undefined
  /** The fields that select its nodes. */
  readonly placement: PodSpec
  /** The nodes of its pods, where its containers restart even if the scheduler would no longer select them. */
  readonly runsOn: readonly string[]
  /** Starling's own pod, which has no mirror while it starts. */
  readonly isStarling: boolean
}

const controllerOf = ({ metadata }: ListedObject) => metadata.ownerReferences?.find((one) => one.controller)
const templateOf = ({ spec }: ListedObject) => (spec?.jobTemplate?.spec ?? spec)?.template?.spec
const namesOf = (secrets: SecretNames = []) => secrets.flatMap(({ name }) => name || [])

function hasEnded({ kind, metadata, status }: ListedObject): boolean {
  if (metadata.deletionTimestamp !== undefined) return true
  if (kind === 'Pod') return status?.phase === 'Succeeded' || status?.phase === 'Failed'
  const isFinal = (type: string) => type === 'Complete' || type === 'Failed'
  return (
    kind === 'Job' && (status?.conditions ?? []).some((one) => isFinal(one.type) && one.status === 'True')
  )
}

/** Another controller, such as Argo Rollouts, keeps the ReplicaSets of its earlier revisions. */
const isRetired = (object: ListedObject) =>
  object.kind === 'ReplicaSet' && controllerOf(object) !== undefined && object.spec?.replicas === 0

/** Whether a pod stems from the workload's current template. */
function isCurrent(pod: ListedObject, parent: ListedObject, root: ListedObject): boolean {
  const { labels = {} } = pod.metadata
  if (root.kind === 'StatefulSet') return labels['controller-revision-hash'] === root.status?.updateRevision
  if (root.kind === 'DaemonSet')
    return (
      labels['pod-template-generation'] ===
      root.metadata.annotations?.['deprecated.daemonset.template.generation']
    )
  // A ReplicaSet or ReplicationController keeps its pods when its template changes, and does not mark them.
  if (parent === root) return root.kind === 'Job' || root.kind === 'Pod'
  return JSON.stringify(templateOf(parent)) === JSON.stringify(templateOf(root))
}

/**
 * Returns one workload for each controller or pod that no listed object controls, sorted by name. If a workload has a current pod, that
 * pod shows the changes of admission plugins, such as sidecars, rewritten images and `AlwaysPullImages`.
 * @param starlingUid that of Starling's DaemonSet
 */
export function findWorkloads(
  objects: readonly ListedObject[],
  starlingUid: string | undefined,
): RehearsedWorkload[] {
  const byUid = new Map(objects.map((object) => [object.metadata.uid, object]))
  const ownerOf = (object: ListedObject) => byUid.get(controllerOf(object)?.uid ?? '')
  const parentOf = (object: ListedObject) => ownerOf(object) ?? object
  const pods = objects
    .filter(({ kind }) => kind === 'Pod')
    .toSorted((a, b) =>
      (b.metadata.creationTimestamp ?? '').localeCompare(a.metadata.creationTimestamp ?? ''),
    )
  const podsByRoot = Map.groupBy(pods, (pod) => parentOf(parentOf(pod)))
  const accounts = new Map(
    objects.flatMap((one) =>
      one.kind === 'ServiceAccount' ? [[`${one.metadata.namespace}/${one.metadata.name}`, one] as const] : [],
    ),
  )

  function workloadOf(root: ListedObject): RehearsedWorkload[] {
    const { kind, metadata } = root
    const template = kind === 'Pod' ? root.spec : templateOf(root)
    if (template === undefined || ownerOf(root) !== undefined || hasEnded(root) || isRetired(root)) return []
    const { namespace = '', name, uid } = metadata
    const own = podsByRoot.get(root) ?? []
    const admitted = own.find((pod) => isCurrent(pod, parentOf(pod), root))?.spec ?? template
    const account = accounts.get(`${namespace}/${template.serviceAccountName ?? 'default'}`)
    // A new pod that names no secret gets those that its service account has now.
    const inherited =
      kind === 'Pod' || template.imagePullSecrets?.length ? [] : namesOf(account?.imagePullSecrets)
    return [
      {
        namespace,
        kind,
        name,
        images: imagesOf(admitted).map(({ image, pullPolicy }) => ({ image, pullPolicy })),
        pullSecrets: inherited.length > 0 ? inherited : namesOf(admitted.imagePullSecrets),
        serviceAccountUid: account?.metadata.uid,
        // The scheduler and the DaemonSet controller bind each pod to one node.
        placement: { ...admitted, nodeName: template.nodeName ?? '', affinity: template.affinity ?? {} },
        runsOn: own.flatMap((pod) => (hasEnded(pod) ? [] : (pod.spec?.nodeName ?? []))),
        isStarling: uid === starlingUid,
      },
    ]
  }

  return [...byUid.values()].flatMap(workloadOf).sort((a, b) => titleOf(a).localeCompare(titleOf(b)))
}

/** `shop/deployment/api` */
export const titleOf = ({
  namespace,
  kind,
  name,
}: Pick<RehearsedWorkload, 'namespace' | 'kind' | 'name'>): string =>
  `${namespace}/${kind.toLowerCase()}/${name}`
