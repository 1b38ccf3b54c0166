import { hash } from 'node:crypto'

export interface ContainerImage {
  readonly name: string
  /** The kubelet may be pulling it. */
  readonly isAwaited: boolean
  /** Its last pull has failed. */
  readonly hasFailed?: boolean
  /** The name of the container that runs it. */
  readonly runsIn?: string
  /** With `Always`, the container starts only after a successful pull. Absent if the policy is unknown. */
  readonly pullPolicy?: string
  /** The kubelet pulls it again at each sync of the running pod, as it does a volume with the policy `Always`. */
  readonly isRefreshed?: boolean
}

/** The facts about a Kubernetes pod that decide its access to private images in an outage. */
export interface PodFacts {
  readonly namespace: string
  readonly name: string
  /** The kubelet's UID. For a static pod, it differs from that of the mirror pod. */
  readonly uid: string
  /** The API server's timestamp. Unlike the UID of a mirror pod, no author can choose it. */
  readonly createdAt?: string
  /** Only their names. */
  readonly pullSecrets: readonly string[]
  readonly isFinished: boolean
  /** It is being deleted, so the kubelet starts none of its containers. */
  readonly isTerminating?: boolean
  /** Its spec is known to be the original one, so it has never named another image. */
  readonly isUnchanged?: boolean
  /** The images of all containers and volumes, as written. */
  readonly images: readonly ContainerImage[]
  /** The messages of the containers whose last pull has failed. They contain text that the pod's author controls. */
  readonly pullErrors: readonly string[]
}

export type NamedPod = Pick<PodFacts, 'namespace' | 'name'>

/** A decision on access to an image needs the current, unfinished pods of this node, which are the default. */
export interface ListingOptions {
  /** Lists the pods of the named node, instead of those of this node. */
  readonly node?: string
  /** A node can have thousands of finished pods. So `finished` and `any` return only the first page, and a missing pod may still exist. */
  readonly phase?: 'unfinished' | 'pending' | 'finished' | 'any'
  /** Lets the API server respond from its cache, which costs it less. */
  readonly mayBeStale?: true
  /** Receives the number of bytes that the API server has sent. */
  readonly onResponse?: (sizeBytes: number) => void
}

/** Lists this node's unfinished pods, or only the one with this name, in any phase. Throws if the API server does not respond. */
export type ListPods = (only?: NamedPod, options?: ListingOptions) => Promise<PodFacts[]>

/** Throws if the API server does not respond, or has no such namespace. */
export type ReadNamespace = (name: string) => Promise<{ readonly createdMs: number }>

/** A pod of the API server that containerd has on this node. It outlasts a force deletion for as long as its kubelet pulls for it. */
export type PodSandbox = Pick<PodFacts, 'namespace' | 'uid'>

/** A container that runs in containerd, with the UID of its pod. */
export type RunningContainer = Pick<PodFacts, 'name' | 'uid'>

/** Identifies a namespace with one set of pull secrets. It has 96 bits, because a pod's author chooses the names. */
export function userIdOf({ namespace, pullSecrets }: Pick<PodFacts, 'namespace' | 'pullSecrets'>): string {
  const text = JSON.stringify(['starling image user 1', namespace, [...new Set(pullSecrets)].sort()])
  return hash('sha256', text, 'base64url').slice(0, 16)
}

export const isUserId = (value: unknown): value is string =>
  typeof value === 'string' && /^[\w-]{16}$/.test(value)

/** The workloads whose rolling updates can be prefetched. */
export const workloadKinds = ['DaemonSet', 'StatefulSet', 'Deployment'] as const
