import assert from 'node:assert/strict'
import { pullThrough } from '../support/cluster/pull.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { type Cluster, createCluster, unchecked } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'

/** Starts two nodes of an installed program. They have no registry. */
export const startPair = (bin: string): Promise<Cluster> =>
  createCluster({ nodes: 2, bin, settings: unchecked })

/** The second node serves a complete image that only the first one stores. */
export async function assertShares(cluster: Cluster): Promise<void> {
  const name = 'registry.test/app:1'
  const image = await buildImage({ seed: name, layers: [{ sizeBytes: 200_000 }] })
  await putImage(cluster.node(0), name, image)
  const sizeBytes = image.root.size + image.config.size + (image.layers[0] ?? assert.fail()).size
  await eventually(async () => (await pullThrough(cluster.node(1), name, image)) === sizeBytes, {
    timeoutMs: 30_000,
  })
}
