import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { truncate, writeFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { type ExpectedError, errorWith } from '../../support/errors.ts'
import { type Entry, nothing, ociEntries, tarBytes, withPlace } from './archive-place.ts'

/** Asserts that the import fails with a one-line error that names the file, and stores nothing. */
async function refused(bytes: Uint8Array, expected: ExpectedError, sizeBytes?: number): Promise<void> {
  await withPlace(async ({ file, run, state }) => {
    await writeFile(file, bytes)
    if (sizeBytes !== undefined) await truncate(file, sizeBytes)
    await assert.rejects(run(), errorWith({ code: 'ARCHIVE_INVALID', file, ...expected }))
    assert.deepEqual(await state(), nothing)
  })
}

const dockerEntries = (manifest: object, more: readonly Entry[] = []): Entry[] => [
  [{ name: 'config.json' }, '{}'],
  [{ name: 'layer.tar' }, 'x'],
  ...more,
  [{ name: 'manifest.json' }, JSON.stringify([manifest])],
]

/** An OCI archive whose index.json names these bytes as an image. */
function ociOf(root: object, mediaType = 'application/vnd.oci.image.manifest.v1+json'): Entry[] {
  const text = JSON.stringify(root)
  const hex = createHash('sha256').update(text).digest('hex')
  const annotations = { 'io.containerd.image.name': 'made-up.test/a:1' }
  const target = { mediaType, digest: `sha256:${hex}`, size: text.length, annotations }
  return [
    [{ name: 'oci-layout' }, '{}'],
    [{ name: `blobs/sha256/${hex}` }, text],
    [{ name: 'index.json' }, JSON.stringify({ manifests: [target] })],
  ]
}

const digest = (index: number) => `sha256:${index.toString(16).padStart(64, '0')}`
const descriptor = (index: number) => ({ mediaType: 'application/x', digest: digest(index), size: 1 })

describe('a hostile archive', () => {
  const entries: readonly (readonly [title: string, entry: Entry, expected: ExpectedError])[] = [
    [
      'a character device',
      [{ name: 'a', type: 'character-device' }, ''],
      { reason: 'special-file', values: ['"a"', /byte \d+/] },
    ],
    [
      'an absolute link',
      [{ name: 'a', type: 'symlink', linkname: '/etc' }, ''],
      { reason: 'escaping-link', values: ['"/etc"'] },
    ],
    ['path traversal after a directory name', [{ name: 'a/b/../../../c' }, 'x'], { reason: 'escaping-path' }],
    [
      'a name of 5000 characters',
      [{ name: `${'a'.repeat(99)}/`.repeat(50) }, 'x'],
      { reason: 'invalid-name', values: [/byte \d+/] },
    ],
    [
      'a name with control characters',
      [{ name: '/\u001b[2J\n' }, 'x'],
      { reason: 'absolute-path', values: ['"/\\u001b[2J\\n"'] },
    ],
  ]
  for (const [title, entry, expected] of entries) {
    it(`with ${title} is refused`, async () =>
      refused(await tarBytes([...(await ociEntries()), entry]), expected))
  }

  it('with a link cycle is refused', async () => {
    const links: Entry[] = [
      [{ name: 'one', type: 'symlink', linkname: 'two' }, ''],
      [{ name: 'two', type: 'symlink', linkname: 'one' }, ''],
    ]
    const manifest = { Config: 'config.json', Layers: ['one'], RepoTags: ['made-up.test/a:1'] }
    await refused(await tarBytes(dockerEntries(manifest, links)), {
      reason: 'missing-blob',
      values: ['"one"'],
    })
  })

  for (const [title, manifest, expected] of [
    [
      'references files outside the archive',
      { Config: '../../etc/passwd', Layers: [], RepoTags: ['a:1'] },
      { reason: 'missing-blob', values: ['"../../etc/passwd"'] },
    ],
    [
      'has no list of layers',
      { Config: 'config.json', Layers: 'layer.tar', RepoTags: ['a:1'] },
      { reason: 'invalid-index', values: ['manifest.json'] },
    ],
    [
      'has a hostile name',
      { Config: 'config.json', Layers: [], RepoTags: ['../../a:1'] },
      { reason: 'unnamed' },
    ],
    [
      'has a name with escapes',
      { Config: 'config.json', Layers: [], RepoTags: ['\u001b[2J:1'] },
      { reason: 'unnamed' },
    ],
  ] as const) {
    it(`whose manifest.json ${title} is refused`, async () =>
      refused(await tarBytes(dockerEntries(manifest)), expected))
  }

  it('whose documents are larger than 4 MiB is refused before they are read', async () => {
    const big = Buffer.alloc(4 * 2 ** 20 + 1, ' ')
    await refused(await tarBytes([[{ name: 'index.json' }, big]]), {
      reason: 'too-large',
      values: ['index.json', '4194304', /byte \d+/],
    })
  })

  it('with thousands of missing layers is refused at the first one', async () => {
    const layers = Array.from({ length: 20_001 }, (_, index) => descriptor(index))
    await refused(await tarBytes(ociOf({ config: descriptor(1), layers })), {
      reason: 'missing-blob',
      values: [digest(0)],
    })
  })

  for (const [title, root, expected] of [
    ['is a list', [], { reason: 'invalid-manifest' }],
    ['has invalid descriptors', { config: { digest: '1' }, layers: [] }, { reason: 'invalid-descriptor' }],
    [
      'references blobs by MD5',
      { config: { digest: 'md5:1' }, layers: [] },
      { reason: 'unsupported-digest' },
    ],
    [
      'has layers with impossible sizes',
      { config: descriptor(1), layers: [{ ...descriptor(2), size: -1 }] },
      { reason: 'invalid-descriptor' },
    ],
    ['references no image', { manifests: [descriptor(3)] }, { reason: 'no-supported-image' }],
  ] as const) {
    it(`whose manifest ${title} is refused`, async () => refused(await tarBytes(ociOf(root)), expected))
  }

  it('whose image has an unsupported media type is refused', async () => {
    const root = { config: descriptor(1), layers: [] }
    await refused(await tarBytes(ociOf(root, 'text/html')), {
      reason: 'unsupported-digest',
      values: ['index.json'],
    })
  })

  it('whose tar claims more bytes than there are is refused', async () => {
    const bytes = await tarBytes(await ociEntries())
    bytes.write('77777777777', 124)
    // The header checksum treats its own field as spaces.
    bytes.fill(' ', 148, 156)
    const sum = bytes.subarray(0, 512).reduce((total, byte) => total + byte, 0)
    bytes.write(`${sum.toString(8).padStart(6, '0')}\0 `, 148)
    await refused(bytes, { reason: 'truncated' })
  })

  it('that is a huge sparse file with a tar header is refused using little memory', async () => {
    const bytes = await tarBytes(await ociEntries())
    const before = process.memoryUsage.rss()
    // A file of zeros where a blob should be.
    await refused(
      bytes.subarray(0, 512),
      { reason: 'digest-mismatch', values: [/sha256:[0-9a-f]{64}/, 'byte 512'] },
      8 * 2 ** 30,
    )
    assert.ok(process.memoryUsage.rss() - before < 128 * 2 ** 20)
  })

  it('that is gzipped twice is refused', async () => {
    const inner = gzipSync(await tarBytes(await ociEntries()))
    await refused(gzipSync(inner), { reason: 'malformed-entry', values: ['byte 0'] })
  })

  it('whose gzip has a wrong checksum is refused', async () => {
    const packed = gzipSync(await tarBytes(await ociEntries()))
    packed[packed.length - 6] = (packed[packed.length - 6] ?? 0) ^ 0xff
    await refused(packed, { reason: 'corrupt-compression', values: ['gzip', /byte \d+/] })
  })

  it('that is a sparse file without a header is refused after its first bytes', async () => {
    await refused(Buffer.alloc(0), { reason: 'not-an-archive', values: ['byte 0'] }, 8 * 2 ** 30)
  })
})
