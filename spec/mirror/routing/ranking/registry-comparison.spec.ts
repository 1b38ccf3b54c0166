import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import {
  type Comparison,
  provingTrial,
  trialReason,
} from '../../../../lib/mirror/routing/ranking/registry-comparison.ts'
import { chooseTrialBlob } from '../../../../lib/mirror/routing/ranking/trial-blob.ts'
import type { RateSample } from '../../../../lib/mirror/routing/ranking/zone-rates.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

const peerId = 'slow' as PeerId

test("the previous pull's trial justifies leaving a holder, but not a leader, whose registry may have become slow", () => {
  const sample = { against: peerId, endMs: 1000, bytesPerSecond: 9000, isFaster: true } as RateSample
  for (const [pullBeganMs, kind, isProof] of [
    [500, 'waiting', true],
    [2000, 'link', true],
    [2000, 'waiting', false],
  ] as const) {
    const comparison = { suspect: { peerId, kind }, requiredRate: 200, pullBeganMs } as Comparison
    assert.equal(provingTrial(comparison, [sample], 5000) === sample, isProof)
  }
})

const [self, other] = ['self', 'other'] as unknown as [PeerId, PeerId]
const earlier = { node: self, bytesPerSecond: 1e8, isMeasured: true, endMs: 0, durationMs: 3000 }
const plainFacts = {
  self,
  overheadMs: 200,
  slowStartMs: 0,
  zones: () => 1,
  isExcused: false,
  unclear: undefined,
}

/** A pull that waits for a leader at 1 MB/s. */
function slowPull(suspect: Partial<Comparison['suspect']> = {}): Comparison {
  return {
    suspect: {
      peerId,
      bytesPerSecond: 1e6,
      kind: 'waiting',
      uploadRate: 1e6,
      averageRate: 1e6,
      isReplacement: false,
      ...suspect,
    },
    requiredRate: 2e6,
    waitedMs: 3000,
    remainingBytes: 6e7,
    pullRate: 1e6,
    pullBeganMs: 5000,
    isInconclusive: false,
  }
}

test("a leader needs no further trial once another node's trial in this pull has been slow too", () => {
  const trial = { node: other, against: peerId, bytesPerSecond: 3e5, isMeasured: true, durationMs: 2000 }
  for (const [endMs, kind, reason] of [
    [8000, 'waiting', undefined],
    [4000, 'waiting', 'expected'],
    [8000, 'link', 'expected'],
  ] as const)
    assert.equal(trialReason(slowPull({ kind }), [{ ...trial, endMs }, earlier], self), reason)
})

test('a leader disproves a lower rate, whatever it has reported about its own download', () => {
  const slow = { ...earlier, node: other, bytesPerSecond: 5e5 }
  const running = { node: peerId, bytesPerSecond: 1.1e6, durationMs: 1000 }
  for (const own of [
    { ...running, isMeasured: false, endMs: 4000 },
    { ...running, isMeasured: true, endMs: 7000 },
  ]) {
    assert.equal(trialReason(slowPull(), [own, slow], self), 'unknown')
    assert.equal(trialReason(slowPull({ averageRate: 6e5 }), [own, slow], self), undefined)
  }
})

test("a leader's replacement is compared with the registry once, and only with a cheap layer", () => {
  const choose = (remainingBytes: number, isReplacement: boolean, isRepeated: boolean) =>
    chooseTrialBlob([{ digest: fakeDigest('layer'), remainingBytes }], {
      ...plainFacts,
      comparison: slowPull({ isReplacement }),
      samples: [earlier],
      unclear: isRepeated ? { sizeBytes: 1000, durationMs: 500 } : undefined,
    })?.remainingBytes
  assert.deepEqual([choose(5e7, false, true), choose(1e6, true, false)], [5e7, 1e6])
  assert.deepEqual([choose(5e7, true, false), choose(1e6, true, true)], [undefined, undefined])
})

test('a leader with capacity costs a large layer only if the zone has seen the registry faster', () => {
  const choose = (remainingBytes: number, isExcused: boolean, samples: RateSample[] = []) => {
    const facts = { ...plainFacts, comparison: slowPull(), samples, isExcused }
    return chooseTrialBlob([{ digest: fakeDigest('layer'), remainingBytes }], facts)
  }
  assert.equal(choose(5e7, false)?.needsEvidence, true)
  assert.equal(choose(5e7, true), undefined)
  assert.equal(choose(1e6, true)?.needsEvidence, false)
  assert.equal(choose(5e7, true, [earlier])?.needsEvidence, false)
})

test('a late pull does not spend its last layer on a trial if that layer is about to end', () => {
  for (const samples of [[], [earlier]]) {
    const isTried = (remainingBytes: number) =>
      chooseTrialBlob([{ digest: fakeDigest('layer'), remainingBytes }], {
        ...plainFacts,
        comparison: { ...slowPull({ kind: 'link' }), waitedMs: 12_000, remainingBytes },
        samples,
      }) !== undefined
    assert.deepEqual([1.2e6, 12e6].map(isTried), [false, true])
  }
})
