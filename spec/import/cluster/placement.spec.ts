import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseDigest } from '../../../lib/core/digest.ts'
import { parseImportRecord } from '../../../lib/core/import-record.ts'
import type { StagedBuild, StepMessage } from '../../../lib/import/cluster/messages.ts'
import { newestBuilds, placeBuild } from '../../../lib/import/cluster/placement.ts'

const build: StagedBuild = {
  name: 'r.test/app:dev',
  target: { mediaType: '', digest: parseDigest(`sha256:${'1'.repeat(64)}`), sizeBytes: 1 },
  stagedAs: 'staged',
  blobs: [],
  platforms: ['linux/amd64'],
  copies: '2',
  isRequired: false,
}
const receiver = { staged: ['staged'] }
const arm = { platform: 'linux/arm64' }

function place(
  nodes: Record<string, Partial<StepMessage<'survey'>>>,
  changes: Partial<StagedBuild> = {},
  failed: string[] = [],
) {
  const plain = { zone: '', platform: 'linux/amd64', records: [], staged: [], files: [] }
  const surveys = new Map(Object.entries(nodes).map(([node, survey]) => [node, { ...plain, ...survey }]))
  return placeBuild({ ...build, ...changes }, { surveys, unreachable: failed, failed }, 1000)
}

describe('the copies of an import', () => {
  it('go to the receiving node and another zone', () => {
    assert.deepEqual(place({ a: {}, b: receiver, c: {}, d: { zone: 'far' } }).nodes, ['b', 'd'])
  })

  it('go to another platform only if too few nodes can run the image', () => {
    assert.deepEqual(place({ a: { ...receiver, ...arm }, b: {}, c: {} }).nodes, ['b', 'c'])
    assert.deepEqual(place({ a: arm, b: {} }).nodes, ['a', 'b'])
    assert.deepEqual(place({ a: arm, b: {} }, { copies: 'all' }).nodes, ['b'])
  })

  it('avoid a node that failed, and fail without a replacement', () => {
    assert.deepEqual(place({ a: receiver, b: { zone: 'far' }, c: {} }, {}, ['b']).nodes, ['a', 'c'])
    assert.throws(() => place({ a: receiver, b: {} }, {}, ['b']), { code: 'NOT_FOUND' })
  })

  it('may outnumber the nodes only by default', () => {
    assert.deepEqual(place({ a: receiver }).nodes, ['a'])
    assert.throws(() => place({ a: receiver }, { isRequired: true }), { code: 'NOT_FOUND' })
  })

  it('follow the previous build, and count as later even if the clock is behind', () => {
    const records = [{ ...place({ a: {} }).record, importedMs: 5000 }]
    for (const previous of ['b', 'c']) {
      const { nodes, record } = place({ a: receiver, b: {}, c: {}, [previous]: { records } })
      assert.deepEqual([nodes, record.importedMs], [['a', previous], 5001])
    }
  })

  it("have a record that fits containerd's label in a large cluster", () => {
    const names = (prefix: string) => Array.from({ length: 1000 }, (_, index) => `${prefix}-${index}`)
    const nodes = Object.fromEntries(names('up').map((node) => [node, {}]))
    const { record } = place(nodes, { copies: 'all', name: 'n'.repeat(1024) }, names('down'))
    assert.ok(JSON.stringify(record).length < 4000)
    assert.deepEqual(parseImportRecord(JSON.stringify(record)), record)
  })

  it('come from the last archive for each platform', () => {
    const builds = [build, { ...build, platforms: [arm.platform] }, { ...build, stagedAs: 'later' }]
    assert.deepEqual(newestBuilds(builds), builds.slice(1))
  })
})
