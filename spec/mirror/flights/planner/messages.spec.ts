import assert from 'node:assert/strict'
import { test } from 'node:test'
import { maxDatagramBodySizeBytes } from '../../../../lib/base/core/messaging.ts'
import {
  decodeFlightMessage,
  encodeFlightMessage,
  type FlightMessage,
  flightsVersion,
  maxAncestors,
  maxNamedPeers,
} from '../../../../lib/mirror/flights/planner/messages.ts'
import { fc } from '../../../support/fast-check.ts'
import { claim, digestOf, peer } from './support.ts'

const count = fc.nat(2 ** 40)
const someone = fc.nat(40).map(peer)
const nobody = fc.option(someone, { nil: undefined })
const named = fc.array(someone, { maxLength: maxNamedPeers })
const blob = {
  registry: fc.stringMatching(/^[a-z]{1,250}$/),
  digest: fc.string().map(digestOf),
}
const progress = {
  state: fc.constantFrom('absent', 'open', 'done', 'gone', 'wrong', 'stuck'),
  offset: count,
  sizeBytes: fc.option(count, { nil: undefined }),
} as const
const messages: fc.Arbitrary<FlightMessage> = fc.oneof(
  fc.record({
    type: fc.constant('claim' as const),
    id: fc.nat(),
    slots: fc.nat(9),
    lost: named,
    holders: named,
    leader: someone,
    cannotLead: fc.constant(true as const),
    ...blob,
    offset: progress.offset,
    sizeBytes: progress.sizeBytes,
  }),
  fc.record({
    type: fc.constant('verdict' as const),
    id: fc.nat(),
    verdict: fc.constantFrom('lead' as const, 'none' as const),
    parent: nobody,
    intervalMs: fc.nat(),
  }),
  fc.record({
    type: fc.constant('progress' as const),
    role: fc.constantFrom('lead' as const, 'follow' as const),
    parent: nobody,
    slots: fc.nat(9),
    ...blob,
    ...progress,
  }),
  fc.record({ type: fc.constant('move' as const), parent: someone, ...blob }),
  fc.record({ type: fc.constant('ask' as const), ...blob }),
  fc.record(
    {
      type: fc.constant('status' as const),
      quietMs: fc.nat(),
      ancestors: fc.array(someone, { minLength: 1, maxLength: maxAncestors, size: 'max' }),
      sourceRate: fc.oneof(fc.constant(0), count),
      leaderRate: count,
      averageRate: count,
      feedRate: count,
      isSlowReader: fc.constant(true as const),
      registryRate: count,
      activeMs: count,
      isUnblocked: fc.constant(true as const),
      isReplacement: fc.constant(true as const),
      ...blob,
      ...progress,
    },
    { requiredKeys: ['type', 'quietMs', 'registry', 'digest', 'state', 'offset', 'sizeBytes'] },
  ),
)

test('every message fits in a datagram and survives a round trip', async () => {
  await fc.assert(
    fc.property(messages, (message) => {
      const body = encodeFlightMessage(message)
      assert.ok(body.length <= maxDatagramBodySizeBytes)
      assert.deepEqual({ ...decodeFlightMessage(body) }, { ...message })
    }),
  )
})

test('the largest status fits in a datagram', () => {
  const ancestors = Array.from({ length: maxAncestors + 1 }, (_, index) => peer(index))
  const large = Number.MAX_SAFE_INTEGER
  const blob = { registry: 'r'.repeat(255), digest: digestOf('layer'), offset: large, sizeBytes: large }
  const word = {
    type: 'status',
    ...blob,
    state: 'open',
    quietMs: large,
    sourceRate: large,
    registryRate: large,
    activeMs: large,
    isUnblocked: true,
    isReplacement: true,
  } as const
  assert.deepEqual(decodeFlightMessage(encodeFlightMessage({ ...word, ancestors })), {
    ...word,
    ancestors: ancestors.slice(0, maxAncestors),
  })
})

test('a damaged message is decoded, ignored or rejected with a coded error', async () => {
  await fc.assert(
    fc.property(messages, fc.nat(400), fc.nat(255), (message, at, value) => {
      const body = encodeFlightMessage(message)
      body[at % body.length] = value
      for (const bytes of [body, body.subarray(0, at % body.length)]) {
        try {
          decodeFlightMessage(bytes)
        } catch (error) {
          assert.match(String((error as { code?: unknown }).code), /^(?:WIRE_MALFORMED|DIGEST_INVALID)$/)
        }
      }
    }),
  )
})

test('ignores message types from later versions', () => {
  const body = encodeFlightMessage(claim())
  assert.equal(body[0], flightsVersion)
  assert.equal(body[1], 1 << 3)
  body[2] = 99
  assert.equal(decodeFlightMessage(body), undefined)
})
