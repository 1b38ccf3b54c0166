// The requests for a node's pods. Finished pods stay until their owner deletes them, so no list may grow with their number.

import type { ListingOptions, NamedPod } from '../../base/core/pods.ts'
import { type ApiClient, ResponseTooLargeError, responseError } from './api-client.ts'

/** One page covers a node's pods, because the API server finds later pages without its index of nodes. */
const pageSize = 250
/** A pod has at most 1.5 MiB, so this many fit into any response. */
const smallPageSize = 10
/** Several times the pods that a kubelet runs. */
const maxPods = 2_000

const phaseSelectors = {
  unfinished: ['status.phase!=Succeeded', 'status.phase!=Failed'],
  pending: ['status.phase=Pending'],
  finished: ['status.phase!=Pending', 'status.phase!=Running'],
  any: [],
}

export interface PodQuery extends Omit<ListingOptions, 'onResponse'> {
  readonly node: string
  readonly only?: NamedPod | undefined
}

export interface PodList<Item> {
  readonly items: readonly Item[]
  /** The bytes that the API server has sent. */
  readonly sizeBytes: number
}

/**
 * Lists pods as `ListPods` describes. All pages show the same moment.
 * @param select reduces a pod to the caller's facts, so that only one page is in memory
 * @throws Error if any page fails. A list of unfinished or pending pods is never partial.
 */
export async function readPodList<Pod, Item>(
  send: ApiClient,
  { node, only, phase = only ? 'any' : 'unfinished', mayBeStale }: PodQuery,
  select: (pod: Pod) => Item,
  signal: AbortSignal,
): Promise<PodList<Item>> {
  const scope = only ? `/namespaces/${encodeURIComponent(only.namespace)}` : ''
  const name = only ? [`metadata.name=${only.name}`] : []
  const fieldSelector = [`spec.nodeName=${node}`, ...name, ...phaseSelectors[phase]].join(',')
  const isSample = only === undefined && (phase === 'finished' || phase === 'any')

  async function read(limit: number, fromCache: boolean): Promise<PodList<Item>> {
    const list = { items: [] as Item[], sizeBytes: 0 }
    let position: object = fromCache ? { resourceVersion: '0' } : {}
    for (let count = 0; count < maxPods; count += limit) {
      const query = new URLSearchParams({ fieldSelector, limit: String(limit), ...position })
      const response = await send('GET', `/api/v1${scope}/pods?${query}`, signal)
      if (response.status !== 200) throw responseError(response)
      const page: { items: Pod[]; metadata?: { continue?: string } } = JSON.parse(response.text)
      list.items.push(...page.items.map(select))
      list.sizeBytes += response.sizeBytes ?? 0
      if (isSample || !page.metadata?.continue) return list
      position = { continue: page.metadata.continue }
    }
    throw new Error(`the node ${node} has more than ${maxPods} unfinished pods`)
  }

  // The API server ignores the limit of a stale list.
  return read(pageSize, mayBeStale === true && !isSample).catch((error: unknown) => {
    if (error instanceof ResponseTooLargeError) return read(smallPageSize, false)
    throw error
  })
}
