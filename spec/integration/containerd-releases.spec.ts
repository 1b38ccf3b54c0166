import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { fastestSnapshotter } from '../support/containerd.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { realisticImage } from '../support/realistic-image.ts'
import { beyondGate } from '../support/scope.ts'
import { type Lab, madeUp, skipLab, startLab, waitHolders, wrongBlobs } from './containerd-lab.ts'

const releases = skipLab === false ? await containerdReleases() : []
const there = releases.filter(({ skip }) => skip === false)

/** Each node runs a different containerd. `made-up.test` does not exist, so all content must come from peers. */
describe('supported containerd versions', { skip: skipLab }, () => {
  let lab: Lab
  before(async () => {
    lab = await startLab({
      nodes: Math.max(2, there.length),
      releaseOf: (index) => there[index],
      cri: true,
      snapshotter: fastestSnapshotter(),
      // Slow the download enough to stop the holder in the middle of a large layer.
      configure: (config) => ({ ...config, transfer: { download: { rate: '16MiB/s' } } }),
    })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  for (const release of releases) {
    it(`${release.series} pulls from a peer, with ctr and through CRI`, {
      skip: release.skip,
    }, async () => {
      const index = there.indexOf(release)
      const holder = (index + 1) % lab.nodes.length
      const { containerd, starling } = lab.node(index)
      for (const how of ['ctr', 'kubelet']) {
        const name = `${madeUp}/team/${how}-${index}:1`
        const image = await realisticImage({ seed: name, layerCount: 10, sizeBytes: 2 ** 20 })
        await lab.import(holder, name, image)
        await waitHolders(starling, name, [`node-${holder + 1}`])
        if (how === 'ctr') await containerd.pull(name)
        else {
          using cri = openCri(containerd.socket)
          await cri.pull(name)
        }
        assert.deepEqual(await wrongBlobs(containerd, image.host), [])
      }
    })
  }

  for (const release of releases) {
    it(`${release.series} gets the rest of a large layer from another peer when its holder is stopped`, {
      skip: beyondGate || release.skip || (there.length < 3 && 'this takes three nodes'),
    }, async () => {
      const index = there.indexOf(release)
      const { containerd, starling } = lab.node(index)
      const others = lab.nodes.filter((node) => node !== lab.node(index))
      const give = async (what: string, mebibytes: number) => {
        const name = `${madeUp}/team/${what}-${index}:1`
        const image = await buildImage({ seed: name, layers: [{ sizeBytes: mebibytes * 2 ** 20 }] })
        for (const other of others) await lab.import(lab.nodes.indexOf(other), name, image)
        const names = others.map((other) => other.starling.name)
        await waitHolders(starling, name, names)
        return { name, image }
      }
      const { name, image } = await give('large', 48)
      const pulling = containerd.pull(name)
      const findGiver = () =>
        others.find((other) =>
          other.starling.logs().some(({ path, bytes }) => {
            return Number(bytes) >= 2 ** 20 && String(path).includes(image.layers[0]?.digest ?? '?')
          }),
        )
      const giver = await eventually(findGiver, { what: 'a holder has served the first range' })
      giver.starling.pause()
      try {
        await pulling
      } finally {
        giver.starling.resume()
      }
      assert.deepEqual(await wrongBlobs(containerd, image), [])
    })
  }
})
