import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { readClusterCache } from '../../../lib/cluster/supervisor/cluster-cache.ts'
import { writtenBy } from '../../support/released-fixtures.ts'
import { tempFolder } from '../../support/temp-folder.ts'

async function revokedIn(revocations: unknown): Promise<readonly string[]> {
  await using folder = await tempFolder('cache')
  const cache = { revision: '1', embeddedRegistry: true, servers: [], revocations, peers: [] }
  await writeFile(join(folder.path, 'cluster.json'), JSON.stringify(cache))
  return (await readClusterCache(folder.path)).revoked
}

it('the cache of a release that stored only the revocations yields the names that are still revoked', async () => {
  assert.deepEqual(await revokedIn(writtenBy('da9c491', 'trust', 'revocations')[0]?.value), ['worker-3'])
})

it('a cache with damaged revocations counts as empty', async () => {
  for (const revocations of [[null], 'text']) assert.deepEqual(await revokedIn(revocations), [])
})
