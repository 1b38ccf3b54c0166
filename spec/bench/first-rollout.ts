/**
 * A new cluster's first rollout, of an image that has no small layer with which to measure the registry. Each round starts
 * three new nodes with `private: credentials`, and pulls through CRI. `STARLING_BASELINE` and `STARLING_KEEP_LOGS` work as
 * in `faults`, but the baseline must be 0.6.0 or later.
 */
import type { Scene, Situation } from '../robustness/situations/scene.ts'
import { limitUplink } from '../robustness/situations/situations.ts'
import { slowDownDisk } from '../robustness/slow-disk.ts'
import type { Benchmark } from './benchmark.ts'
import { measureSituations } from './support/situations.ts'

const mb = 1_000_000
const testbed = { nodes: 3 }

function healthy(layers: string, sizesMb: readonly number[]): Situation {
  const sizeBytes = sizesMb.reduce((a, b) => a + b) * mb
  return {
    title: `Three nodes share an uplink of 9 Mbit/s; ${layers}`,
    testbed,
    copies: 1,
    async play(scene) {
      const image = await scene.push({ layerCount: sizesMb.length, sizes: sizesMb, sizeBytes })
      await limitUplink(scene, 9)
      await scene.pull(scene.testbed.nodes, image)
    },
  }
}

function slowLeader(fault: string, inject: (scene: Scene) => Promise<void> | void): Situation {
  return {
    title: `The leader ${fault}; one layer of 60 MB`,
    testbed,
    copies: 2,
    async play(scene) {
      const image = await scene.push({ layerCount: 1, sizeBytes: 60 * mb })
      await inject(scene)
      await scene.lead(image)
      await scene.pull(scene.others, image)
    },
  }
}

const fullLinks: Situation = {
  title: 'Three nodes each receive 20 Mbit/s, and the registry is fast; one layer of 60 MB',
  testbed,
  copies: 1,
  async play(scene) {
    const image = await scene.push({ layerCount: 1, sizeBytes: 60 * mb })
    for (const node of [...scene.testbed.nodes, scene.testbed.control])
      await scene.limitLink(node, 20, 'inbound')
    await scene.pull(scene.testbed.nodes, image)
  },
}

const situations = {
  'one-layer': healthy('one layer of 30 MB', [30]),
  'two-layers': healthy('layers of 14 and 20 MB, and four tiny ones', [14, 20, 0.0002, 0.001, 0.002, 0.005]),
  'full-links': fullLinks,
  'slow-inbound': slowLeader('receives 4 Mbit/s', (scene) => scene.limitLink(scene.first, 4, 'inbound')),
  'slow-outbound': slowLeader('sends 4 Mbit/s', (scene) => scene.limitLink(scene.first, 4, 'outbound')),
  'slow-disk': slowLeader('writes 2 MB/s', (scene) => slowDownDisk(scene.first, scene.repair)),
}

export const firstRollout: Benchmark = {
  name: 'first-rollout',
  title: "Time and copies of a new cluster's first rollout, with only large layers",
  parts: Object.keys(situations),
  run: (log, options) => measureSituations(situations, log, options, 'per-round'),
}
