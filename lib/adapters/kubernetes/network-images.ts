// The images of kube-proxy and the network plugin. Without them, a new node's Starling reaches neither cluster DNS nor the API server,
// and so finds no peer.

import { tryParseReference } from '../../base/core/reference.ts'
import type { ApiClient } from './api-client.ts'
import { readPodList } from './pod-lists.ts'
import { criName } from './startup-images.ts'

type Containers = readonly { readonly image?: string }[]

interface Pod {
  readonly metadata: {
    readonly labels?: Readonly<Record<string, string>>
    readonly ownerReferences?: readonly { readonly kind: string }[]
  }
  readonly spec: {
    readonly hostNetwork?: boolean
    readonly priorityClassName?: string
    readonly initContainers?: Containers
    readonly containers?: Containers
  }
}

/** Kubernetes reserves this prefix for its two critical priority classes. */
const criticalPrefix = 'system-'
/** A Node owns its static pods, such as the kube-proxy of RKE2 and GKE. */
const perNodeOwners = ['DaemonSet', 'Node']
const forbidden = 'Starling may list pods only with public.duringOutage=namespaces or prefetch.enabled'

/** The components have no common name or namespace, but each is critical, runs once on every node, and uses the host's network. */
function providesNetwork({ metadata: { labels, ownerReferences = [] }, spec }: Pod): boolean {
  return (
    spec.hostNetwork === true &&
    spec.priorityClassName?.startsWith(criticalPrefix) === true &&
    ownerReferences.some(({ kind }) => perNodeOwners.includes(kind)) &&
    // RKE2 gives its kube-proxy the label of the control plane's static pods.
    (labels?.tier !== 'control-plane' || labels.component === 'kube-proxy')
  )
}

/**
 * Lists the images of the pods that provide a node's network, in the form of `criName`.
 * @throws Error if the pods cannot be listed
 */
export async function readNetworkImages(
  send: ApiClient,
  node: string,
  signal: AbortSignal,
): Promise<string[]> {
  const containersOf = (pod: Pod) =>
    providesNetwork(pod) ? [...(pod.spec.initContainers ?? []), ...(pod.spec.containers ?? [])] : []
  const { items } = await readPodList(send, { node }, containersOf, signal).catch((error) => {
    throw error.status === 403 ? new Error(forbidden) : error
  })
  const references = items.flat().flatMap(({ image = '' }) => tryParseReference(image) ?? [])
  return [...new Set(references.map(criName))].sort()
}
