import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { parse, stringify } from 'smol-toml'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { type RealisticImageSpec, realisticImage } from '../support/realistic-image.ts'
import { ingestedBytes, type Lab, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import { kubeletPull, reconfigureContainerds } from './cri-rollout.ts'
import { mib, rightEverywhere, sharedCopies } from './flights-lab.ts'

const newest = skipLab === false ? (await containerdReleases()).at(-1) : undefined

describe("containerd's download slots", { skip: skipLab || newest?.skip }, () => {
  let lab: Lab
  before(async () => {
    lab = await startLab({
      cri: true,
      releaseOf: () => newest,
      configure: (config) => ({
        ...config,
        registry: { ...(config.registry as object), workers: 2 },
        transfer: { download: { rate: '8MiB/s' } },
      }),
    })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  const setTransfer = (settings: object) =>
    reconfigureContainerds(lab, (toml) => {
      const config = parse(toml)
      Object.assign(
        (config.plugins as Record<string, object>)['io.containerd.transfer.v1.local'] ?? {},
        settings,
      )
      return stringify(config)
    })

  async function push(spec: RealisticImageSpec) {
    const image = await realisticImage(spec)
    await lab.push(`team/${spec.seed}:1`, image)
    return { image, name: `${registry}/team/${spec.seed}:1` }
  }

  async function shareTwoImages(seed: string): Promise<void> {
    const shape = { sizes: 'even', sizeBytes: mib } as const
    const base = await realisticImage({ seed, layerCount: 4, ...shape })
    const images = await Promise.all(
      ['a', 'b'].map((name) => push({ seed: seed + name, base, layerCount: 20, ...shape })),
    )
    lab.upstream.forget()
    await Promise.all(
      lab.nodes.flatMap((node, index) =>
        (index % 2 === 0 ? images : images.toReversed()).map(({ name }) => kubeletPull(node, name)),
      ),
    )
    for (const { image } of images) await rightEverywhere(lab.nodes, image.host)
    // A deadlock ends with followers that give up and download their own copies.
    measure(`copies of ${seed}`, sharedCopies(lab, 3 * mib), { below: 1.15 })
  }

  for (const [slots, rangeBytes] of [
    [1, 0],
    [3, 0],
    [10, 0],
    [3, mib],
  ]) {
    const ranges = rangeBytes === 0 ? '' : ' and parallel ranges'
    it(`with ${slots} slots${ranges}, nodes that pull two images in opposite orders share their downloads`, async () => {
      await setTransfer({ max_concurrent_downloads: slots, concurrent_layer_fetch_buffer: rangeBytes })
      await shareTwoImages(`slots-${slots}-${rangeBytes}`)
    })
  }

  it('are freed by requeued requests, which are not logged as failures', async () => {
    const findRequeued = async () =>
      (await Promise.all(lab.nodes.map(({ starling }) => starling.requestLog())))
        .flat()
        .filter(({ reason }) => String(reason).startsWith('requeued'))
    // Nothing is requeued in a rollout in which one node happens to lead both images.
    for (let round = 0; round < 5 && (await findRequeued()).length === 0; round++)
      await shareTwoImages(`contended-${round}`)
    const requeued = await findRequeued()
    assert.deepEqual(new Set(requeued.map(({ incomplete }) => incomplete)), new Set([false]))
  })

  for (const [victim, index] of Object.entries({ holder: 0, puller: 1 })) {
    it(`with parallel ranges, a pull survives the loss of Starling on the ${victim}`, async () => {
      await setTransfer({ max_concurrent_downloads: 3, concurrent_layer_fetch_buffer: mib })
      const { image, name } = await push({ seed: victim, layerCount: 1, sizeBytes: 40 * mib })
      const [holder, puller] = [lab.node(0), lab.node(1)]
      await kubeletPull(holder, name)
      await waitHolders(puller.starling, name, [holder.starling.name])
      const pull = kubeletPull(puller, name)
      await eventually(
        async () => (await ingestedBytes(puller.containerd, image.largestLayer.digest)) > 3 * mib,
      )
      await lab.node(index).starling.kill()
      await pull
      await rightEverywhere([puller], image.host)
      await lab.node(index).starling.start()
      await lab.cluster.waitWhole()
    })
  }
})
