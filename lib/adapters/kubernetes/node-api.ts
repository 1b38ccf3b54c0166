import { StarlingError } from '../../base/core/errors.ts'
import { type ApiClient, createApiClient, getJson, responseError, serviceAccountDir } from './api-client.ts'

export interface Taint {
  readonly key: string
  readonly value?: string
  readonly effect: string
}

/** The fields of a Kubernetes Node that Starling reads. */
export interface KubernetesNode {
  readonly metadata: {
    readonly resourceVersion: string
    readonly labels?: Readonly<Record<string, string>>
  }
  readonly spec: { readonly taints?: readonly Taint[] }
  readonly status?: { readonly addresses?: readonly { readonly type: string; readonly address: string }[] }
}

/** Access to the Node on which this pod runs. Each call is one request, and throws if that request fails. */
export interface NodeApi {
  read(signal: AbortSignal): Promise<KubernetesNode>
  /** Replaces the taints, unless the Node has changed since it was read. */
  setTaints(
    node: KubernetesNode,
    taints: readonly Taint[],
    signal: AbortSignal,
  ): Promise<'updated' | 'conflict'>
}

/** Whether the cloud controller has yet to set the topology labels and the addresses of a new Node. */
export function isUninitialized(node: KubernetesNode): boolean {
  return hasTaint(node, 'node.cloudprovider.kubernetes.io/uninitialized')
}

export function hasTaint(node: KubernetesNode, key: string): boolean {
  return node.spec.taints?.some((taint) => taint.key === key) ?? false
}

/**
 * Creates a client that authenticates with the pod's service account. It never uses a proxy.
 * @throws StarlingError USAGE outside a pod, or if `NODE_NAME` is not set
 */
export function createNodeApi(env: NodeJS.ProcessEnv, accountDir = serviceAccountDir): NodeApi {
  const send = createPodClient(env, accountDir)
  const path = `/api/v1/nodes/${encodeURIComponent(requiredVariable(env, 'NODE_NAME'))}`

  return {
    async read(signal) {
      const node = await getJson<Partial<KubernetesNode> | null>(send, path, signal)
      if (typeof node?.metadata?.resourceVersion !== 'string')
        throw new Error('the API server did not return a Node')
      return { metadata: node.metadata, spec: node.spec ?? {}, status: node.status ?? {} }
    },
    async setTaints({ metadata: { resourceVersion } }, taints, signal) {
      // A merge patch replaces the entire list, so without the version it could undo another controller's change.
      const patch = { metadata: { resourceVersion }, spec: { taints } }
      const response = await send('PATCH', path, signal, JSON.stringify(patch))
      if (response.status === 409) return 'conflict'
      if (response.status !== 200) throw responseError(response)
      return 'updated'
    },
  }
}

/** @throws StarlingError USAGE outside a pod */
export function createPodClient(env: NodeJS.ProcessEnv, accountDir = serviceAccountDir): ApiClient {
  return createApiClient(
    requiredVariable(env, 'KUBERNETES_SERVICE_HOST'),
    env.KUBERNETES_SERVICE_PORT,
    accountDir,
  )
}

function requiredVariable(env: NodeJS.ProcessEnv, name: string): string {
  const value = env[name]
  if (value !== undefined && value !== '') return value
  throw new StarlingError('USAGE', `cannot access the Kubernetes Node because ${name} is not set`, {
    hint: 'use the Kubernetes options of starling agent only in a pod, with NODE_NAME set from spec.nodeName',
  })
}
