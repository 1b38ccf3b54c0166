import { describe, it } from 'node:test'
import { CatalogCluster } from './catalog-cluster.ts'
import { assertConverges, onlyHub, Stores, startAll } from './catalog-truth.ts'
import { simulationSeed } from './random.ts'
import './speed-ups.ts'

describe('catalogs that changed on both sides of a partition', () => {
  for (const [nodes, left, seeds] of [
    [4, 2, 10],
    [4, 1, 20],
    [20, 10, 2],
  ] as const)
    it(`merge within 5 s of healing, with ${left} of ${nodes} nodes on one side`, async () => {
      for (let run = 0; run < seeds; run += 1) {
        const seed = simulationSeed(1) + run
        const cluster = new CatalogCluster({ nodes, seed, lossRate: 0, tamperRate: 0, mirrors: onlyHub })
        const stores = new Stores()
        await startAll(cluster, stores)
        // Wait for the startup comparisons to finish.
        await cluster.run(12_000)
        cluster.partition(cluster.nodes.slice(0, left))
        await cluster.run(3_000)
        await stores.put(cluster.nodes[0]!, 'left', 'left')
        await stores.put(cluster.nodes.at(-1)!, 'right', 'right')
        // The reminders of both changes are lost too.
        await cluster.run(8_000)
        cluster.heal()
        await assertConverges(cluster, stores, 5_000)
        await cluster.stop()
      }
    })
})
