import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import { pinProblem } from '../../lib/adapters/stores/containerd/pins.ts'
import type { SpreadView } from '../../lib/base/core/spread.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import type { TestImage } from '../support/oci-image.ts'
import { type Lab, skipLab, startLab, wrongBlobs } from './containerd-lab.ts'
import { assertRoles, leaderOf, mib, newImage, sharedCopies, sizeOf } from './flights-lab.ts'

/** End-to-end CRI pulls, once per containerd version. All nodes run the same version. */
for (const release of skipLab === false ? await containerdReleases() : []) {
  describe(`three nodes with containerd ${release.series}`, { skip: release.skip }, () => {
    let lab: Lab
    before(async () => {
      lab = await startLab({ releaseOf: () => release, cri: true, bytesPerSecond: 16 * mib })
    })
    after(() => lab?.[Symbol.asyncDispose]())

    async function pull(index: number, name: string, image: TestImage): Promise<void> {
      const { containerd } = lab.node(index)
      using cri = openCri(containerd.socket)
      await cri.pull(name)
      assert.deepEqual(await wrongBlobs(containerd, image), [])
    }

    it('pull a new image concurrently, and share its download', async () => {
      const { name, image } = await newImage(lab, 24 * mib)
      await assertRoles(lab, image.layers, () =>
        Promise.all(lab.nodes.map((_, index) => pull(index, name, image))),
      )
      measure(`copies with containerd ${release.series}`, sharedCopies(lab, sizeOf(image)), { below: 1.5 })
    })

    it('pre-pull and pin an image, and resume the download of a stopped spread', async () => {
      const { name, image, big } = await newImage(lab, 24 * mib)
      const node = createOpsClient(lab.node(0).starling.opsSocket, 30_000)
      const authority = join(lab.cluster.trustDir, 'ca')
      const order = () =>
        node.admin<SpreadView>('spread-start', { images: [name], authority, maxDiskPercent: 100 })
      const stopped = await order()
      await leaderOf(big, lab.nodes, 4 * mib)
      assert.equal((await node.admin<SpreadView>('spread-stop', { id: stopped.id })).state, 'stopped')
      const { id } = await order()
      const isOver = async () => {
        const view = await node.admin<SpreadView>('spread-show', { id })
        return view.state === 'running' ? undefined : view
      }
      const view = await eventually(isOver, { timeoutMs: 90_000, what: 'the spread has ended' })
      assert.equal(view.state, 'done', JSON.stringify(view))
      const ofBig = lab.upstream.requests().filter(({ path }) => path.includes(big))
      assert.ok(ofBig.some(({ status }) => status === 206))
      for (const { containerd } of lab.nodes) {
        using cri = openCri(containerd.socket)
        const found = (await cri.images()).find(({ repoTags }) => repoTags.includes(name))
        assert.equal(found?.pinned, pinProblem(release.version ?? '') === undefined)
        assert.deepEqual(await wrongBlobs(containerd, image), [])
      }
    })
  })
}
