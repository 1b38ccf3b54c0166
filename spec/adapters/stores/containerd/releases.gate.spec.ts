import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { createContainerdImageWriter } from '../../../../lib/adapters/stores/containerd/image-writer.ts'
import { pinProblem } from '../../../../lib/adapters/stores/containerd/pins.ts'
import { importArchive } from '../../../../lib/base/archive/import-archive.ts'
import { containerdAvailable, startContainerd } from '../../../support/containerd.ts'
import { openCri } from '../../../support/cri/client.ts'
import { eventually } from '../../../support/eventually.ts'
import { writeDockerArchive, writeOciArchive } from '../../../support/oci-files.ts'
import { buildImage, hostPlatform } from '../../../support/oci-image.ts'
import { testedReleases } from '../../../support/scope.ts'
import { tempFolder } from '../../../support/temp-folder.ts'

const skip = containerdAvailable() ?? false
const releases = skip === false ? await testedReleases() : []

describe('images imported into', { skip }, () => {
  for (const release of releases) {
    it(`containerd ${release.series} have the same digest as with ctr, valid labels, and pins where supported`, {
      skip: release.skip,
    }, async () => {
      await using undo = new AsyncDisposableStack()
      const dir = undo.use(await tempFolder('rel')).path
      const containerd = await startContainerd({ dir: join(dir, 'cd'), release, cri: {} })
      undo.defer(() => containerd.kill())
      const writer = await createContainerdImageWriter(containerd.socket, 'k8s.io')
      undo.defer(() => writer.close())
      const path = join(dir, 'archive.tar')
      const platform = { ...hostPlatform(), variant: undefined }
      const imported = async () =>
        (await importArchive({ path, writer, platform: 'all', hostPlatform: platform })).images

      const name = 'made-up.test/team/docker:1'
      const image = await buildImage({
        seed: 'r',
        layers: [{ sizeBytes: 9000 }, { sizeBytes: 9, gzip: true }],
      })
      await writeDockerArchive(path, name, image)
      const [docker] = await imported()
      await containerd.ctr('namespaces', 'create', 'other')
      await containerd.ctr('-n', 'other', 'images', 'import', '--no-unpack', path)
      assert.match(await containerd.ctr('-n', 'other', 'images', 'ls'), new RegExp(docker?.digest ?? 'none'))

      using cri = openCri(containerd.socket)
      const seen = async () => (await cri.images()).find(({ repoTags }) => repoTags.includes(name))
      await eventually(async () => (await seen()) !== undefined, { what: `CRI sees ${name}` })
      assert.equal((await seen())?.pinned, pinProblem(release.version ?? '') === undefined)

      // An archive for another platform must neither provide nor replace this platform's image.
      const foreign = await buildImage({
        seed: 'r',
        layers: [{ sizeBytes: 9 }],
        platform: { os: 'linux', architecture: 'riscv64' },
      })
      const [alone, later] = ['made-up.test/team/foreign:1', 'made-up.test/team/later:1']
      const others = [name, alone].map((one) => ({ name: one, image: foreign }))
      await writeOciArchive(path, [...others, { name: later, image }])
      await imported()
      const tags = async () =>
        (await cri.images()).flatMap(({ id, repoTags }) => repoTags.map((tag) => [tag, id]))
      await eventually(async () => (await tags()).some(([tag]) => tag === later), {
        what: 'CRI has looked at all',
      })
      const { digest: id } = image.config
      assert.deepEqual(
        new Map((await tags()) as [string, string][]),
        new Map([
          [name, id],
          [later, id],
        ]),
      )
      assert.match(await containerd.ctr('images', 'ls', `name==${name}`), /linux\/riscv64/)

      // The repository names of this blob exceed the label size limit.
      const names = Array.from({ length: 40 }, (_, index) => `made-up.test/${'a'.repeat(120)}/${index}:1`)
      await writeOciArchive(
        path,
        names.map((long) => ({ name: long, image })),
      )
      assert.equal((await imported()).length, names.length)

      // A failed import's blobs are garbage-collected while the next import writes the same blobs.
      for (let round = 0; round < 4; round += 1) {
        const again = await buildImage({ seed: `again-${round}`, layers: [{ sizeBytes: 70_000 }] })
        const abandoned = await writer.begin()
        for (const blob of again.blobs.values()) await abandoned.addBlob(blob.bytes())
        await abandoned.close()
        await writeOciArchive(path, [{ name: `made-up.test/again:${round}`, image: again }])
        await imported()
        for (const digest of again.blobs.keys()) assert.notEqual(await writer.sizeOf(digest), undefined)
      }
    })
  }
})

it('warns about pinning before containerd 1.6.25 and 1.7.10', () => {
  const versions = [
    '1.5.9',
    '1.6.21',
    '1.6.20~ds1',
    '1.7.2',
    'v1.6.22',
    '1.7.9',
    '1.6.25',
    '1.7.10',
    '2.1.9+unknown',
    'dev',
  ]
  const problems = versions.map((version) => pinProblem(version))
  assert.deepEqual(
    versions.filter((_, index) => problems[index] !== undefined),
    versions.slice(0, 6),
  )
  assert.match(problems[4] ?? '', /that existed before their import/)
})
