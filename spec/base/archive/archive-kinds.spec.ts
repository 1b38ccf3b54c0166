import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { importArchive } from '../../../lib/base/archive/import-archive.ts'
import { digestHex } from '../../../lib/base/core/digest.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { errorWith } from '../../support/errors.ts'
import { writeOciArchive } from '../../support/oci-files.ts'
import { buildImage, buildIndex, hostPlatform } from '../../support/oci-image.ts'
import { type Entry, image, nothing, ociEntries, platform, tarBytes, withPlace } from './archive-place.ts'

/** The entries of an OCI archive whose one image has these annotations. */
async function annotated(annotations: object): Promise<Entry[]> {
  const index: Entry = [
    { name: 'index.json' },
    JSON.stringify({ manifests: [{ ...image.root, annotations }] }),
  ]
  return [...(await ociEntries()).filter(([{ name }]) => name !== 'index.json'), index]
}

const refName = (name: string) => ({ 'org.opencontainers.image.ref.name': name })

describe('archives written by other tools', () => {
  it("accepts a digest in --name only if it is the image's", () =>
    withPlace(async ({ file, writer, state }) => {
      await writeFile(file, await tarBytes(await annotated({})))
      const run = (name: string) =>
        importArchive({ path: file, writer, platform: 'all', hostPlatform: platform, name })
      for (const name of ['r.test/app:1', 'r.test/app'])
        await assert.rejects(run(`${name}@sha256:${'0'.repeat(64)}`), { reason: 'digest-mismatch' })
      assert.deepEqual(await state(), nothing)
      assert.equal((await run(`r.test/app:1@${image.root.digest}`)).images[0]?.name, 'r.test/app:1')
    }))

  it('joins the platforms of a name that is listed once for each, or selects one', () =>
    withPlace(async ({ file, writer }) => {
      const other = await buildImage({
        seed: 'other',
        layers: [{ sizeBytes: 10 }],
        platform: { os: 'linux', architecture: 's390x' },
      })
      await writeOciArchive(
        file,
        [image, other].map((one) => ({ name: 'r.test/app:1', image: one })),
      )
      const options = { path: file, writer, hostPlatform: platform }
      assert.equal((await importArchive({ ...options, platform })).images[0]?.digest, image.root.digest)
      const [joined] = (await importArchive({ ...options, platform: 'all' })).images
      const index = String(joined && (await writer.readSmall(joined.digest)))
      for (const { root } of [image, other]) assert.ok(index.includes(root.digest))
    }))

  for (const [what, annotations, names] of [
    ['a short reference, as skopeo and buildah write it', refName('app:v1'), ['docker.io/library/app:v1']],
    ['a short reference with a path', refName('team/app:v1'), ['docker.io/team/app:v1']],
    ['a full name, as podman writes it', refName('localhost/app:1'), ['localhost/app:1']],
    [
      'a name with a tag and a digest',
      { 'io.containerd.image.name': `docker.io/library/app:1@${image.root.digest}` },
      ['docker.io/library/app:1'],
    ],
  ] as const) {
    it(`takes the image name from ${what}`, () =>
      withPlace(async ({ file, run }) => {
        await writeFile(file, await tarBytes(await annotated(annotations)))
        assert.deepEqual(
          (await run()).images.map(({ name }) => name),
          names,
        )
      }))
  }

  for (const [what, annotations] of [
    ['no name', {}],
    ['a tag alone', refName('1.2')],
  ] as const) {
    it(`${what}: the error suggests a working command to name the image`, () =>
      withPlace(async ({ file, run, writer, state }) => {
        await writeFile(file, await tarBytes(await annotated(annotations)))
        await assert.rejects(run(), (error) => {
          assert(error instanceof StarlingError)
          assert(error.format().endsWith(`starling import --name registry.example.com/app:1 ${file}`))
          return true
        })
        assert.deepEqual(await state(), nothing)
        const name = 'registry.example.com/app:1'
        const options = { path: file, writer, platform: 'all', hostPlatform: platform } as const
        assert.deepEqual((await importArchive({ ...options, name })).images, [
          { name, digest: image.root.digest },
        ])
      }))
  }

  it('rejects --name for an image that already has a name', () =>
    withPlace(async ({ file, writer }) => {
      await writeFile(file, await tarBytes(await annotated(refName('app:1'))))
      const options = {
        path: file,
        writer,
        platform: 'all',
        hostPlatform: platform,
        name: 'a.io/b:1',
      } as const
      await assert.rejects(importArchive(options), errorWith({ reason: 'name-conflict', values: ['--name'] }))
    }))

  it('accepts a shared layer that occurs twice in the archive', () =>
    withPlace(async ({ file, run }) => {
      const entries = await ociEntries()
      const blobs = entries.filter(([{ name }]) => name.startsWith('blobs/'))
      await writeFile(file, await tarBytes([...blobs, ...entries]))
      assert.equal((await run()).images.length, 1)
    }))

  for (const [what, isOwn] of [
    ['another platform by skipping it', false],
    ['the platform of this machine by failing', true],
  ] as const) {
    it(`handles an incomplete image for ${what}`, () =>
      withPlace(async ({ file, run, writer }) => {
        const other = { os: 'linux', architecture: 's390x' }
        const foreign = await buildImage({ seed: 'foreign', layers: [{ sizeBytes: 9 }], platform: other })
        const index = await buildIndex([
          { image, platform: hostPlatform() },
          { image: foreign, platform: other },
        ])
        const lost = (isOwn ? image : foreign).layers[0]?.digest ?? image.root.digest
        const blobs = new Map([...index.blobs].filter(([digest]) => digest !== lost))
        await writeOciArchive(file, [{ name: 'a.io/b:1', image: { ...index, blobs } }])
        if (isOwn) await assert.rejects(run(), new RegExp(`${digestHex(lost)} is missing`))
        else await run()
        assert.equal(await writer.sizeOf(foreign.root.digest), undefined)
      }))
  }

  it('reports that an archive contains other archives', () =>
    withPlace(async ({ file, run }) => {
      await writeFile(file, await tarBytes([[{ name: 'web.tar' }, 'x']]))
      await assert.rejects(run(), errorWith({ reason: 'unknown-layout', values: ['"web.tar"'] }))
    }))
})
