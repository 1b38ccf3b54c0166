import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TransferProgress } from '../../../lib/core/lookup.ts'
import { Pull } from '../../../lib/routing/ranking/pulls.ts'
import { Trial } from '../../../lib/routing/ranking/trial.ts'
import { peer } from '../../flights/planner/support.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const name = { registry: 'registry.test', repository: 'team/app' }

/** When a request that can be neither requeued nor truncated falls back, to free its slot for a trial of 400 kB. */
function fallbackMs(remainingBytes: number): number | undefined {
  const [digest, peerId] = [fakeDigest('blocking layer'), peer(1)]
  const running = [{ digest, remainingBytes, hasSentData: false }]
  const trial = new Trial(
    {
      pull: new Pull(name, 0),
      blob: { digest: fakeDigest('chosen layer'), remainingBytes: 400_000 },
      terms: { against: peerId, requiredRate: 2e6, besideRate: 0, isCheap: true, overheadMs: 200 },
      pending: running,
      hasSlot: false,
    },
    0,
  )
  trial.step({ type: 'blocked', digest }, 0)
  const blob = { ...name, digest, peerId, offset: 0, startOffset: 0, canFallBack: true } as TransferProgress
  return Array.from({ length: 20 }, (_, index) => 500 * (index + 1)).find(
    (nowMs) => trial.step({ type: 'progressed', blob, running }, nowMs).step === 'registry',
  )
}

test("a layer that is larger than the trial's own waits three seconds before it falls back to free a slot", () => {
  assert.deepEqual([5000, 400_000, 5e6, 5e9].map(fallbackMs), [500, 500, 3000, 3000])
})
