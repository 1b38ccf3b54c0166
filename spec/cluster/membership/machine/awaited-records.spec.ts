import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defaultSettings } from '../../../../lib/cluster/membership/machine/settings.ts'
import { Bench } from './fixtures.ts'

test('requests records beyond the limit once earlier requests have expired', () => {
  const { maxAwaitedRecords } = defaultSettings
  const bench = new Bench(2)
  const reporter = bench.members[0]!
  const fetchesAfter = (first: number, count: number, nowMs: number) => {
    const updates = Array.from({ length: count }, (_, index) => ({
      ...bench.update(reporter, 'alive', 1),
      shortId: (first + index).toString(16).padStart(16, '0'),
    }))
    const effects = bench.step({ type: 'updates', from: reporter.record.peerId, updates }, nowMs)
    return effects.filter(({ type }) => type === 'fetch').length
  }
  assert.equal(fetchesAfter(0, maxAwaitedRecords, 1000), maxAwaitedRecords)
  assert.equal(fetchesAfter(maxAwaitedRecords, maxAwaitedRecords, 10_900), 0)
  // Requesting the first half again restarts its timeout.
  assert.equal(fetchesAfter(0, maxAwaitedRecords / 2, 11_000), maxAwaitedRecords / 2)
  assert.equal(fetchesAfter(maxAwaitedRecords, maxAwaitedRecords, 11_000), maxAwaitedRecords / 2)
  assert.equal(bench.machine.gauges().awaited, maxAwaitedRecords)
})
