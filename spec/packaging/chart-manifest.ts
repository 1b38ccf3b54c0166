/** The fields of a rendered object that the chart's tests read. */
export interface Manifest {
  readonly kind: string
  readonly metadata: { readonly name: string; readonly namespace: string }
  readonly data?: Readonly<Record<string, string>>
  readonly stringData?: Readonly<Record<string, string>>
  readonly spec?: { readonly template?: { readonly spec: PodSpec } }
}

interface PodSpec {
  readonly volumes: readonly {
    readonly name: string
    readonly hostPath?: { readonly path: string }
    readonly secret?: { readonly items?: unknown }
  }[]
  readonly initContainers?: readonly {
    readonly name: string
    readonly volumeMounts?: readonly { readonly name: string }[]
  }[]
  readonly containers: readonly { readonly volumeMounts: readonly { readonly name: string }[] }[]
}
