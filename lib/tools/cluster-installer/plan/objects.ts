// The fields of Kubernetes objects that the installer reads.

export interface KubeObject {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: {
    readonly name: string
    readonly namespace?: string
    readonly uid?: string
    readonly generation?: number
    readonly creationTimestamp?: string
    readonly deletionTimestamp?: string
    readonly labels?: Readonly<Record<string, string>>
    readonly annotations?: Readonly<Record<string, string>>
    readonly ownerReferences?: readonly { readonly uid: string }[]
    readonly managedFields?: readonly {
      readonly manager: string
      readonly fieldsV1?: Readonly<Record<string, unknown>>
    }[]
  }
}

export interface SecretObject extends KubeObject {
  /** In Base64. */
  readonly data?: Readonly<Record<string, string>>
}

export interface Named {
  readonly name: string
  readonly [field: string]: unknown
}

interface Container extends Named {
  readonly image: string
  readonly args?: readonly string[]
  readonly env?: readonly Named[] | undefined
  readonly startupProbe?: { readonly failureThreshold?: number }
  readonly livenessProbe?: { readonly failureThreshold?: number }
  readonly ports?: readonly { readonly containerPort: number }[]
  readonly volumeMounts?: readonly Named[]
}

export interface KubePodSpec {
  readonly nodeName?: string
  readonly priorityClassName?: string
  readonly nodeSelector?: Readonly<Record<string, string>>
  readonly affinity?: {
    readonly nodeAffinity?:
      | {
          readonly requiredDuringSchedulingIgnoredDuringExecution?: {
            readonly nodeSelectorTerms: readonly {
              readonly matchFields?: readonly { readonly values: readonly string[] }[]
            }[]
          }
        }
      | undefined
  }
  readonly initContainers?: readonly Container[]
  readonly containers: readonly [Container, ...Container[]]
  readonly volumes: readonly (Named & {
    readonly hostPath?: { readonly path: string; readonly type?: string }
    readonly secret?: { readonly secretName: string }
  })[]
  readonly [field: string]: unknown
}

export interface DaemonSetObject extends KubeObject {
  readonly spec: {
    readonly selector?: object
    readonly updateStrategy?: { readonly type?: string }
    readonly template: {
      readonly metadata: Pick<KubeObject['metadata'], 'labels' | 'annotations'>
      readonly spec: KubePodSpec
    }
  }
  readonly status?: { readonly observedGeneration?: number; readonly desiredNumberScheduled: number }
}

interface ContainerState {
  readonly waiting?: { readonly reason?: string; readonly message?: string }
  readonly terminated?: {
    readonly exitCode: number
    readonly startedAt?: string
    readonly reason?: string
    readonly message?: string
  }
}

export interface KubeContainerStatus {
  readonly name: string
  readonly restartCount: number
  readonly image: string
  readonly ready: boolean
  readonly state?: ContainerState
  readonly lastState?: ContainerState
}

export interface PodObject extends KubeObject {
  readonly spec: KubePodSpec
  readonly status: {
    readonly phase?: string
    readonly podIP?: string
    /** Set if the kubelet has rejected or evicted the pod. */
    readonly reason?: string
    readonly message?: string
    readonly conditions?: readonly {
      readonly type: string
      readonly status: string
      readonly reason?: string
      readonly message?: string
    }[]
    readonly initContainerStatuses?: readonly KubeContainerStatus[]
    readonly containerStatuses?: readonly KubeContainerStatus[]
  }
}

export interface KubeEvent {
  readonly involvedObject: { readonly name: string; readonly uid: string }
  readonly reason: string
  readonly message: string
  readonly count?: number
  readonly lastTimestamp: string | null
}

/** Without `warn` and `audit`, a cluster's restricted default would report every change of the DaemonSet. */
export const podSecurityLabels = [
  'pod-security.kubernetes.io/enforce',
  'pod-security.kubernetes.io/warn',
  'pod-security.kubernetes.io/audit',
] as const

export const nameLabel = 'app.kubernetes.io/name'
