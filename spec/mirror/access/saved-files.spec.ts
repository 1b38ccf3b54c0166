import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { declarationsFile } from '../../../lib/mirror/access/declared-outages.ts'
import { withdrawalsFile } from '../../../lib/mirror/access/withdrawals.ts'
import { fakeDigest, recordingLog } from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { digestOf, nameOf, startWorld } from './access-world.ts'

const digest = fakeDigest('1')
const row = ['a.io', 'app', digest, digest, 7, false]

for (const [name, open, key, valid, invalid] of [
  ['declared-outages', declarationsFile, 'registries', { 'a.io': 1 }, [[1], { 'a.io': 1, 'b.io': '1' }]],
  ['registry-responses', withdrawalsFile, 'images', [row], [{}, [row.with(0, 'a.io/x')], [row.with(4, 'x')]]],
] as const)
  it(`the file ${name} counts only with a known version and valid entries`, async () => {
    await using dir = await tempFolder('access')
    async function countOf(version: number, content: object): Promise<number> {
      await writeFile(join(dir.path, name), JSON.stringify({ version, [key]: content }))
      return Object.keys((await open(dir.path, recordingLog()).load()) ?? {}).length
    }
    assert.deepEqual([await countOf(1, valid), await countOf(2, valid)], [1, 0])
    for (const content of invalid) assert.equal(await countOf(1, content), 0, JSON.stringify(content))
  })

it('a withdrawal is read from a file that also has invalid rows', async () => {
  await using world = await startWorld(503)
  const rowOf = (digest: string, value: unknown, repository = 'app') => [
    'a.io',
    repository,
    '1',
    digest,
    value,
    true,
  ]
  const images = [
    null,
    rowOf('x', 7),
    rowOf(digestOf('2'), 'x'),
    rowOf(digestOf('3'), 7, '../x'),
    rowOf(digestOf('1'), 7),
  ]
  const { withdrawals } = await world.start({ files: { 'registry-responses': { version: 1, images } } })
  assert.deepEqual(withdrawals.list(), [
    { image: { ...nameOf('1'), digest: digestOf('1') }, state: 'blocked' },
  ])
})
