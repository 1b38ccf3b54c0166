import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Exposures } from '../../../lib/images/keep/exposures.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { keptCopy } from '../../support/fixtures.ts'

it('an exposed private copy is deleted three minutes after its first plan, however many plans follow', async () => {
  let nowMs = 0
  const layer = fakeDigest('layer')
  const holding = { copy: keptCopy({ digest: fakeDigest('app'), reason: 'use', lastUsedMs: 1 }) }
  const exposures = new Exposures(
    {
      local: { blob: () => ({ sizeBytes: 10, isMasked: false }) },
      clock: { monotonicMs: () => nowMs },
    } as never,
    {
      refusals: { of: () => 'masking has failed' },
      spareBytes: () => 1000,
      isChanging: () => false,
    } as never,
  )
  const deletions = []
  for (nowMs of [0, 60_000, 120_000, 179_999, 180_000]) {
    exposures.update(holding.copy, [layer])
    deletions.push(await exposures.remedy([holding as never], { marginMs: 0 } as never, async () => false))
  }
  assert.deepEqual(deletions, [[], [], [], [], [holding]])
})
