import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createContainerdImageWriter } from '../../../../lib/adapters/stores/containerd/image-writer.ts'
import { openCriPuller } from '../../../../lib/adapters/stores/containerd/puller.ts'
import { importArchive } from '../../../../lib/base/archive/import-archive.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { unpinned } from '../../../../lib/base/core/image-labels.ts'
import { parseReference } from '../../../../lib/base/core/reference.ts'
import {
  containerdAvailable,
  containerdVersion,
  startContainerd,
  type TestContainerd,
} from '../../../support/containerd.ts'
import { type CriImage, openCri } from '../../../support/cri/client.ts'
import { eventually } from '../../../support/eventually.ts'
import { writeDockerArchive, writeOciArchive } from '../../../support/oci-files.ts'
import { buildImage, buildIndex, hostPlatform } from '../../../support/oci-image.ts'
import { tempFolder } from '../../../support/temp-folder.ts'

const [major, minor] = containerdAvailable() === undefined ? await containerdVersion() : [0, 0]
/** Older containerd releases do not report pins to the kubelet. */
const tellsPins = major > 1 || minor >= 7

describe('the kubelet', { skip: containerdAvailable() ?? false }, () => {
  const undo = new AsyncDisposableStack()
  let containerd: TestContainerd
  let dir = ''
  before(async () => {
    dir = undo.use(await tempFolder('cri')).path
    containerd = await startContainerd({ dir, cri: {} })
    undo.defer(() => containerd.kill())
  })
  after(() => undo.disposeAsync())

  async function seen(tag: string): Promise<CriImage | undefined> {
    using cri = openCri(containerd.socket)
    return (await cri.images()).find(({ repoTags }) => repoTags.includes(tag))
  }

  async function imported(path: string): Promise<void> {
    const writer = await createContainerdImageWriter(containerd.socket, 'k8s.io')
    const platform = { ...hostPlatform(), variant: undefined }
    try {
      await importArchive({ path, writer, platform: 'all', hostPlatform: platform })
    } finally {
      await writer.close()
    }
  }

  it('immediately sees each kind of imported image as pinned, by name and digest', async () => {
    const image = await buildImage({
      seed: 'cri',
      layers: [{ sizeBytes: 40_000 }, { sizeBytes: 9, gzip: true }],
    })
    const index = await buildIndex([{ image, platform: hostPlatform() }])
    for (const kind of ['docker', 'oci', 'index']) {
      const name = `made-up.test/team/${kind}:1`
      const path = join(dir, `${kind}.tar`)
      if (kind === 'docker') await writeDockerArchive(path, name, image)
      else await writeOciArchive(path, [{ name, image: kind === 'oci' ? image : index }])
      await imported(path)
      await eventually(async () => (await seen(name)) !== undefined, {
        timeoutMs: 10_000,
        what: `CRI sees ${name}`,
      })
      const found = await seen(name)
      assert.equal(found?.id, image.config.digest)
      assert.ok(
        found.repoDigests.some((digest) => digest.startsWith(`made-up.test/team/${kind}@sha256:`)),
        kind,
      )
      assert.ok(found.size > 0)
      if (tellsPins) assert.equal(found.pinned, true)
    }
  })

  it('still sees the image after a restart and after unpinning', async () => {
    const name = 'made-up.test/team/oci:1'
    await containerd.restart()
    await eventually(async () => (await seen(name).catch(() => undefined)) !== undefined, {
      timeoutMs: 20_000,
    })
    const writer = await createContainerdImageWriter(containerd.socket, 'k8s.io')
    try {
      for (const { name: one } of await writer.images()) await writer.labelImage(one, unpinned)
    } finally {
      await writer.close()
    }
    if (tellsPins) await eventually(async () => (await seen(name))?.pinned === false, { timeoutMs: 10_000 })
    assert.notEqual(await seen(name), undefined, 'the image stays')
  })

  it('names a pre-pulled image, and expires only the pins of this and earlier releases', async () => {
    const store = {
      type: 'containerd',
      socket: containerd.socket,
      namespaces: ['k8s.io'],
      contentPath: undefined,
    } as const
    const puller = await openCriPuller(store)
    assert.ok(puller)
    try {
      const digest = (await seen('made-up.test/team/oci:1'))?.repoDigests[0]?.split('@')[1] as Digest
      const [ours, theirs] = ['made-up.test/team/oci:ours', 'made-up.test/team/docker:1']
      await containerd.ctr('images', 'label', theirs, 'io.cri-containerd.pinned=pinned')
      const labelsOf = async (name: string) =>
        (await containerd.ctr('images', 'ls', `name==${name}`)).match(/pinned-until|pinned=pinned/g)
      await puller.keep(parseReference(ours), digest, 5000)
      await eventually(async () => (await seen(ours)) !== undefined, { what: 'CRI sees the new name' })
      assert.equal(await puller.syncPins(3000, 'active'), 5000)
      const legacyPin = ['io.cri-containerd.pinned=pinned', 'starling.io/pinned-until=1970-01-01T00:00:06Z']
      await containerd.ctr('images', 'label', ours, ...legacyPin)
      assert.equal(await puller.syncPins(4000, 'active'), 6000)
      assert.deepEqual(await labelsOf(`starling-pin@${digest.slice('sha256:'.length)}`), [
        'pinned=pinned',
        'pinned-until',
      ])
      assert.equal(await labelsOf(ours), null)
      assert.equal(await puller.syncPins(6000, 'active'), undefined)
      assert.deepEqual([await labelsOf(ours), await labelsOf(theirs)], [null, ['pinned=pinned']])
      assert.doesNotMatch(await containerd.ctr('images', 'ls', '-q'), /starling-pin@/)
    } finally {
      await puller.close()
    }
  })
})
