import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { promises, readdirSync, readlinkSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { test } from 'node:test'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import { fetchCopy } from '../../../../lib/mirror/registry/integrity/checked-copy.ts'
import { defaultRegistryLimits } from '../../../../lib/mirror/registry/limits.ts'
import { PeerClient } from '../../../../lib/mirror/registry/peers/peer-client.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { blobPath, peerOf, registryCredentials, startPlane, systemClock } from '../harness.ts'

const credentials = (await makeTestCluster({ nodes: [{ name: 'node' }] })).get('node') as CredentialSet

function openFilesIn(folder: string): string[] {
  return readdirSync('/proc/self/fd').flatMap((descriptor) => {
    try {
      const target = readlinkSync(`/proc/self/fd/${descriptor}`)
      return target.startsWith(folder) ? [target] : []
    } catch {
      return []
    }
  })
}

test('a copy whose file cannot be unlinked is still verified, and its file is closed', async (t) => {
  await using dir = await tempFolder('copy')
  await using holder = await startPlane(credentials, { host: '127.0.43.3' })
  const digest = holder.control.local.put(randomBytes(100_000))
  const peers = new PeerClient(registryCredentials(credentials), defaultRegistryLimits, systemClock)
  t.mock.method(promises, 'statfs', async () => ({ bavail: 2 ** 20, blocks: 2 ** 20, frsize: 4096 }))
  const rm = t.mock.method(promises, 'rm', () => Promise.reject(new Error('EIO')))
  syncBuiltinESMExports()
  try {
    const question = { peers, digest, path: blobPath(digest), folder: dir.path, signal: t.signal }
    const copy = await fetchCopy(question, peerOf(credentials, holder.endpoint))
    assert.ok(typeof copy === 'object')
    assert.deepEqual([rm.mock.callCount(), copy.map.sizeBytes, copy.file], [1, 100_000, undefined])
    assert.deepEqual(openFilesIn(dir.path), [])
  } finally {
    t.mock.restoreAll()
    syncBuiltinESMExports()
    peers.close()
  }
})
