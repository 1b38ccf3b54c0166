import assert from 'node:assert/strict'
import { rename, rm, truncate, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { ImportProgress } from '../../../lib/base/archive/import-archive.ts'
import { digestHex } from '../../../lib/base/core/digest.ts'
import { type FileOutcome, importUnlessKnown } from '../../../lib/images/import/import-known.ts'
import { assertMentions } from '../../support/errors.ts'
import { writeOciArchive } from '../../support/oci-files.ts'
import { buildImage } from '../../support/oci-image.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const name = 'r.test/team/app:1'

/** Creates a directory with an archive, and a function that imports it given earlier results. */
async function withArchive(
  body: (place: {
    readonly dir: string
    readonly path: string
    readonly digest: string
    readonly progress: readonly ImportProgress[]
    run(before?: FileOutcome, path?: string): Promise<FileOutcome>
  }) => Promise<void>,
): Promise<void> {
  await using folder = await tempFolder('if')
  const dir = folder.path
  const path = join(dir, 'a.tar')
  const image = await buildImage({ seed: 'if', layers: [{ sizeBytes: 5000 }] })
  await writeOciArchive(path, [{ name, image }])
  const store = { type: 'oci-layout', path: join(dir, 'oci') } as const
  const progress: ImportProgress[] = []
  await body({
    dir,
    path,
    digest: image.root.digest,
    progress,
    run(before, file = path) {
      const known =
        before?.type === 'imported'
          ? [{ sha256: before.sha256, images: before.images }]
          : before?.type === 'refused' && before.sha256 !== undefined
            ? [{ sha256: before.sha256, images: [] }]
            : []
      const job = { path: file, store, platform: 'all', known, done: [], mirror: undefined } as const
      return importUnlessKnown(job, (seen) => progress.push(seen))
    },
  })
}

describe('a file in the images directory', () => {
  it('is imported with progress reports that count its images', () =>
    withArchive(async ({ run, progress, digest }) => {
      const outcome = await run()
      assert.ok(outcome.type === 'imported')
      assert.deepEqual(outcome.images, [{ name, digest }])
      const last = progress.at(-1)
      assert.deepEqual([last?.images, last?.readBytes], [1, last?.totalBytes])
    }))

  it('is recognized by its hash after a touch or rename', () =>
    withArchive(async ({ run, path, dir }) => {
      const first = await run()
      await utimes(path, new Date(), new Date(Date.now() + 5000))
      assert.equal((await run(first)).type, 'unchanged')
      await rename(path, join(dir, 'b.tar'))
      assert.equal((await run(first, join(dir, 'b.tar'))).type, 'unchanged')
    }))

  it('is imported again if its images were deleted', () =>
    withArchive(async ({ run, dir, digest }) => {
      const first = await run()
      await rm(join(dir, 'oci', 'blobs', 'sha256', digest.replace('sha256:', '')))
      assert.equal((await run(first)).type, 'imported')
      assert.equal((await run(first)).type, 'unchanged')
    }))

  it('is imported again if its content changed but its size did not', () =>
    withArchive(async ({ run, path }) => {
      const first = await run()
      const other = await buildImage({ seed: 'xx', layers: [{ sizeBytes: 5000 }] })
      await writeOciArchive(path, [{ name, image: other }])
      const second = await run(first)
      assert.ok(second.type === 'imported')
      assert.equal(digestHex(second.images[0]?.digest ?? other.root.digest), digestHex(other.root.digest))
    }))

  it('is rejected with the error position and its hash if it is corrupt', () =>
    withArchive(async ({ run, path }) => {
      await writeFile(path, Buffer.alloc(3000, 'x'))
      const first = await run()
      assert.ok(first.type === 'refused')
      assertMentions(first.problem, 'a.tar: ', /byte 0\b/)
      await utimes(path, new Date(), new Date(Date.now() + 5000))
      assert.deepEqual(await run(first), { type: 'unchanged', sha256: first.sha256 })
    }))

  it('is not read past the error if it is corrupt and huge', () =>
    withArchive(async ({ run, path }) => {
      // Reading the entire sparse file would exceed the test timeout.
      await truncate(path, 0)
      await truncate(path, 2 ** 43)
      const outcome = await run()
      assert.ok(outcome.type === 'refused')
      assertMentions(outcome.problem, 'a.tar: ', /byte 0\b/)
      assert.equal(outcome.sha256, undefined)
    }))

  it('has no hash if it is unreadable', () =>
    withArchive(async ({ run, dir }) => {
      const outcome = await run(undefined, join(dir, 'none.tar'))
      assert.ok(outcome.type === 'refused')
      assert.deepEqual([outcome.sha256, /no such file/.test(outcome.problem)], [undefined, true])
    }))
})
