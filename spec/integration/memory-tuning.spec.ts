import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { mayTuneMemory } from '../../lib/base/system/memory/tuning.ts'
import { createCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'

const skip = !mayTuneMemory(process.versions.node, {}) && 'memory is never tuned on this version of Node.js'

it('a node with STARLING_MEMORY_TUNING=off starts without changing V8 flags', { skip }, async () => {
  await using cluster = await createCluster({
    nodes: 2,
    envOf: ({ index, dir }) => ({
      STARLING_MEMORY_TUNING: index === 0 ? 'off' : '',
      NODE_OPTIONS: `--import ${import.meta.resolve('../support/record-tuning.ts')}`,
      TUNING_LOG: join(dir, 'tuning'),
    }),
  })
  const changesOf = (index: number) => readFile(join(cluster.node(index).dir, 'tuning'), 'utf8')
  await cluster.waitWhole()
  await eventually(async () => (await changesOf(1)) !== '', { what: 'the other node changes flags' })
  await cluster.node(0).stop()
  assert.equal(await changesOf(0), '')
})
