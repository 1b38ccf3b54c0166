// Runs alone: the load of other files changes which holder serves a piece.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Digest } from '../../lib/base/core/digest.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { opsJson } from '../support/cluster/ops-client.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { waitHolders } from '../support/cluster/views.ts'
import { type Cluster, createCluster, unchecked } from '../support/cluster.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { flipBit, readOnce } from './lying/tamper.ts'
import { blobFile } from './transfer/shared-blob.ts'

const layerSizeBytes = 24 * 2 ** 20

const flip = (node: ClusterNode, digest: Digest, at: number) => flipBit(blobFile(node, digest), at)

describe('a flipped bit on the disk of a holder', () => {
  let cluster: Cluster
  let image: PlatformImage
  let layer: { readonly digest: Digest; readonly size: number }
  const name = 'registry.test/team/app:1'
  const path = () => `/v2/team/app/blobs/${layer.digest}?ns=registry.test`

  const holders = (indexes: readonly number[], timeoutMs = 15_000) =>
    waitHolders(
      [cluster.node(2)],
      layer.digest,
      indexes.map((index) => cluster.node(index)),
      timeoutMs,
    )

  before(async () => {
    cluster = await createCluster({
      settings: unchecked,
      nodes: 3,
      configure: (config) => ({ ...config, auditInterval: '2s' }),
    })
    image = await buildImage({ seed: 'integrity', layers: [{ sizeBytes: layerSizeBytes }] })
    layer = image.layers[0] as typeof layer
    for (const index of [0, 1]) await putImage(cluster.node(index), name, image)
    await holders([0, 1])
    for (const index of [0, 1]) await readOnce(cluster.node(index), path())
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  const pull = (range?: string) => cluster.node(2).fetch(path(), range === undefined ? {} : { range })

  const isDamaged = async (index: number) =>
    hasProblem(
      await opsJson<StatusView>(cluster.node(index).opsSocket, 'status'),
      'BLOB_CORRUPT',
      layer.digest,
    )

  it('is not passed on: another holder serves the rest, and the damaged copy is withdrawn', async () => {
    await flip(cluster.node(0), layer.digest, layer.size - 700)
    for (let round = 0; round < 8 && !(await isDamaged(0)); round++) {
      // Concurrent pulls are distributed across the holders.
      for (const { digest } of await Promise.all([pull(), pull(), pull()])) assert.equal(digest, layer.digest)
    }
    assert.deepEqual([await isDamaged(0), await isDamaged(1)], [true, false])
    await holders([1])
    const fetched = await pull()
    assert.equal(fetched.digest, layer.digest)
  })

  it('in the only copy ends the response before the damage, and a request for the rest gets 404', async () => {
    await flip(cluster.node(1), layer.digest, 9_000_000)
    const first = await pull()
    assert.ok(first.bytes <= 9_000_000)
    await holders([])
    assert.equal((await pull(`${first.bytes}-`)).status, 404)
  })

  it('no longer blocks the copy once it is repaired', async () => {
    await flip(cluster.node(1), layer.digest, 9_000_000)
    await holders([1], 45_000)
    assert.equal((await pull()).digest, layer.digest)
  })
})
