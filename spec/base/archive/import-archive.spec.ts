import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { readFile, truncate, writeFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { importArchive } from '../../../lib/base/archive/import-archive.ts'
import { digestHex } from '../../../lib/base/core/digest.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import { type ExpectedError, errorWith } from '../../support/errors.ts'
import { writeDockerArchive, writeOciArchive } from '../../support/oci-files.ts'
import { buildImage, buildIndex, hostPlatform } from '../../support/oci-image.ts'
import {
  type Entry,
  image,
  name,
  nothing,
  ociEntries,
  platform,
  tarBytes,
  withPlace,
} from './archive-place.ts'

describe('importing an archive', () => {
  it('stores every blob of an OCI archive, adds a name by digest and pins the image', () =>
    withPlace(async ({ file, run, writer }) => {
      await writeOciArchive(file, [{ name, image }])
      const { images } = await run()
      assert.deepEqual(images, [{ name, digest: image.root.digest }])
      for (const digest of image.blobs.keys()) assert.notEqual(await writer.sizeOf(digest), undefined)
      const stored = await writer.images()
      assert.deepEqual(
        stored.map((entry) => entry.name),
        [name, `made-up.test/team/app@${image.root.digest}`],
      )
      for (const entry of stored) assert.equal(entry.labels['io.cri-containerd.pinned'], 'pinned')
    }))

  it('a docker-archive is stored with the same digest each time', () =>
    withPlace(async ({ file, run, writer, state }) => {
      await writeDockerArchive(file, name, image)
      const first = await run()
      const before = await state()
      assert.deepEqual(await run(), first)
      assert.deepEqual(await state(), before)
      const digest = first.images[0]?.digest
      assert.ok(digest !== undefined)
      const manifest = JSON.parse(Buffer.from((await writer.readSmall(digest)) ?? '').toString())
      assert.deepEqual(
        manifest.layers.map((layer: { digest: string }) => layer.digest),
        image.diffs.map((diff) => diff.descriptor.digest),
      )
    }))

  it('can keep a single platform of a multi-platform image', () =>
    withPlace(async ({ file, writer }) => {
      const other = await buildImage({
        seed: 'other',
        layers: [{ sizeBytes: 9 }],
        platform: { os: 'linux', architecture: 's390x' },
      })
      const index = await buildIndex([
        { image, platform: hostPlatform() },
        { image: other, platform: { os: 'linux', architecture: 's390x' } },
      ])
      await writeOciArchive(file, [{ name, image: index }])
      await importArchive({ path: file, writer, platform, hostPlatform: platform })
      for (const digest of image.blobs.keys()) assert.notEqual(await writer.sizeOf(digest), undefined)
      for (const digest of other.blobs.keys()) assert.equal(await writer.sizeOf(digest), undefined)
    }))

  it('skips index entries with an unsupported media type or digest algorithm', () =>
    withPlace(async ({ file, run, writer }) => {
      const xml = { mediaType: 'application/xml', size: 7143, digest: `sha256:${'b'.repeat(64)}` }
      const other = { ...image.root, mediaType: undefined, digest: `sha512:${'c'.repeat(128)}` }
      const config = { digest: other.digest, size: 2, mediaType: 'application/vnd.oci.image.config.v1+json' }
      const foreign = JSON.stringify({ schemaVersion: 2, config, layers: [] })
      const child = {
        mediaType: image.root.mediaType,
        digest: `sha256:${hash('sha256', foreign)}`,
        size: foreign.length,
        platform: { os: 'linux', architecture: 's390x' },
      }
      const own = { ...image.root, platform: hostPlatform() }
      const index = JSON.stringify({ schemaVersion: 2, manifests: [xml, other, child, own] })
      const root = {
        mediaType: mediaTypes.ociIndex,
        digest: `sha256:${hash('sha256', index)}`,
        size: index.length,
      }
      const entries = (await ociEntries()).map(([header, text]): Entry => {
        if (header.name !== 'index.json') return [header, text]
        const annotations = { 'org.opencontainers.image.ref.name': name }
        return [
          header,
          JSON.stringify({ schemaVersion: 2, manifests: [other, { ...root, annotations }, xml] }),
        ]
      })
      const blobs = [foreign, index].map(
        (text): Entry => [{ name: `blobs/sha256/${hash('sha256', text)}` }, text],
      )
      await writeFile(file, await tarBytes([...entries, ...blobs, [{ name: 'blobs/sha512/cc' }, 'x']]))
      assert.deepEqual((await run()).images, [{ name, digest: root.digest }])
      for (const digest of image.blobs.keys()) assert.notEqual(await writer.sizeOf(digest), undefined)
    }))

  const hostile: readonly (readonly [title: string, entry: Entry, expected: ExpectedError])[] = [
    [
      'an absolute path',
      [{ name: '/etc/passwd' }, 'x'],
      { reason: 'absolute-path', values: ['"/etc/passwd"', /byte \d+/] },
    ],
    [
      'a path that escapes the archive',
      [{ name: 'a/../../b' }, 'x'],
      { reason: 'escaping-path', values: ['"a/../../b"', /byte \d+/] },
    ],
    [
      'a symbolic link that escapes the archive',
      [{ name: 'a', type: 'symlink', linkname: '../../etc' }, ''],
      { reason: 'escaping-link' },
    ],
    [
      'a hard link that escapes the archive',
      [{ name: 'a', type: 'link', linkname: '/etc/shadow' }, ''],
      { reason: 'escaping-link' },
    ],
    [
      'a device',
      [{ name: 'a', type: 'block-device' }, ''],
      { reason: 'special-file', values: ['device', /byte \d+/] },
    ],
    ['a pipe', [{ name: 'a', type: 'fifo' }, ''], { reason: 'special-file', values: ['pipe'] }],
    [
      'a duplicate entry',
      [{ name: 'index.json' }, '{}'],
      { reason: 'duplicate', values: ['"index.json"', /byte \d+/] },
    ],
    [
      'a blob with a digest mismatch',
      [{ name: `blobs/sha256/${'0'.repeat(64)}` }, 'x'],
      { reason: 'digest-mismatch', values: [/sha256:[0-9a-f]{64}/, /byte \d+/] },
    ],
  ]
  for (const [title, entry, expected] of hostile) {
    it(`${title} is refused, and nothing is stored`, () =>
      withPlace(async ({ file, run, state }) => {
        await writeFile(file, await tarBytes([...(await ociEntries()), entry]))
        await assert.rejects(run(), errorWith({ code: 'ARCHIVE_INVALID', ...expected }))
        assert.deepEqual(await state(), nothing)
      }))
  }

  it('an archive truncated at any offset is refused, and nothing is stored', () =>
    withPlace(async ({ file, run, state }) => {
      await writeOciArchive(file, [{ name, image }])
      const whole = await readFile(file)
      for (const size of [100, 512, 700, 200_000, 300_000, whole.length - 4000]) {
        await writeFile(file, whole)
        await truncate(file, size)
        await assert.rejects(
          run(),
          (error) =>
            error instanceof StarlingError &&
            error.code === 'ARCHIVE_INVALID' &&
            (size < 512 || error.format().includes(`it ends at byte ${size}`)),
          `${size}`,
        )
        assert.deepEqual(await state(), nothing)
      }
    }))

  const bent: readonly (readonly [title: string, (entries: Entry[]) => Entry[], ExpectedError])[] = [
    [
      'a layer that is missing',
      (entries) =>
        entries.filter(
          ([header]) => !header.name.endsWith(digestHex(image.layers[0]?.digest ?? image.root.digest)),
        ),
      { reason: 'missing-blob' },
    ],
    [
      'a wrong descriptor size',
      (entries) =>
        entries.map(([header, text]) =>
          header.name === 'index.json'
            ? [header, String(text).replace(`"size":${image.root.size}`, '"size":7')]
            : [header, text],
        ),
      { reason: 'size-mismatch', values: [/\b7\b/] },
    ],
    [
      'an index that is not JSON',
      (entries) =>
        entries.map(([header, text]) => (header.name === 'index.json' ? [header, '{'] : [header, text])),
      { reason: 'invalid-index', values: ['index.json'] },
    ],
    [
      'only an image with an unsupported digest algorithm',
      (entries) =>
        entries.map(([header, text]) => [
          header,
          header.name === 'index.json' ? String(text).replace('sha256:', 'sha512:') : text,
        ]),
      { reason: 'unsupported-digest' },
    ],
    [
      'no index at all',
      (entries) => entries.filter(([header]) => header.name !== 'index.json'),
      { reason: 'unknown-layout' },
    ],
    [
      'no name',
      (entries) =>
        entries.map(([header, text]) =>
          header.name === 'index.json' ? [header, String(text).replace(name, '!!')] : [header, text],
        ),
      { reason: 'unnamed' },
    ],
  ]
  for (const [title, bend, expected] of bent) {
    it(`an archive with ${title} is refused, and nothing is stored`, () =>
      withPlace(async ({ file, run, state }) => {
        await writeFile(file, await tarBytes(bend(await ociEntries())))
        await assert.rejects(run(), errorWith({ code: 'ARCHIVE_INVALID', ...expected }))
        assert.deepEqual(await state(), nothing)
      }))
  }
})
