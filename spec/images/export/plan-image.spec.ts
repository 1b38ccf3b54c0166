import assert from 'node:assert/strict'
import { it } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import type { PeerContent } from '../../../lib/images/copies/peer-content.ts'
import { planImage } from '../../../lib/images/export/plan-image.ts'
import { fc } from '../../support/fast-check.ts'
import { embedded, indexOf } from '../../support/index-shapes.ts'
import { buildImage, buildIndex, bytesBlob, type TestImage, without } from '../../support/oci-image.ts'

const platform = { os: 'linux', architecture: 'arm64', variant: undefined }
const image = await buildImage({ seed: 'a', platform, layers: [{ sizeBytes: 10 }, { sizeBytes: 20 }] })
const index = await buildIndex([{ image, platform }])

const sourceOf = ({ blobs }: TestImage): PeerContent => ({
  has: async (_kind, digest) => blobs.has(digest),
  read: (_kind, digest) => blobs.get(digest)?.bytes() ?? assert.fail(digest),
})
const plan = (copies: readonly [TestImage, ...TestImage[]], wanted = platform) =>
  planImage({ name: 'a.test/a:1', digest: copies[0].root.digest }, wanted, copies.map(sourceOf))

it('takes any missing blob from the next source, and fails if there is none', async () => {
  for (const digest of index.blobs.keys()) {
    const partial = without(index, [digest])
    await assert.rejects(plan([partial]), { code: 'NOT_FOUND' })
    const { root, blobs, read } = await plan([partial, index])
    assert.equal(root.digest, index.root.digest)
    assert.deepEqual(new Set(blobs.map((blob) => blob.digest)), new Set(index.blobs.keys()))
    for (const blob of blobs)
      assert.equal(Buffer.concat(await Array.fromAsync(read(blob))).length, blob.sizeBytes)
  }
})

it('refuses an image that the platform cannot run, with or without an index', async () => {
  for (const one of [image, index])
    await assert.rejects(plan([one], { ...platform, architecture: 'amd64' }), { code: 'NOT_FOUND' })
})

it('exports WebAssembly on any platform, and a foreign image only if a pull would get it', async () => {
  const wasm = await buildImage({ seed: 'w', platform: { os: 'wasip1', architecture: 'wasm' }, layers: [] })
  assert.equal((await plan([wasm])).platform?.architecture, 'wasm')
  const pulled = ({ root }: TestImage) =>
    planImage(
      { name: 'a.test/a:1', digest: root.digest, isPulled: true },
      { ...platform, architecture: 'amd64' },
      [sourceOf(index)],
    )
  assert.equal((await pulled(image)).platform?.architecture, 'arm64')
  await assert.rejects(pulled(index), { code: 'NOT_FOUND' })
})

it('takes an embedded manifest from its index', async () => {
  const embedding = await indexOf([image, { platform, ...(await embedded(image)) }])
  const { blobs, read } = await plan([without(embedding, [image.root.digest])])
  const manifest = blobs.find(({ digest }) => digest === image.root.digest) ?? assert.fail()
  assert.equal(Buffer.concat(await Array.fromAsync(read(manifest))).length, image.root.size)
})

it('plans only available blobs for any document, or fails with a code', async () => {
  const entry = fc.oneof(
    fc.constantFrom(image.root, image.config, ...image.layers),
    fc.jsonValue({ maxDepth: 1 }),
  )
  const list = fc.oneof(fc.array(entry, { maxLength: 3 }), entry)
  const documents = fc.record({ manifests: list, config: list, layers: list }, { requiredKeys: [] })
  await fc.assert(
    fc.property(documents, async (document) => {
      const blob = await bytesBlob(mediaTypes.ociManifest, Buffer.from(JSON.stringify(document)))
      const blobs = new Map([...image.blobs, [blob.descriptor.digest, blob]])
      return plan([{ root: blob.descriptor, blobs }]).then(
        (planned) => planned.blobs.every(({ digest }) => blobs.has(digest)),
        (error) => error instanceof StarlingError,
      )
    }),
  )
})
