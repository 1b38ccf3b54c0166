import type { ListPods, PodFacts } from '../../base/core/pods.ts'
import { shareReads } from '../../base/system/shared-reads.ts'
import type { ApiClient } from './api-client.ts'
import { type PodQuery, readPodList } from './pod-lists.ts'

interface Container {
  readonly name: string
  readonly image?: string
  readonly imagePullPolicy?: string
  readonly restartPolicy?: string
  readonly restartPolicyRules?: readonly object[]
}

interface ContainerStatus {
  readonly name: string
  readonly state?: {
    readonly running?: object
    readonly terminated?: { readonly exitCode?: number }
    readonly waiting?: { readonly reason?: string; readonly message?: string }
  }
}

type Lists<Key extends string, Item> = { readonly [key in Key]?: readonly Item[] }

interface Pod {
  readonly metadata: {
    readonly namespace: string
    readonly name: string
    readonly uid: string
    /** Counts the versions of the spec, from Kubernetes 1.33. */
    readonly generation?: number
    readonly creationTimestamp?: string
    readonly deletionTimestamp?: string
    readonly annotations?: Readonly<Record<string, string>>
  }
  readonly spec: Lists<'containers' | 'initContainers' | 'ephemeralContainers', Container> &
    Lists<'imagePullSecrets', { readonly name?: string }> &
    Lists<'volumes', { readonly image?: { readonly reference?: string; readonly pullPolicy?: string } }> & {
      readonly restartPolicy?: string
    }
  readonly status?: { readonly phase?: string } & Lists<
    'containerStatuses' | 'initContainerStatuses' | 'ephemeralContainerStatuses',
    ContainerStatus
  >
}

/** By default, a call is a consistent read, because a cached list could lack the pod that is pulling. */
export function podLister(send: ApiClient, ownNode: string, signal: AbortSignal): ListPods {
  const list = shareReads((query: PodQuery) => readPodList(send, query, factsOf, signal))
  return async (pod, { onResponse, ...options } = {}) => {
    const only = pod && { namespace: pod.namespace, name: pod.name }
    const { items, sizeBytes } = await list({ node: ownNode, only, ...options })
    onResponse?.(sizeBytes)
    return [...items]
  }
}

const pullFailures: readonly unknown[] = ['ErrImagePull', 'ImagePullBackOff']

/** Whether the kubelet may start a container again. It stays `terminated` meanwhile, for example if it is a sidecar that has succeeded. */
function restarts(
  { restartPolicy, restartPolicyRules }: Container,
  podPolicy: string,
  exitCode = 0,
): boolean {
  const policy = restartPolicy ?? podPolicy
  return policy === 'Always' || (policy === 'OnFailure' && exitCode !== 0) || restartPolicyRules !== undefined
}

function factsOf({ metadata, spec, status = {} }: Pod): PodFacts {
  const { restartPolicy = 'Always' } = spec
  const isFinished = status.phase === 'Succeeded' || status.phase === 'Failed'
  const isActive = !isFinished && metadata.deletionTimestamp === undefined
  const { initContainerStatuses = [], containerStatuses = [], ephemeralContainerStatuses = [] } = status
  const states = [...initContainerStatuses, ...containerStatuses, ...ephemeralContainerStatuses]
  const imagesOf = (containers: readonly Container[] = [], podPolicy: string) =>
    containers.map((container) => {
      const { running, terminated, waiting } = states.find(({ name }) => name === container.name)?.state ?? {}
      const isDue =
        status.phase === 'Pending' || (isActive && restarts(container, podPolicy, terminated?.exitCode))
      // The status lags. A container whose pull was refused is reported as waiting before the retry.
      return {
        name: container.image ?? '',
        isAwaited: running === undefined && (terminated === undefined || isDue),
        ...(pullFailures.includes(waiting?.reason) && { hasFailed: true }),
        ...(running && { runsIn: container.name }),
        ...(container.imagePullPolicy && { pullPolicy: container.imagePullPolicy }),
      }
    })
  // Init containers run again in a new sandbox, as after a reboot.
  const mayBeReset = restartPolicy !== 'Never' && !states.some(({ state }) => state?.running)
  const containers = [
    ...imagesOf(spec.initContainers, mayBeReset ? 'Always' : 'Never'),
    ...imagesOf(spec.containers, restartPolicy),
    ...imagesOf(spec.ephemeralContainers, 'Never'),
  ]
  const isAwaited = containers.some((container) => container.isAwaited)
  // A volume has no status, so the kubelet reports its failure on the container.
  const hasFailed = containers.some((container) => container.hasFailed)
  const volumes = (spec.volumes ?? []).flatMap(({ image }) => {
    if (!image?.reference) return []
    const isRefreshed = isActive && image.pullPolicy === 'Always'
    return {
      name: image.reference,
      isAwaited,
      ...(hasFailed && { hasFailed }),
      ...(isRefreshed && { isRefreshed }),
      ...(image.pullPolicy && { pullPolicy: image.pullPolicy }),
    }
  })
  const staticUid = metadata.annotations?.['kubernetes.io/config.mirror']
  return {
    namespace: metadata.namespace,
    name: metadata.name,
    uid: staticUid ?? metadata.uid,
    ...(metadata.creationTimestamp && { createdAt: metadata.creationTimestamp }),
    pullSecrets: (spec.imagePullSecrets ?? []).flatMap(({ name }) => name || []),
    isFinished,
    ...(metadata.deletionTimestamp !== undefined && { isTerminating: true }),
    // Any author can set the annotation, and so claim the UID of a deleted pod.
    isUnchanged: metadata.generation === 1 && staticUid === undefined,
    images: [...containers, ...volumes],
    pullErrors: states.flatMap(({ state: { waiting } = {} }) =>
      pullFailures.includes(waiting?.reason) ? (waiting?.message ?? '') : [],
    ),
  }
}
