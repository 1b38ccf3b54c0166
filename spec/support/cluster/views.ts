import type { ImageView, PeerView, WhereView } from '../../../lib/base/core/ops-view.ts'
import { eventually } from '../eventually.ts'
import type { ClusterNode } from './node-process.ts'

/** A node's view of the cluster without volatile fields. It stays equal as long as nothing changes. */
export async function clusterState(node: ClusterNode): Promise<object> {
  const [peers, images, changes] = await Promise.all([
    node.ops<PeerView[]>('peers'),
    node.ops<ImageView[]>('images'),
    node.metric('starling_membership_changes_total'),
  ])
  return {
    changes,
    members: peers
      .map(({ name, peerId, state, incarnation, digests }) => ({
        name,
        peerId,
        state,
        incarnation,
        digests,
      }))
      .sort((a, b) => a.name.localeCompare(b.name)),
    images: images
      .map((image) => ({ ...image, holders: [...image.holders].sort() }))
      .sort((a, b) => a.reference.localeCompare(b.reference)),
  }
}

/** How one node sees another, or undefined if it does not know it. */
export async function viewOf(viewer: ClusterNode, other: ClusterNode): Promise<PeerView | undefined> {
  return (await viewer.ops<PeerView[]>('peers')).find(({ name }) => name === other.name)
}

/** Whether a node sees all of `others` in the given state. */
export async function seesAll(
  viewer: ClusterNode,
  others: readonly ClusterNode[],
  state = 'alive',
): Promise<boolean> {
  const peers = await viewer.ops<PeerView[]>('peers')
  const seen = new Set(peers.filter((peer) => peer.state === state).map(({ name }) => name))
  return others.every(({ name }) => seen.has(name))
}

/**
 * Waits until all nodes see each other. It polls one node at a time, because polling many nodes on few cores would slow
 * them down.
 */
export async function waitAllAlive(all: readonly ClusterNode[], timeoutMs: number): Promise<void> {
  const startedMs = performance.now()
  for (const node of all) {
    await eventually(() => seesAll(node, all), {
      timeoutMs: Math.max(1, timeoutMs - (performance.now() - startedMs)),
      intervalMs: 200,
      what: `${node.name} sees all ${all.length} nodes`,
    })
  }
}

/** Waits until each of `viewers` sees each of `others` in this state; returns the milliseconds that it took. */
export async function waitState(
  viewers: readonly ClusterNode[],
  others: readonly ClusterNode[],
  state: string,
  timeoutMs: number,
): Promise<number> {
  const startedMs = performance.now()
  const names = (nodes: readonly ClusterNode[]) => nodes.map(({ name }) => name).join(', ')
  await eventually(
    async () => (await Promise.all(viewers.map((viewer) => seesAll(viewer, others, state)))).every(Boolean),
    { timeoutMs, intervalMs: 25, what: `${names(viewers)} see ${names(others)} ${state}` },
  )
  return performance.now() - startedMs
}

/** The sorted names of the live holders of an image, as seen by `viewer`. */
export async function holdersOf(viewer: ClusterNode, image: string): Promise<string[]> {
  const { holders } = await viewer.ops<WhereView>(`where/${image}`)
  return holders
    .filter(({ state }) => state === 'alive')
    .map(({ name }) => name)
    .sort()
}

/** Waits until each of `viewers` knows exactly these holders of an image; returns the milliseconds that it took. */
export async function waitHolders(
  viewers: readonly ClusterNode[],
  image: string,
  holders: readonly ClusterNode[],
  timeoutMs: number,
): Promise<number> {
  const startedMs = performance.now()
  const wanted = holders
    .map(({ name }) => name)
    .sort()
    .join()
  await eventually(
    async () => {
      const known = await Promise.all(viewers.map((viewer) => holdersOf(viewer, image)))
      const differ = known.flatMap((names, index) =>
        names.join() === wanted ? [] : [`${viewers[index]?.name} knows [${names.join()}]`],
      )
      if (differ.length > 0) throw new Error(differ.join('; '))
      return true
    },
    {
      timeoutMs,
      intervalMs: 25,
      what: `all of ${viewers.length} nodes know that [${wanted}] holds ${image}`,
    },
  )
  return performance.now() - startedMs
}

/** Whether a pull of the queried image would find a peer. */
export function hasLiveHolder({ holders }: WhereView): boolean {
  return holders.some(({ state }) => state === 'alive')
}
