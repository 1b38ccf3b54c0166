import type { ApiClient } from '../../../lib/adapters/kubernetes/api-client.ts'

export interface TestPod {
  readonly name: string
  readonly images: readonly string[]
  readonly revision: string
  readonly createdMs: number
  readonly kind?: 'DaemonSet' | 'StatefulSet' | 'Deployment'
  readonly namespace?: string
  readonly workload?: string
  readonly pullPolicy?: string
  readonly pullSecret?: string
}

/** A pod as its controller creates it. Its UID is its name. */
export function podObject(pod: TestPod) {
  const { name, revision, kind = 'DaemonSet', namespace = 'default', workload = 'app' } = pod
  const owner =
    kind === 'Deployment' ? { kind: 'ReplicaSet', name: `${workload}-${revision}` } : { kind, name: workload }
  return {
    metadata: {
      name,
      namespace,
      uid: name,
      creationTimestamp: new Date(pod.createdMs).toISOString(),
      labels: { [kind === 'Deployment' ? 'pod-template-hash' : 'controller-revision-hash']: revision },
      ownerReferences: [{ apiVersion: 'apps/v1', controller: true, uid: `uid-of-${owner.name}`, ...owner }],
    },
    spec: {
      ...(pod.pullSecret && { imagePullSecrets: [{ name: pod.pullSecret }] }),
      containers: pod.images.map((image) => ({
        name: image,
        image,
        imagePullPolicy: pod.pullPolicy ?? 'IfNotPresent',
      })),
    },
    // A container that is not running would count as pulling for `public.duringOutage: namespaces`.
    status: { containerStatuses: pod.images.map((image) => ({ name: image, state: { running: {} } })) },
  }
}

/** An API server that lists one node's pods, and records its requests. */
export function podApi(pods: () => readonly { readonly metadata: { readonly name: string } }[]) {
  const requests: string[] = []
  const send: ApiClient = async (method, path) => {
    requests.push(`${method} ${decodeURIComponent(path)}`)
    if (/\/namespaces\/[^/]+$/.test(path))
      return { status: 200, text: JSON.stringify({ metadata: { creationTimestamp: new Date(0) } }) }
    const name = /metadata\.name=([^,&]+)/.exec(decodeURIComponent(path))?.[1]
    const items = pods().filter(({ metadata }) => name === undefined || metadata.name === name)
    return { status: 200, text: JSON.stringify({ items }) }
  }
  return { send, requests }
}
