import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { it } from 'node:test'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { mediaTypes } from '../../../../lib/base/core/media-types.ts'
import { readBuildContent } from '../../../../lib/images/import/cluster/build-blobs.ts'
import { blobsOf } from '../../../../lib/images/import/desired/space.ts'

const stored = new Map<Digest, Uint8Array>()

function add(content: object, mediaType: string = mediaTypes.ociManifest) {
  const bytes = Buffer.from(JSON.stringify(content))
  const digest = `sha256:${hash('sha256', bytes)}` as Digest
  stored.set(digest, bytes)
  return { mediaType, digest, size: bytes.length }
}

const base = add({ layer: 'base' })
const foreign = add({ layer: 'foreign' }, 'application/vnd.oci.image.layer.nondistributable.v1.tar')

function image(architecture: string, variant = '') {
  const config = add({ architecture, variant })
  const platform = { os: architecture === 'unknown' ? 'unknown' : 'linux', architecture }
  return { ...add({ config, layers: [base, foreign] }), platform, config: config.digest }
}

async function read(manifests: readonly object[], platforms: readonly string[]) {
  const { digest } = add({ manifests })
  const content = await readBuildContent({ name: 'r.test/app:1', digest, platforms }, async (one) =>
    stored.get(one),
  )
  const required = (platform?: string) =>
    blobsOf(content?.blobs ?? [], platform).flatMap((blob) =>
      blob.isOptional || blob.digest === digest ? [] : blob.digest,
    )
  return { unread: content?.unread, required }
}

it("lists each blob of the build's platforms once, and requires no attestation or foreign layer", async () => {
  const [amd, arm] = [image('amd64'), image('arm64')]
  const { required } = await read(
    [amd, arm, image('s390x'), image('unknown')],
    ['linux/amd64', 'linux/arm64'],
  )
  assert.deepEqual(required(), [amd.digest, amd.config, base.digest, arm.digest, arm.config])
  assert.deepEqual(required('linux/arm64'), [base.digest, arm.digest, arm.config])
})

it('requires a manifest that is missing, unless its platform has another variant', async () => {
  const [gzip, zstd] = [image('amd64', 'gzip'), image('amd64', 'zstd')]
  stored.delete(zstd.digest)
  const alone = await read([zstd], ['linux/amd64'])
  assert.deepEqual([alone.unread, alone.required()], [[zstd.digest], [zstd.digest]])
  assert.ok(!(await read([zstd, gzip], ['linux/amd64'])).required().includes(zstd.digest))
})
