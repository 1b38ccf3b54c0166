import type { ClusterHealthView, NodeHealthView } from '../../base/core/activity-view.ts'
import type { ListPods } from '../../base/core/pods.ts'
import type { Clock } from '../../base/core/ports.ts'
import { maxProblemPods } from '../../base/core/problems.ts'
import { within } from '../../base/system/within.ts'

/** These limit the requests to the API server, however many nodes are down and however many dashboards are open. */
const maxNodes = 4
const cacheMs = 15_000
const listingMs = 2_000

/** Returns a function that adds their pods to the nodes that are down. It never rejects. */
export function strandedPods(listPods: ListPods | undefined, clock: Clock) {
  let listings = new Map<string, { readonly atMs: number; readonly pods: Promise<NodeHealthView['pods']> }>()

  function listingOf(node: string) {
    const known = listings.get(node)
    if (known !== undefined && clock.monotonicMs() - known.atMs < cacheMs) return known
    return { atMs: clock.monotonicMs(), pods: list(node).catch(() => undefined) }
  }

  async function list(node: string) {
    const all = listPods && (await within(listingMs, listPods(undefined, { node, mayBeStale: true })))
    return all
      ?.flatMap(({ namespace, name, isFinished }) => (isFinished ? [] : { namespace, name }))
      .slice(0, maxProblemPods)
  }

  return async (cluster: ClusterHealthView): Promise<ClusterHealthView> => {
    const down = cluster.nodes.filter(({ unknownReason }) => unknownReason === 'down').slice(0, maxNodes)
    listings = new Map(down.map(({ name }) => [name, listingOf(name)]))
    if (down.length === 0) return cluster
    const nodes = cluster.nodes.map(async (node) => {
      const pods = await listings.get(node.name)?.pods
      return pods === undefined ? node : { ...node, pods }
    })
    return { ...cluster, nodes: await Promise.all(nodes) }
  }
}
