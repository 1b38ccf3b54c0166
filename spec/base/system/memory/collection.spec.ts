import assert from 'node:assert/strict'
import { constants, PerformanceObserver } from 'node:perf_hooks'
import { test } from 'node:test'
import { cachedDataVersionTag } from 'node:v8'
import { requestCollection } from '../../../../lib/base/system/memory/collection.ts'
import { eventually } from '../../../support/eventually.ts'

test('each request collects the old generation incrementally, without changing a V8 flag', async () => {
  const kinds: number[] = []
  const observer = new PerformanceObserver((list) => {
    for (const entry of list.getEntries()) kinds.push(entry.toJSON().detail.kind)
  })
  observer.observe({ type: 'gc' })
  // The tag is a hash of V8's version and flags.
  const tag = cachedDataVersionTag()
  for (let request = 0; request < 3; request++) {
    kinds.length = 0
    const before = process.memoryUsage().arrayBuffers
    await eventually(() => {
      requestCollection()
      return kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR)
    })
    assert.ok(kinds.includes(constants.NODE_PERFORMANCE_GC_INCREMENTAL))
    assert.ok(process.memoryUsage().arrayBuffers < before + 2 ** 20)
  }
  observer.disconnect()
  assert.equal(cachedDataVersionTag(), tag)
})
