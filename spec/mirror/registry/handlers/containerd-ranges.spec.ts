import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { blobPath, digestOf, fetchFrom, registry, startPlane } from '../harness.ts'

const credentials = (await makeTestCluster({ nodes: [{ name: 'node' }] })).get('node') as CredentialSet

const clients = [
  ['containerd/v1.7.24', true],
  ['containerd/v2.0.5', true],
  ['containerd/v2.1.0-rc.1', true],
  ['containerd/v2.1.1-k3s1', true],
  ['containerd/2.1.2+unknown', true],
  ['containerd/v2.1.3', false],
  ['containerd/2.1.10~ds1', false],
  ['containerd/v2.2.0', false],
  ['containerd/v3.0.0', false],
] as const

test('a range has a Content-Length unless containerd reads it as one stream without', async () => {
  await using node = await startPlane(credentials, { host: '127.0.43.1' })
  const digest = node.control.local.put(randomBytes(100_000))
  for (const [userAgent, hasLength] of clients) {
    const headers = { 'user-agent': userAgent, range: 'bytes=0-' }
    const response = await fetchFrom(node.endpoint, credentials, blobPath(digest), { headers })
    assert.deepEqual(
      [response.status, response.headers['content-length'], digestOf(response.body)],
      [206, hasLength ? '100000' : undefined, digest],
      userAgent,
    )
  }
})

test('a requeued request ends as a truncated body, with a length for containerd 2.1.0 to 2.1.2', async () => {
  await using node = await startPlane(credentials, { host: '127.0.43.2' })
  const digest = digestOf(randomBytes(10))
  node.control.lookup = async () => {
    return { found: true, registry, digest, source: 'requeue' }
  }
  for (const [userAgent, hasLength] of clients.slice(2)) {
    const headers = { 'user-agent': userAgent, range: 'bytes=0-' }
    const response = await fetchFrom(node.endpoint, credentials, blobPath(digest), { headers })
    assert.deepEqual(
      [response.end, response.body.length, Number(response.headers['content-length']) > 0],
      ['early', 0, hasLength],
      userAgent,
    )
  }
})
