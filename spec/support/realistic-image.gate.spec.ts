import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { test } from 'node:test'
import { gunzipSync } from 'node:zlib'
import { realisticImage } from './realistic-image.ts'

const digestOf = (bytes: Uint8Array) => `sha256:${createHash('sha256').update(bytes).digest('hex')}`

for (const content of ['random', 'files'] as const)
  test(`${content} content yields uneven gzip layers of the requested total size that match their digests`, async () => {
    const sizeBytes = 12 * 2 ** 20
    const image = await realisticImage({ seed: 'app', sizeBytes, content })
    assert.ok(image.layers.length >= 10 && image.layers.length <= 30)
    assert.ok(Math.abs(image.pulledBytes / sizeBytes - 1) < 0.03, `${image.pulledBytes} bytes`)
    assert.ok(image.largestLayer.size > 50 * Math.min(...image.layers.map(({ size }) => size)))
    for (const [index, { digest }] of image.layers.entries()) {
      const bytes = await buffer(image.blobs.get(digest)?.bytes() ?? assert.fail())
      assert.equal(digestOf(bytes), digest)
      assert.equal(digestOf(gunzipSync(bytes)), image.host.diffs[index]?.descriptor.digest)
    }
  })

test('an image is reproducible and shares only the layers of its base', async () => {
  const base = await realisticImage({ seed: 'base', layerCount: 3, sizeBytes: 4096 })
  const build = (seed: string) => realisticImage({ seed, base, layerCount: 12, sizeBytes: 4096 })
  const [first, again, other] = await Promise.all([build('a'), build('a'), build('b')])
  assert.deepEqual(first.root, again.root)
  assert.deepEqual(
    first.layers.filter(({ digest }) => other.blobs.has(digest)),
    base.layers,
  )
})
