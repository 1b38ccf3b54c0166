import assert from 'node:assert/strict'
import { test } from 'node:test'
import { StarlingError } from '../../../../lib/base/core/errors.ts'
import { maxSamples } from '../../../../lib/mirror/routing/ranking/zone-rates.ts'
import {
  decodeRates,
  encodeRates,
  maxMessageSizeBytes,
} from '../../../../lib/mirror/routing/rates/messages.ts'
import { fc } from '../../../support/fast-check.ts'
import { digestOf, peer } from '../../flights/planner/support.ts'

const peers = fc.nat(40).map(peer)
const samples = fc.record({
  node: peers,
  bytesPerSecond: fc.nat(2 ** 40),
  isMeasured: fc.boolean(),
  isFaster: fc.boolean(),
  besideRate: fc.nat(2 ** 40),
  endMs: fc.nat(2 ** 30),
  durationMs: fc.integer({ min: 1, max: 2 ** 30 }),
  against: fc.option(peers, { nil: undefined }),
})
const messages = fc.record(
  {
    registry: fc.stringMatching(/^[a-z]{1,255}$/),
    samples: fc.array(samples, { maxLength: maxSamples, size: 'max' }),
    isTrying: fc.constant(true),
    isGranted: fc.constant(true),
    digest: fc.string().map(digestOf),
    isImported: fc.constant(true),
    downloadRate: fc.integer({ min: 1, max: 2 ** 40 }),
  },
  { requiredKeys: ['registry', 'samples'] },
)
const sentMs = 2 ** 30

test('a message survives its encoding, and its samples keep their age on another clock', async () => {
  const property = fc.property(messages, fc.nat(), (message, aheadMs) => {
    const bytes = encodeRates(message, sentMs)
    assert.ok(bytes.length <= maxMessageSizeBytes)
    const moved = message.samples.map((sample) => ({ ...sample, endMs: sample.endMs + aheadMs }))
    assert.deepEqual(decodeRates(bytes, sentMs + aheadMs), { ...message, samples: moved })
  })
  await fc.assert(property, { seed: 1 })
})

test('a damaged message is decoded within its limits, or rejected with a code', async () => {
  const edits = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 4 })
  const property = fc.property(messages, edits, fc.nat(20), (message, changes, cutBytes) => {
    const bytes = Uint8Array.from(encodeRates(message, sentMs))
    for (const [at, value] of changes) bytes[at % bytes.length] = value
    try {
      const decoded = decodeRates(bytes.subarray(0, Math.max(0, bytes.length - cutBytes)), 0).samples
      assert.ok(decoded.length <= maxSamples && decoded.every(({ durationMs }) => durationMs > 0))
    } catch (error) {
      if (!(error instanceof StarlingError)) throw error
    }
  })
  await fc.assert(property, { seed: 1, numRuns: 2000 })
})
