// The fields of Kubernetes objects that a rehearsal reads.

import type { Fields } from '../../../../../adapters/kubernetes/pre-pull/workloads.ts'

type TextMap = Readonly<Record<string, string>>

export interface Metadata {
  readonly name: string
  readonly namespace?: string
  readonly uid?: string
  readonly creationTimestamp?: string
  readonly deletionTimestamp?: string
  readonly labels?: TextMap
  readonly annotations?: TextMap
  readonly ownerReferences?: readonly {
    readonly kind: string
    readonly uid: string
    readonly controller?: boolean
  }[]
}

export interface Requirement {
  readonly key: string
  readonly operator: string
  readonly values?: readonly string[]
}

export interface Toleration {
  readonly key?: string
  readonly operator?: string
  readonly value?: string
  readonly effect?: string
}

export type SecretNames = readonly { readonly name?: string }[]

export interface PodSpec extends Fields {
  readonly nodeName?: string
  readonly nodeSelector?: TextMap
  readonly hostNetwork?: boolean
  readonly tolerations?: readonly Toleration[]
  readonly serviceAccountName?: string
  readonly imagePullSecrets?: SecretNames
  readonly affinity?: {
    readonly nodeAffinity?: {
      readonly requiredDuringSchedulingIgnoredDuringExecution?: {
        readonly nodeSelectorTerms: readonly {
          readonly matchExpressions?: readonly Requirement[]
          readonly matchFields?: readonly Requirement[]
        }[]
      }
    }
  }
}

interface Templated {
  readonly template?: { readonly spec: PodSpec }
}

/** A controller, a pod or a service account. */
export interface ListedObject {
  readonly kind: string
  readonly metadata: Metadata
  readonly spec?: PodSpec & Templated & { readonly jobTemplate?: { readonly spec: Templated } }
  readonly status?: {
    readonly phase?: string
    readonly updateRevision?: string
    readonly conditions?: readonly { readonly type: string; readonly status: string }[]
  }
  readonly imagePullSecrets?: SecretNames
}

export interface ListedNode {
  readonly metadata: Metadata
  readonly spec?: {
    readonly taints?: readonly { readonly key: string; readonly value?: string; readonly effect: string }[]
  }
  readonly status?: {
    readonly allocatable?: TextMap
    readonly nodeInfo?: { readonly kubeletVersion?: string }
  }
}
