import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { normaliseTransfer } from '../../../../lib/base/config/transfer-section.ts'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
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

const cluster = await makeTestCluster({ nodes: ['asking', 'holder'].map((name) => ({ name })) })
const node = (name: string): CredentialSet => cluster.get(name) as CredentialSet
const asContainerd = { headers: { 'user-agent': 'containerd/v2.1.5' } }

test('large blobs go through the verifying proxy', async () => {
  const limits = { transfer: normaliseTransfer() }
  await using holder = await startPlane(node('holder'), { host: '127.0.41.1' })
  await using asking = await startPlane(node('asking'), { host: '127.0.41.2', limits })
  asking.control.candidates = [candidateOf(node('holder'), holder.endpoint)]
  for (const sizeBytes of [9 * 2 ** 20, 10 * 2 ** 20]) {
    const digest = holder.control.local.put(randomBytes(sizeBytes))
    const manifest = holder.control.local.put(manifestBytes(digest, [digest], sizeBytes))
    await fetchFrom(asking.endpoint, node('asking'), manifestPath(manifest))
    const { status, body } = await fetchFrom(asking.endpoint, node('asking'), blobPath(digest), asContainerd)
    assert.deepEqual([status, digestOf(body)], [200, digest])
  }
})
