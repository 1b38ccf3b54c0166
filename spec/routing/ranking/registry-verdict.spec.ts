import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerId } from '../../../lib/core/peer-id.ts'
import { type Comparison, provingTrial } from '../../../lib/routing/ranking/registry-verdict.ts'
import type { RateSample } from '../../../lib/routing/ranking/zone-rates.ts'

const peerId = 'slow' as PeerId

test("the previous pull's trial justifies leaving a holder, but not a leader, whose registry may have become slow", () => {
  const sample = { against: peerId, endMs: 1000, bytesPerSecond: 9000, isFaster: true } as RateSample
  for (const [pullBeganMs, uploadRate, isProof] of [
    [500, 0, true],
    [2000, 100, true],
    [2000, 0, false],
  ] as const) {
    const comparison = { suspect: { peerId, uploadRate }, requiredRate: 200, pullBeganMs } as Comparison
    assert.equal(provingTrial(comparison, [sample], 5000) === sample, isProof)
  }
})
