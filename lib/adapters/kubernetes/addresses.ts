import { isIP } from 'node:net'
import type { ExpectedNode } from '../../base/core/peer.ts'
import { type ApiClient, getJson } from './api-client.ts'
import { isUninitialized, type KubernetesNode } from './node-api.ts'
import { retry } from './retry.ts'
import type { ZoneOptions } from './zone.ts'

/** An EndpointSlice has up to 100 addresses by default. */
const maxSlices = 10
/** This covers Kubernetes' limit of 5,000 nodes in both IP families, with half-empty slices. */
const maxPages = 20
/** Node objects are large. Every pod receives the same ones, so all sites join one cluster. */
const maxNodes = 16

interface EndpointSlice {
  readonly endpoints?: readonly { readonly addresses: readonly string[]; readonly nodeName?: string }[] | null
}

/**
 * Lists the IP addresses that cluster DNS would return for a headless Service.
 * @param service as `NAMESPACE/NAME`
 */
export async function listServiceIps(
  send: ApiClient,
  service: string,
  signal: AbortSignal,
): Promise<string[]> {
  return (await list<EndpointSlice>(send, slicesPath(service), signal)).items
    .flatMap(({ endpoints }) => endpoints ?? [])
    .flatMap(({ addresses }) => addresses.filter((address) => isIP(address) !== 0))
}

/**
 * Lists the nodes on which a pod of a Service has an IP address, whether or not it is ready.
 * @param service as `NAMESPACE/NAME`
 * @throws Error unless the list is complete
 */
export async function listServiceNodes(
  send: ApiClient,
  service: string,
  signal: AbortSignal,
): Promise<ExpectedNode[]> {
  const nodes = new Map<string, string[]>()
  let query = ''
  for (let page = 0; page < maxPages; page++) {
    const { items, next } = await list<EndpointSlice>(send, slicesPath(service) + query, signal)
    for (const { nodeName, addresses } of items.flatMap(({ endpoints }) => endpoints ?? []))
      if (nodeName !== undefined) nodes.set(nodeName, [...(nodes.get(nodeName) ?? []), ...addresses])
    if (next === '') return [...nodes].map(([name, addresses]) => ({ name, addresses }))
    query = `&continue=${encodeURIComponent(next)}`
  }
  throw new Error(`the Service ${service} has more than ${maxPages * maxSlices} EndpointSlices`)
}

function slicesPath(service: string): string {
  const [namespace, name] = service.split('/').map(encodeURIComponent)
  const query = `labelSelector=kubernetes.io/service-name%3D${name}&limit=${maxSlices}`
  return `/apis/discovery.k8s.io/v1/namespaces/${namespace}/endpointslices?${query}`
}

/** Lists the external IP addresses of the cluster's first Nodes. */
export async function listExternalIps(send: ApiClient, signal: AbortSignal): Promise<string[]> {
  const nodes = await list<KubernetesNode>(send, `/api/v1/nodes?limit=${maxNodes}`, signal)
  return nodes.items.flatMap((node) => externalIpOf(node) ?? [])
}

/** Reads the external IP address of this pod's Node. Logs a warning and returns an empty string if it is unavailable. */
export async function readExternalIp(
  options: Omit<ZoneOptions, 'label'>,
  cancel: AbortSignal,
): Promise<string> {
  const timeout = AbortSignal.timeout(options.timeoutMs)
  const signal = AbortSignal.any([cancel, timeout])
  const attempt = async () => {
    const node = await options.api.read(signal)
    return externalIpOf(node) ?? (isUninitialized(node) ? undefined : '')
  }
  const address = (await retry(attempt, options, signal)) ?? ''
  if (address === '')
    options.log.warn({ timedOut: timeout.aborted }, 'found no ExternalIP in the Node; running without one')
  return address
}

function externalIpOf({ status }: KubernetesNode): string | undefined {
  return status?.addresses?.find(({ type, address }) => type === 'ExternalIP' && isIP(address) !== 0)?.address
}

async function list<T>(
  send: ApiClient,
  path: string,
  signal: AbortSignal,
): Promise<{ readonly items: readonly T[]; readonly next: string }> {
  const { items, metadata } = await getJson<{ items?: T[]; metadata?: { continue?: string } }>(
    send,
    path,
    signal,
  )
  return { items: items ?? [], next: metadata?.continue ?? '' }
}
