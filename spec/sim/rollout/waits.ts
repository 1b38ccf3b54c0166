import type { Cluster, Outcome } from './cluster.ts'
import type { Download } from './machine.ts'
import type { SimNode } from './node.ts'

export interface Waits {
  /** How long some download was blocked by a cycle of waits for download slots. */
  readonly deadlockedMs: number
  /** The longest time for which followers were continuously each other's parents. */
  readonly longestFollowCycleMs: number
  /** The longest run of responses without data. The body before a resume counts as one. */
  readonly mostBreaks: number
  /** The longest chain of parents. */
  readonly depth: number
}

const sourceOf = ({ request, filler, spool }: Download) =>
  (request?.answer ?? (spool?.isGrowing ? filler?.answer : undefined))?.source

/** Finishes a rollout, and observes which download waits for which. */
export async function finishObserved(cluster: Cluster): Promise<Outcome & Waits> {
  const waits = { deadlockedMs: 0, longestFollowCycleMs: 0, mostBreaks: 0, depth: 0 }
  let cycleMs = 0
  const outcome = await cluster.finish((stepMs) => {
    const nodes = cluster.nodes.filter(({ fault }) => fault === undefined)
    const roots = new Map<Download, Download>()
    let hasCycle = false
    for (const download of nodes.flatMap(({ containerd }) => [...containerd.running])) {
      let [root, hops] = [download, 0]
      for (; sourceOf(root) !== undefined && hops <= nodes.length; hops++) root = sourceOf(root) as Download
      roots.set(download, root)
      hasCycle ||= hops > nodes.length
      waits.depth = Math.max(waits.depth, hops)
      waits.mostBreaks = Math.max(waits.mostBreaks, download.breaks)
    }
    if (isDeadlocked(nodes, roots, cluster.network.slots)) waits.deadlockedMs += stepMs
    cycleMs = hasCycle ? cycleMs + stepMs : 0
    waits.longestFollowCycleMs = Math.max(waits.longestFollowCycleMs, cycleMs)
  })
  return { ...outcome, ...waits }
}

/** Whether some nodes have every slot waiting for a registry request that is queued on one of those same nodes. */
function isDeadlocked(
  nodes: readonly SimNode[],
  roots: ReadonlyMap<Download, Download>,
  slots: number,
): boolean {
  let blocked = nodes.filter(({ containerd }) => containerd.running.size === slots)
  const waitsForBlocked = (download: Download) => {
    const root = roots.get(download) as Download
    return root.host === 'registry' && blocked.some(({ containerd }) => containerd.queue.includes(root))
  }
  for (let size = 0; size !== blocked.length;) {
    size = blocked.length
    blocked = blocked.filter(({ containerd }) => containerd.running.values().every(waitsForBlocked))
  }
  return blocked.length > 0
}
