import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OwnLoad } from '../../../../lib/mirror/routing/ranking/own-load.ts'

for (const [name, starvedMs, chunkBytes, isBottleneck] of [
  ['waits for a CPU and reads full buffers', 450, 2 ** 18, true],
  ['waits for a CPU, but keeps up with a slow link', 450, 25_000, false],
  ['reads full buffers, and has a CPU', 50, 2 ** 18, false],
] as const) {
  test(`a worker that ${name} is ${isBottleneck ? 'the' : 'no'} bottleneck`, () => {
    const load = new OwnLoad()
    load.spent({ totalMs: 500, starvedMs, setupMs: 0, latencyMs: 0, chunks: 5 }, 5 * chunkBytes, 500)
    assert.equal(load.isBottleneck, isBottleneck)
  })
}
