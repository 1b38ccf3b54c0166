import { availableParallelism } from 'node:os'
import { elapse } from '../../support/elapse.ts'
import { endBy, startOwned } from '../../support/processes.ts'
import type { RealisticImageSpec } from '../../support/realistic-image.ts'
import { restartEmpty } from '../history.ts'
import { waitAnnounced, waitAvailableOffline } from '../pull.ts'
import { slowDownDisk } from '../slow-disk.ts'
import { outageSettings } from '../testbed.ts'
import { healthyUplinkRate } from '../uplink.ts'
import type { Scene, Situation } from './scene.ts'

const mb = 1_000_000
const layerCount = 14
const pair = { nodes: 2, settings: {} }
const rollout = { nodes: 4, linkRate: '100mbit', settings: {} }

/** All nodes share this rate to the registry. The control has it to itself. */
export async function limitUplink(scene: Scene, rateMbit: number): Promise<void> {
  const { network, control } = scene.testbed
  scene.repair.defer(() => network.setSiteRate(healthyUplinkRate))
  await network.setSiteRate(`${rateMbit}mbit`)
  await scene.limitLink(control, rateMbit)
}

function slowHolder(layers: string, image: Omit<RealisticImageSpec, 'seed'>): Situation {
  return {
    title: `The only holder sends 2 Mbit/s; 15 MB in ${layers}`,
    testbed: pair,
    copies: 1,
    async play(scene) {
      const held = await scene.hold({ ...image, sizeBytes: 15 * mb })
      await scene.limitLink(scene.first, 2)
      await scene.pull(scene.others, held)
    },
  }
}

function faultyFirstNode(
  title: string,
  sizeBytes: number,
  inject: (scene: Scene) => Promise<void> | void,
): Situation {
  return {
    title: `${title}; ${sizeBytes / mb} MB on 4 nodes`,
    testbed: rollout,
    copies: 2,
    async play(scene) {
      const image = await scene.push({ layerCount, sizeBytes })
      await inject(scene)
      await scene.lead(image)
      await scene.pull(scene.others, image)
    },
  }
}

function slowLan(restarts: boolean): Situation {
  return {
    title: `A holder on a LAN of 4 Mbit/s and a registry behind 2 Mbit/s; 6 MB${restarts ? '; both nodes restart' : ''}`,
    testbed: { ...pair, linkRate: '4mbit' },
    copies: 0,
    async play(scene) {
      await limitUplink(scene, 2)
      const image = await scene.hold({ layerCount, sizeBytes: 6 * mb })
      if (restarts) {
        const { nodes, cluster } = scene.testbed
        await Promise.all(nodes.map(({ starling }) => starling.stop()))
        await Promise.all(nodes.map(({ starling }) => starling.start()))
        await cluster.waitWhole()
        await waitAnnounced(scene.others, image.reference, [scene.first.name])
      }
      await scene.pull(scene.others, image)
    },
  }
}

export const situations = {
  'slow-holder': slowHolder('one layer', { layerCount: 1 }),
  'slow-holder-even-layers': slowHolder('four equal layers', { layerCount: 4, sizes: 'even' }),
  'slow-first-link': faultyFirstNode('A node on 4 Mbit/s starts the rollout', 25 * mb, (scene) =>
    scene.limitLink(scene.first, 4),
  ),
  'distant-registry': {
    title:
      'The only holder sends 8 Mbit/s; the unmeasured registry has a round trip of 200 ms; 40 MB in large and tiny layers',
    testbed: { ...pair, endpoint: { rateMbit: 1000, roundTripMs: 200 } },
    copies: 1,
    async play(scene) {
      const sizes = [...Array(3).fill(100), ...Array(16).fill(1)]
      const image = await scene.hold({ layerCount: sizes.length, sizes, sizeBytes: 40 * mb })
      await restartEmpty(scene.testbed)
      await waitAnnounced(scene.others, image.reference, [scene.first.name])
      await scene.limitLink(scene.first, 8)
      await scene.pull(scene.others, image)
    },
  },
  'slow-first-disk': faultyFirstNode('A node that writes 2 MB/s starts the rollout', 60 * mb, (scene) =>
    slowDownDisk(scene.first, scene.repair),
  ),
  'hung-leader': {
    title:
      "The first node's downloads hang after 600 kB; 16 MB on 3 nodes, and an unrelated image of 100 KiB",
    testbed: { ...rollout, nodes: 3 },
    copies: 2,
    async play(scene) {
      // The waiting requests can occupy all three download slots of a follower's containerd.
      const image = await scene.push({ layerCount: 4, sizes: 'even', sizeBytes: 16 * mb })
      const unrelated = await scene.push({ layerCount: 1, sizeBytes: 100 * 1024 })
      await scene.testbed.uplink.hang([scene.first.index], scene.repair)
      await scene.lead(image)
      await Promise.all([
        scene.pull(scene.others, image),
        elapse(1000, 'the delay of an unrelated pull').then(() =>
          scene.pullUnrelated(scene.others.slice(-1), unrelated),
        ),
      ])
    },
  },
  'slow-endpoint': {
    title:
      'hosts.toml has a pull-only endpoint of 2 Mbit/s before a fast registry; the holder sends 4 Mbit/s; 6 MB',
    testbed: { ...pair, endpoint: { rateMbit: 2 } },
    copies: 0,
    async play(scene) {
      const image = await scene.hold({ layerCount, sizeBytes: 6 * mb })
      await scene.limitLink(scene.first, 4)
      await scene.pull(scene.others, image)
    },
  },
  'limited-holder': {
    title:
      'No registry; two nodes pull different images of 12 MB from a holder with an upload rate of 1 MiB/s',
    testbed: { nodes: 3, settings: { ...outageSettings, transfer: { upload: { rate: '1MiB/s' } } } },
    copies: 0,
    async play(scene) {
      const spec = { layerCount: 3, sizes: 'even', sizeBytes: 12 * mb } as const
      const pulls = []
      for (const node of scene.others) pulls.push({ node, image: await scene.hold(spec) })
      for (const { image } of pulls) await waitAvailableOffline([scene.first], image.reference)
      await scene.testbed.uplink.block('reject', scene.repair)
      await Promise.all(pulls.map(({ node, image }) => scene.pull([node], image)))
    },
  },
  'metered-outage': {
    title: "With transfer.metered, the holder's link is down for 8 s; 16 MB",
    testbed: { nodes: 2, linkRate: '40mbit', settings: { transfer: { metered: true } } },
    copies: 0,
    async play(scene) {
      const { first, others, testbed } = scene
      const image = await scene.hold({ layerCount: 1, sizeBytes: 16 * mb })
      const interrupt = async () => {
        await Promise.all(others.map((node) => scene.waitForData(node, image)))
        await testbed.network.setLink(first.index, false)
        scene.mark('LINK DOWN')
        await elapse(8000, 'the length of the fault')
        await testbed.network.setLink(first.index, true)
        scene.mark('LINK UP')
      }
      await Promise.all([scene.pull(others, image), interrupt()])
    },
  },
  'distant-holder': {
    title: 'No registry; the only holder is behind a round trip of 1 s; 1 MB',
    testbed: { nodes: 3, settings: outageSettings, firstRoundTripMs: 1000 },
    copies: 0,
    async play(scene) {
      const image = await scene.hold({ layerCount: 3, sizeBytes: mb })
      await waitAvailableOffline([scene.first], image.reference)
      await scene.testbed.uplink.block('reject', scene.repair)
      await scene.pull(scene.others, image)
    },
  },
  'busy-cpus': {
    title: 'Other programs keep every core busy; 8 nodes pull 200 MiB from a registry behind 100 Mbit/s',
    testbed: { nodes: 8, settings: {} },
    copies: 1,
    async play(scene) {
      const image = await scene.push({ layerCount, sizeBytes: 200 * 2 ** 20 })
      await limitUplink(scene, 100)
      for (let core = 0; core < availableParallelism(); core++) {
        const program = startOwned('sh', ['-c', 'while :; do :; done'], { stdio: 'ignore' })
        scene.repair.defer(() => endBy(program, 'SIGKILL'))
      }
      await scene.pull(scene.testbed.nodes, image)
    },
  },
  'slow-lan': slowLan(false),
  'slow-lan-restart': slowLan(true),
} satisfies Record<string, Situation>
