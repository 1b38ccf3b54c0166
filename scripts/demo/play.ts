import type { PeerView } from '../../lib/base/core/ops-view.ts'
import { formatSize } from '../../lib/base/core/units.ts'
import { waitHolders } from '../../spec/support/cluster/views.ts'
import type { Cluster } from '../../spec/support/cluster.ts'
import { eventually } from '../../spec/support/eventually.ts'
import { formatTable } from '../../spec/support/table.ts'
import { sourcesSince } from './observe.ts'
import { type Measured, pullTogether, type Scene } from './pulls.ts'

const waitMs = 60_000

/** Runs the three rounds: without Starling, with Starling, and during an outage. */
export async function play(scene: Scene): Promise<void> {
  const { screen, stores, image, cluster } = scene
  const { nodes } = cluster
  const ready = waitForMembership(cluster, scene.registryName)
  // It is awaited below.
  ready.catch(() => {})

  screen.title('Without Starling: each node downloads the image from the registry')
  const without = await pullTogether(scene, nodes, 'registry')
  for (const node of nodes) await stores.remove(node, image.name)

  await screen.wait('waiting for the nodes to start', ready)
  await waitHolders(nodes, image.name, [], waitMs)
  screen.title('With Starling: the nodes share a single download from the registry')
  const shared = await pullTogether(scene, nodes, 'starling')
  await waitHolders(nodes, image.name, nodes, waitMs)

  const [first, last] = [cluster.node(0), cluster.node(nodes.length - 1)]
  screen.title(`Outage: the registry and ${first.name} are down, and ${last.name} pulls the image again`)
  const lost = await pullDuringOutage(scene)

  const row = (what: string, { seconds, sentBytes }: Measured) => [
    what,
    `${seconds.toFixed(1)} s`,
    formatSize(sentBytes),
  ]
  const table = formatTable(
    [`${formatSize(image.sizeBytes)}, pulled by`, 'time', 'sent by the registry'],
    [
      row(`${nodes.length} nodes without Starling`, without),
      row(`${nodes.length} nodes with Starling`, shared),
      row(`1 node, registry and ${first.name} down`, lost),
    ],
  )
  screen.say(`
${table}

With Starling all ${nodes.length} nodes had the image in ${shared.seconds.toFixed(1)} s instead of ${without.seconds.toFixed(1)} s,
and the registry sent ${formatSize(shared.sentBytes)} instead of ${formatSize(without.sentBytes)}.
In the outage, the pull took ${lost.seconds.toFixed(1)} s instead of failing.`)
}

/** Waits for membership to converge, so that all nodes choose the same coordinator for a shared download. */
async function waitForMembership({ nodes }: Cluster, registryName: string): Promise<void> {
  await Promise.all(nodes.map((node) => node.waitReady(2 * waitMs, 250)))
  for (const node of nodes) {
    const knowsAll = async () => {
      const peers = await node.ops<PeerView[]>('peers')
      const sharing = peers.filter((peer) => peer.state === 'alive' && peer.registries.includes(registryName))
      return sharing.length === nodes.length
    }
    await eventually(knowsAll, { timeoutMs: waitMs, intervalMs: 250, what: `${node.name} sees all nodes` })
  }
}

async function pullDuringOutage(scene: Scene): Promise<Measured> {
  const { screen, registry, stores, image, cluster } = scene
  const last = cluster.node(cluster.nodes.length - 1)
  await stores.remove(last, image.name)
  await waitHolders([last], image.name, cluster.nodes.slice(0, -1), waitMs)
  await registry.unplug()
  await cluster.node(0).kill()
  const hasFailed = await stores.pull(last, image.name, 'registry').then(
    () => false,
    () => true,
  )
  if (!hasFailed) throw new Error('the registry served a pull although it is disconnected')
  screen.say('  Without Starling, the pull fails. With Starling:')
  const sinceWallMs = Date.now()
  const measured = await pullTogether(scene, [last], 'starling')
  const sources = await sourcesSince(last, sinceWallMs, image.sizeBytes)
  screen.say(`  ${last.name} pulled the image from ${sources.join(', ')}.`)
  return measured
}
