import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { blobPath, candidateOf, fetchFrom, manifestPath, startPlane } from '../harness.ts'

const cluster = await makeTestCluster({ nodes: ['puller', 'first', 'second'].map((name) => ({ name })) })
const node = (name: string) => cluster.get(name) as CredentialSet
const blob = Buffer.alloc(600_000, 'layer')

for (const [sizeBytes, what, pathOf, request] of [
  [0, 'a GET', blobPath, {}],
  [0, 'a HEAD', blobPath, { method: 'HEAD' }],
  [0, 'a range', blobPath, { headers: { range: 'bytes=0-' } }],
  [100, 'a range in the missing part', blobPath, { headers: { range: 'bytes=100-' } }],
  [300_000, 'a range in the missing part', blobPath, { headers: { range: 'bytes=400000-' } }],
  [100, 'a manifest request', manifestPath, {}],
] as const)
  test(`a holder withdraws a file that is cut to ${sizeBytes} bytes after ${what}`, async () => {
    await using maps = await tempFolder('maps')
    await using holder = await startPlane(node('first'), { mapsPath: maps.path })
    const damaged: Digest[] = []
    holder.control.damaged = (digest) => damaged.push(digest)
    const digest = holder.control.local.put(blob)
    holder.control.local.blobs.set(digest, blob.subarray(0, sizeBytes))
    const { status } = await fetchFrom(holder.endpoint, node('puller'), pathOf(digest), request)
    assert.deepEqual({ status, damaged }, { status: 404, damaged: [digest] })
  })

test('a blob that really is empty comes from one holder or from several', async () => {
  await using first = await startPlane(node('first'))
  await using second = await startPlane(node('second'))
  await using puller = await startPlane(node('puller'))
  const digest = first.control.local.put(Buffer.alloc(0))
  second.control.local.put(Buffer.alloc(0))
  const candidates = [
    candidateOf(node('first'), first.endpoint),
    candidateOf(node('second'), second.endpoint),
  ]
  for (const count of [1, 2]) {
    puller.control.candidates = candidates.slice(0, count)
    const { status, body, end } = await fetchFrom(puller.endpoint, node('puller'), blobPath(digest))
    assert.deepEqual([status, body.length, end], [200, 0, 'complete'])
  }
})
