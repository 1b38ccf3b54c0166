import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { LayoutWriter } from '../../../lib/adapters/stores/oci-layout/writer.ts'
import type { WhereView } from '../../../lib/base/core/ops-view.ts'
import type { ClusterNode } from '../../support/cluster/node-process.ts'
import type { Cluster } from '../../support/cluster.ts'
import { buildArtifact } from '../../support/oci-image.ts'
import { registry } from './bench-cluster.ts'

/** The polling interval per node. */
export const pollMs = 40
/** The maximum number of nodes polled per image, because polling takes CPU time from the nodes. */
const maxAsked = 12
const givenUpMs = 30_000

/** Polls a node until the tag resolves to a holder. Returns the time of that response. */
async function whenResolvable(
  node: ClusterNode,
  name: string,
  firstAfterMs: number,
  startedMs: number,
): Promise<number> {
  // Stagger the polls of different nodes.
  await delay(firstAfterMs)
  for (;;) {
    const { digest, holders } = await node.ops<WhereView>(`where/${name}`)
    const nowMs = performance.now()
    if (digest !== null && holders.length > 0) return nowMs
    if (nowMs - startedMs > givenUpMs) throw new Error(`${node.name} does not know ${name}`)
    await delay(pollMs)
  }
}

/**
 * Adds an image of five blobs to a node's store. Returns the time until each node of a rotating sample knew its holder,
 * in ms.
 */
export async function shareOne(cluster: Cluster, holder: ClusterNode, turn: number): Promise<number[]> {
  const image = await buildArtifact({ seed: `propagation ${turn}`, sizes: [1000, 2000, 3000] })
  const writer = await LayoutWriter.open(join(holder.dir, 'oci'))
  for (const [digest, blob] of image.blobs) await writer.addBlob(blob.bytes(), digest)
  await delay(300 + ((turn * 37) % 100))
  const name = `${registry}/bench/propagation:${turn}`
  const startedMs = performance.now()
  const others = cluster.nodes.filter((node) => node !== holder)
  const every = Math.ceil(others.length / maxAsked)
  const asked = others.filter((_, index) => (index + turn) % every === 0)
  const waiting = asked.map((node, index) =>
    whenResolvable(node, name, (index * pollMs) / asked.length, startedMs),
  )
  await writer.putImages([{ name, descriptor: image.root }])
  return (await Promise.all(waiting)).map((knownMs) => knownMs - startedMs)
}
