import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { VerifiedCache } from '../../../../lib/mirror/registry/local/verified-cache.ts'

it('a cached manifest holds no more memory than its size', () => {
  const cache = new VerifiedCache()
  const digest = `sha256:${'a'.repeat(64)}` as Digest
  cache.putManifest(digest, { bytes: Buffer.concat([Buffer.from('{}')]), mediaType: 'application/json' })
  const { bytes } = cache.manifest(digest) ?? assert.fail()
  assert.equal(new TextDecoder().decode(bytes.buffer), '{}')
})
