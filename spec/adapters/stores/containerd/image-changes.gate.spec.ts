import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { createContainerdStore } from '../../../../lib/adapters/stores/containerd/store.ts'
import { containerdAvailable, startContainerd } from '../../../support/containerd.ts'
import { containerdReleases } from '../../../support/containerd-release.ts'
import { eventually } from '../../../support/eventually.ts'
import { writeOciArchive } from '../../../support/oci-files.ts'
import { buildImage } from '../../../support/oci-image.ts'
import { quietPorts, Recording } from '../../../support/store-testing.ts'
import { tempFolder } from '../../../support/temp-folder.ts'

const skip = containerdAvailable() ?? false
const releases = skip === false ? await containerdReleases() : []

describe('added, retagged and removed images', { skip }, () => {
  for (const release of releases) {
    it(`are reported within two seconds with containerd ${release.series}`, {
      skip: release.skip,
    }, async () => {
      await using undo = new AsyncDisposableStack()
      const dir = undo.use(await tempFolder('names')).path
      const containerd = await startContainerd({ dir: join(dir, 'cd'), release })
      undo.defer(() => containerd.kill())
      const store = createContainerdStore({
        socket: containerd.socket,
        namespaces: ['k8s.io'],
        ...quietPorts(),
        // Full listings must not mask missed changes.
        timing: { settleDelayMs: 600_000 },
      })
      const told = await Recording.of(store)
      undo.defer(() => store.stop())
      // Containerd may create its content directory only with the first blob.
      const source = store.source() as { contentPath?: string }
      assert.equal(source.contentPath, containerd.contentPath)
      const within = (what: string, check: () => boolean) => eventually(check, { timeoutMs: 2000, what })
      // nerdctl and ctr 2.x use the transfer service by default, while ctr 1.7 needs a flag.
      const transfer = release.series === '1.6' ? [] : ['--local=false']
      const [one, two] = [
        await buildImage({ seed: '1', layers: [{ sizeBytes: 9000 }] }),
        await buildImage({ seed: '2', layers: [{ sizeBytes: 9 }] }),
      ]
      const name = 'names.test/app:1'
      for (const image of [one, two]) {
        const archive = join(dir, 'archive.tar')
        await writeOciArchive(archive, [{ name, image }])
        await containerd.ctr('images', 'import', '--no-unpack', ...transfer, archive)
        await within(`${name} is the new image`, () => told.target(name) === image.root.digest)
      }
      await containerd.ctr('images', 'tag', ...transfer, name, 'names.test/app:2')
      await within('a second name is told', () => told.target('names.test/app:2') === two.root.digest)
      await containerd.ctr('images', 'rm', name)
      await within('the first name is gone', () => told.target(name) === undefined)
      assert.equal(told.target('names.test/app:2'), two.root.digest)
    })
  }
})
