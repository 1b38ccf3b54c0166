import assert from 'node:assert/strict'
import { test } from 'node:test'
import { maxManifestSizeBytes } from '../../../../lib/base/core/media-types.ts'
import { defaultRegistryLimits } from '../../../../lib/mirror/registry/limits.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import {
  blobPath,
  candidateOf,
  digestOf,
  fetchFrom,
  manifestBytes,
  manifestPath,
  startPlane,
} from '../harness.ts'

const [first, second] = (await makeTestCluster({ nodes: [{ name: 'first' }, { name: 'second' }] })).values()
assert.ok(first !== undefined && second !== undefined)
const missing = digestOf(Buffer.from('missing'))

test('a manifest of the maximum size arrives complete from the store and from a peer', async () => {
  await using holder = await startPlane(first)
  await using requester = await startPlane(second)
  requester.control.candidates = [candidateOf(first, holder.endpoint)]
  const manifest = String(manifestBytes(missing, [])).padEnd(maxManifestSizeBytes)
  const digest = holder.control.local.put(Buffer.from(manifest))
  for (const { endpoint } of [holder, requester]) {
    const { status, end, body } = await fetchFrom(endpoint, second, manifestPath(digest))
    assert.deepEqual([status, end, digestOf(body)], [200, 'complete', digest])
  }
})

test('a peer receives error responses while the upload rate limit is exhausted', async () => {
  const { transfer } = defaultRegistryLimits
  const limits = { transfer: { ...transfer, upload: { ...transfer.upload, bytesPerSecond: 1 } } }
  await using holder = await startPlane(first, { limits })
  for (let round = 0; round < 3; round++) {
    const headers = { 'starling-hop': '1' }
    const { status, end, body } = await fetchFrom(holder.endpoint, second, blobPath(missing), { headers })
    assert.deepEqual([status, end], [404, 'complete'])
    assert.equal(JSON.parse(String(body)).errors[0].code, 'BLOB_UNKNOWN')
  }
})
