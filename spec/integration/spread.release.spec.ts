import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import { createContainerdImageWriter } from '../../lib/adapters/stores/containerd/image-writer.ts'
import { pinProblem } from '../../lib/adapters/stores/containerd/pins.ts'
import { imageLabels } from '../../lib/base/core/image-labels.ts'
import type { SpreadRequest, SpreadView } from '../../lib/base/core/spread.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { type Lab, registry, skipLab, startLab, waitHolders, wrongBlobs } from './containerd-lab.ts'
import { startTokenRegistry } from './private-lab.ts'

const releases = (skipLab === false ? await containerdReleases() : []).filter(
  ({ skip, version }) => skip === false && pinProblem(version ?? '') === undefined,
)

describe('starling spread with the newest and the oldest containerd that support pins', {
  skip: skipLab,
}, () => {
  let lab: Lab
  before(async () => {
    const sorted = releases.toSorted((a, b) => a.series.localeCompare(b.series, 'en', { numeric: true }))
    lab = await startLab({ nodes: 2, cri: true, releaseOf: (index) => sorted.at(index - 1) })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  async function push(target: string, seed = target, gzip = false) {
    const image = await buildImage({ seed, layers: [{ sizeBytes: 100_000, gzip }] })
    await lab.push(target, image)
    return { image, name: `${registry}/${target}`, digest: image.root.digest }
  }

  async function spread(name: string, options: Partial<SpreadRequest> = {}): Promise<SpreadView> {
    const client = createOpsClient(lab.node(0).starling.opsSocket, 30_000)
    const request = {
      images: [name],
      authority: join(lab.cluster.trustDir, 'ca'),
      maxDiskPercent: 100,
      ...options,
    }
    const { id } = await client.admin<SpreadView>('spread-start', request)
    const result = async () => {
      const view = await client.admin<SpreadView>('spread-show', { id })
      return view.state === 'running' ? undefined : view
    }
    return eventually(result, { timeoutMs: 60_000, what: 'the order has ended' })
  }

  async function pull(index: number, name: string): Promise<void> {
    using cri = openCri(lab.node(index).containerd.socket)
    await cri.pull(name)
  }

  async function records(index: number) {
    const writer = await createContainerdImageWriter(lab.node(index).containerd.socket, 'k8s.io')
    return writer.images().finally(() => writer.close())
  }

  async function expectTag(name: string, digest: string): Promise<void> {
    for (const index of [0, 1])
      assert.equal((await records(index)).find((image) => image.name === name)?.target, digest)
  }

  async function waitPinned(index: number, name: string, pinned: boolean): Promise<void> {
    using cri = openCri(lab.node(index).containerd.socket)
    const matches = async () =>
      (await cri.images()).find(({ repoTags }) => repoTags.join() === name)?.pinned === pinned
    await eventually(matches, { what: `CRI reports pinned: ${pinned}` })
  }

  it('follows a tag that moved at the registry, and never moves it back', async () => {
    const old = await push('app:stable', 'old')
    await spread(old.name)
    await waitHolders(lab.node(0).starling, old.name, ['node-1', 'node-2'])
    const { name, digest } = await push('app:stable', 'new')
    assert.deepEqual((await spread(name)).images, [{ name, digest, reason: null }])
    await expectTag(name, digest)
    assert.equal((await spread(`${name}@${old.digest}`)).state, 'done')
    await expectTag(name, digest)
  })

  it('counts only complete copies, and completes a copy from a peer', async () => {
    await pull(1, (await push('base:plain', 'base')).name)
    const { name, image } = await push('base:gzip', 'base', true)
    // Node 2 has a containerd 1.x, which cannot download the layers of an unpacked image.
    const alone = await spread(name, { copies: 1, nodes: ['node-2'] })
    assert.equal(alone.state, 'failed')
    assert.match(alone.nodes[0]?.reason ?? '', /cannot serve/)
    assert.equal((await spread(name, { copies: 1 })).state, 'done')
    assert.deepEqual(await wrongBlobs(lab.node(0).containerd, image), [])
    for (const { digest } of image.layers) await waitHolders(lab.node(1).starling, digest, ['node-1'])
    assert.equal((await spread(name, { copies: 2 })).state, 'done')
    assert.deepEqual(await wrongBlobs(lab.node(1).containerd, image), [])
    assert.ok((await records(1)).every(({ labels }) => !(imageLabels.importedFrom in labels)))
  })

  it('completes a copy from the registry if no peer has the layers', async () => {
    await pull(0, (await push('lone:plain', 'lone')).name)
    const { name, image } = await push('lone:gzip', 'lone', true)
    assert.equal((await spread(name, { copies: 1, nodes: ['node-1'] })).state, 'done')
    assert.deepEqual(await wrongBlobs(lab.node(0).containerd, image), [])
  })

  it("removes its own pin on expiry and leaves an operator's pin", async () => {
    const { name, digest } = await push('operator:1')
    await pull(0, name)
    const writer = await createContainerdImageWriter(lab.node(0).containerd.socket, 'k8s.io')
    await writer.labelImage(name, { [imageLabels.pinned]: 'pinned' }).finally(() => writer.close())
    for (const node of ['node-1', 'node-2'])
      assert.equal((await spread(name, { pinMs: 1000, nodes: [node] })).state, 'done')
    await eventually(
      async () =>
        !(await records(0)).some(
          ({ target, labels }) => target === digest && imageLabels.pinnedUntil in labels,
        ),
    )
    await waitPinned(1, name, false)
    await waitPinned(0, name, true)
  })

  it('keeps a pin through a CRI pull, releases it on shutdown and restores it on startup', async () => {
    const { name, digest } = await push('pinned:1')
    await spread(name)
    for (const index of [0, 1]) {
      await pull(index, name)
      await pull(index, `${name}@${digest}`)
      await waitPinned(index, name, true)
    }
    await lab.node(1).starling.stop()
    await waitPinned(1, name, false)
    await lab.node(1).starling.start()
    await waitPinned(1, name, true)
  })

  it('reports missing credentials and how to supply them', async () => {
    const { name, digest } = await push('team/private:1')
    await using guarded = await startTokenRegistry(lab)
    lab.proxy.redirect('node-1', guarded.host)
    const views = await Promise.all(
      [name, `${name}@${digest}`].map((image) => spread(image, { nodes: ['node-1'] })),
    )
    lab.admit(lab.node(0))
    for (const { nodes } of views)
      assert.match(nodes[0]?.reason ?? '', /credentials.*--as-pods.*registries\.yaml/)
  })

  it("reports a registry's failure, and warns if it used the cluster's digest instead", async () => {
    const { name, digest } = await push('outage:1')
    const options = { nodes: ['node-1'] }
    await pull(0, name)
    await waitHolders(lab.node(0).starling, name, ['node-1'])
    assert.match((await spread(`${registry}/absent:1`, options)).nodes[0]?.reason ?? '', /not found/)
    for (const status of [429, 503]) {
      await lab.answerWith(lab.node(0), status)
      const { state, images } = await spread(name, options)
      assert.deepEqual([state, images[0]?.digest], ['done', digest])
      assert.match(images[0]?.warning ?? '', /used the cluster's digest/)
    }
    await lab.answerWith(lab.node(0), 429)
    assert.match((await spread(`${registry}/absent:1`, options)).nodes[0]?.reason ?? '', /429/)
  })
})
