import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { evictOldest, readAtMost } from '../../../lib/base/core/bounded.ts'
import { createLru } from '../../../lib/base/core/lru.ts'

test('a stream is read up to the limit, and closed beyond it', async () => {
  const open = () => Readable.from(['ab', 'cd', 'ef'].map((text) => Buffer.from(text)))
  assert.equal((await readAtMost(open(), 6))?.toString(), 'abcdef')
  const large = open()
  assert.equal(await readAtMost(large, 3), undefined)
  assert.equal(large.destroyed, true)
})

test('eviction keeps the newest entries in their order', () => {
  const entries = new Set([1, 2, 3, 4])
  evictOldest(entries, 2)
  assert.deepEqual([...entries], [3, 4])
})

test('a cache evicts the entry that was set or read longest ago, and reports only evictions', () => {
  const evicted: string[] = []
  const cache = createLru<string, number>(3, (key) => evicted.push(key))
  cache.set('a', 1).set('b', 1).set('c', 1).set('a', 2).get('b')
  cache.peek('c')
  cache.set('d', 1).set('e', 1).delete('b')
  assert.deepEqual(evicted, ['c', 'a'])
  assert.deepEqual([...cache.rkeys()], ['d', 'e'])
})
