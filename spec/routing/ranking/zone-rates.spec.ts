import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  expectedRate,
  type RateSample,
  type Suspect,
  ZoneRates,
} from '../../../lib/routing/ranking/zone-rates.ts'
import { peer } from '../../flights/planner/support.ts'

const [self, slow, other, third] = [peer(0), peer(1), peer(2), peer(3)]
const hourMs = 3_600_000
const suspect: Suspect = {
  peerId: slow,
  bytesPerSecond: 10,
  uploadRate: 0,
  registryRate: 0,
  isReplacement: false,
  ownTrialsSinceMs: 0,
}

function sample(
  node: RateSample['node'],
  bytesPerSecond: number,
  hour: number,
  more: Partial<RateSample> = {},
) {
  return { node, bytesPerSecond, isMeasured: true, endMs: hour * hourMs, durationMs: 1000, ...more }
}

const cases: readonly [string, RateSample[], Partial<Suspect>, [rate: number, isConfirmed: boolean]][] = [
  ['nothing is known without a download', [], {}, [0, false]],
  ["the slow node's own rate confirms nothing", [sample(slow, 10, 1)], {}, [10, false]],
  ['it does if that node uploads faster', [sample(slow, 10, 1)], { uploadRate: 20 }, [10, true]],
  [
    'a short download is only a lower bound',
    [sample(other, 500, 1, { isMeasured: false })],
    {},
    [500, false],
  ],
  [
    'one slow node does not replace a high rate',
    [sample(third, 10, 2), sample(other, 500, 1)],
    {},
    [500, true],
  ],
  ['two slow nodes do', [sample(slow, 10, 3), sample(third, 10, 2), sample(other, 500, 1)], {}, [10, true]],
  ['concurrent downloads add up', [sample(third, 10, 1), sample(other, 30, 1)], {}, [40, true]],
  [
    "a node's own trial counts for it",
    [sample(self, 5, 2, { against: slow }), sample(other, 500, 1)],
    {},
    [5, true],
  ],
  [
    'but not in a later pull if it has been faster',
    [sample(self, 5, 2, { against: slow }), sample(other, 500, 1)],
    { ownTrialsSinceMs: 3 * hourMs },
    [500, true],
  ],
]

for (const [name, samples, more, expected] of cases) {
  test(name, () => {
    const { bytesPerSecond, isConfirmed } = expectedRate(samples, self, { ...suspect, ...more })
    assert.deepEqual([bytesPerSecond, isConfirmed], expected)
  })
}

test("keeps a trial's result until the node measures the registry after it", () => {
  const [node, against] = [self, slow]
  const rates = new ZoneRates()
  const download = { node, bytesPerSecond: 400_000, isMeasured: true, durationMs: 10_000 }
  rates.add('registry.test', { ...download, bytesPerSecond: 90_000, endMs: 20_000, against })
  assert.equal(rates.add('registry.test', { ...download, endMs: 21_000 }), false)
  assert.equal(rates.add('registry.test', { ...download, endMs: 30_000 }), true)
})
