import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { it } from 'node:test'
import { imageParts } from '../../../lib/base/archive/image-parts.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'

it('lists the parts of an image, ignoring the unsupported entries that containerd does not select', async () => {
  const blobs = new Map<string, Uint8Array>()
  const put = (document: object): { digest: Digest; size: number } => {
    const bytes = Buffer.from(JSON.stringify(document))
    const digest = `sha256:${hash('sha256', bytes)}` as Digest
    blobs.set(digest, bytes)
    return { digest, size: bytes.length }
  }
  const config = put({ architecture: 'amd64' })
  const manifest = put({ schemaVersion: 2, config, layers: [] })
  const platform = { os: 'linux', architecture: 'amd64', variant: undefined }
  const xml = { mediaType: 'application/xml', digest: `sha256:${'a'.repeat(64)}`, size: 1 }
  const other = { digest: `sha512:${'a'.repeat(128)}`, size: 1 }
  const { digest } = put({ schemaVersion: 2, manifests: [xml, other, { ...manifest, platform }] })
  const parts = await imageParts(digest, platform, async (part) => blobs.get(part))
  assert.deepEqual(
    parts.map((part) => part.digest),
    [digest, manifest.digest, config.digest],
  )
})
