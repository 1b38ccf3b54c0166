import assert from 'node:assert/strict'
import { it } from 'node:test'
import { emptyCache, readClusterCache } from '../../../lib/cluster/supervisor/cluster-cache.ts'
import type { RecordedFiles } from '../../support/recorded-files.ts'
import { readReleased, releasesWith, withFile } from '../../support/released-fixtures.ts'

const read = (text: string) => withFile('cluster.json', Buffer.from(text), readClusterCache)
const recordedBy = (release: string) =>
  readReleased<Record<string, RecordedFiles>>(release, 'revoked-node').agent?.['cluster.json']?.text ?? ''

for (const release of releasesWith('revoked-node'))
  it(`the cache of ${release} yields the name that is still revoked`, async () => {
    assert.deepEqual((await read(recordedBy(release))).revoked, ['worker-3'])
  })

it('a cache whose revoked names were all released lists none', async () => {
  const { revocations } = await read(recordedBy('da9c491'))
  assert.deepEqual((await read(JSON.stringify({ ...emptyCache, revocations }))).revoked, [])
})

it('a damaged cache counts as empty', async () => {
  for (const damage of [{ revocations: [null] }, { revocations: 'text' }, { revoked: 'text' }])
    assert.deepEqual(await read(JSON.stringify({ revision: '1', ...damage })), emptyCache)
})
