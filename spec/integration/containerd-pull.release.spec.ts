import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { unchecked } from '../support/cluster.ts'
import { fastestSnapshotter } from '../support/containerd.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { realisticImage } from '../support/realistic-image.ts'
import { type Lab, madeUp, skipLab, startLab, waitHolders, wrongBlobs } from './containerd-lab.ts'

describe('images shared between three containerd nodes', { skip: skipLab }, () => {
  let lab: Lab
  before(async () => {
    // These are the settings with which a pull from a peer needs no request to the registry.
    lab = await startLab({ settings: unchecked, cri: true, snapshotter: fastestSnapshotter() })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  async function pull(index: number, name: string): Promise<void> {
    using cri = openCri(lab.node(index).containerd.socket)
    await cri.pull(name)
  }

  const imageOf = (seed: string) => realisticImage({ seed, sizeBytes: 3_500_000 })

  it('an image imported under a nonexistent registry is pulled by another node', async () => {
    const [name, image] = [`${madeUp}/team/app:2`, await imageOf('imported')] as const
    await lab.import(2, name, image)
    await waitHolders(lab.node(0).starling, name, ['node-3'])
    await pull(0, name)
    assert.deepEqual(await wrongBlobs(lab.node(0).containerd, image.host), [])
    assert.ok(!lab.proxy.asked.some((target) => target.startsWith(madeUp)))
  })

  for (const how of ['restart', 'kill'] as const) {
    const what = how === 'kill' ? 'was ended by SIGKILL' : 'is restarted'
    it(`a node reconnects to a containerd that ${what}, and announces old and new images`, async () => {
      const { containerd, starling } = lab.node(2)
      const store = async () => (await starling.ops<StatusView>('status')).store.state
      const pid = starling.pid
      if (how === 'kill') await containerd.kill()
      else await containerd.stop()
      await eventually(async () => (await store()) === 'waiting', { what: 'the node detects the outage' })
      await containerd.restart()
      await eventually(async () => (await store()) === 'connected', { what: 'the node reconnects' })
      assert.equal(starling.pid, pid)
      const [name, image] = [`${madeUp}/team/new:${how}`, await imageOf(how)] as const
      await lab.import(2, name, image)
      const viewer = lab.node(0).starling
      await waitHolders(viewer, name, ['node-3'])
      await waitHolders(viewer, `${madeUp}/team/app:2`, ['node-1', 'node-3'])
      await pull(0, name)
      assert.deepEqual(await wrongBlobs(lab.node(0).containerd, image.host), [])
    })
  }

  it('the tag and blobs of a removed image are withdrawn within seconds', async () => {
    const [name, image] = [`${madeUp}/team/gone:1`, await imageOf('gone')] as const
    const { containerd, starling: viewer } = lab.node(1)
    await lab.import(0, name, image)
    for (const { digest } of image.pulled) await waitHolders(viewer, digest, ['node-1'])
    const other = `${madeUp}/team/gone:2`
    await lab.node(0).containerd.ctr('images', 'tag', name, other)
    await waitHolders(viewer, other, ['node-1'])
    await pull(1, name)
    await waitHolders(viewer, name, ['node-1', 'node-2'])

    // The blobs remain while the other name exists.
    await lab.node(0).containerd.ctr('images', 'rm', '--sync', other)
    await waitHolders(viewer, other, [], 5000)
    await waitHolders(viewer, name, ['node-1', 'node-2'])
    // CRI also names an imported image after its configuration.
    await lab.node(0).containerd.ctr('images', 'rm', '--sync', name, image.host.config.digest)
    await waitHolders(viewer, name, ['node-2'], 5000)
    using cri = openCri(containerd.socket)
    await cri.removeImage(name)
    for (const { starling } of lab.nodes) {
      await waitHolders(starling, name, [], 5000)
      for (const { digest } of image.pulled) await waitHolders(starling, digest, [], 5000)
    }
    const { stdout } = await viewer.cli('where', name, '--output', 'json')
    assert.partialDeepStrictEqual(JSON.parse(stdout), { code: 'nobody', digest: null })
    // Containerd falls back to the registry, which does not exist. The reported error depends on its version.
    await assert.rejects(pull(1, name), /not found|Forbidden/)
    assert.ok(lab.proxy.asked.some((target) => target.startsWith(madeUp)))
  })
})
