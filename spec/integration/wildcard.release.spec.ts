import { describe, it } from 'node:test'
import { putImage } from '../support/cluster/put-image.ts'
import { waitHolders } from '../support/cluster/views.ts'
import { withCluster } from '../support/cluster.ts'
import { buildImage } from '../support/oci-image.ts'

const withinMs = 10_000

describe('nodes that mirror "*"', () => {
  it('resolve an image from a registry that none of them has seen before', async (t) => {
    await withCluster({ nodes: 4, mirrors: ['*'] }, async ({ nodes, node, waitWhole }) => {
      await waitWhole()
      for (const [index, registry] of ['first.test', 'second.test:5000'].entries()) {
        const image = await buildImage({ seed: registry, layers: [{ sizeBytes: 10_000 }] })
        await putImage(node(index), `${registry}/app:1`, image)
        const heardMs = await waitHolders(nodes, `${registry}/app:1`, [node(index)], withinMs)
        t.diagnostic(`${registry} is known everywhere after ${Math.round(heardMs)} ms`)
      }
    })
  })
})
