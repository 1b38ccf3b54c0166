import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { deflateRawSync } from 'node:zlib'
import { StarlingError } from '../../../../lib/base/core/errors.ts'
import { publicKeyObject } from '../../../../lib/base/core/peer-id.ts'
import { FieldWriter } from '../../../../lib/base/core/wire.ts'
import { verifyCheckpoint } from '../../../../lib/cluster/catalog/replica/checkpoint.ts'
import { comparisonFrames, hashOrigins } from '../../../../lib/cluster/catalog/replica/comparison.ts'
import { decodeDelta, encodeDelta } from '../../../../lib/cluster/catalog/replica/delta.ts'
import { readInventories } from '../../../../lib/cluster/catalog/replica/read-inventories.ts'
import {
  createReplicaState,
  type ReplicaState,
} from '../../../../lib/cluster/catalog/replica/replica-state.ts'
import { decodeAnswer, encodeAnswer } from '../../../../lib/cluster/catalog/replica/sync-answer.ts'
import { decodeRequest, encodeRequest } from '../../../../lib/cluster/catalog/replica/sync-request.ts'
import { fc } from '../../../support/fast-check.ts'
import { digestOf, makeIdentity, registry, TestOrigin, tagPair } from './support.ts'

function sample(): { origin: TestOrigin; bytes: Uint8Array } {
  const origin = new TestOrigin()
  origin.step({ add: [digestOf('old')], tag: [tagPair('app', 'old', digestOf('old'))] })
  const delta = origin.step({
    add: [digestOf('a'), digestOf('b')],
    remove: [digestOf('old')],
    tag: [tagPair('library/alpine', '3.20', digestOf('a'))],
    untag: [tagPair('app', 'old', digestOf('old'))],
  })
  return { origin, bytes: encodeDelta(delta) }
}

/** A decoder may reject input, but only with the error that its callers expect. */
function decodesOrRefuses(decode: () => unknown): void {
  try {
    decode()
  } catch (error) {
    assert.ok(error instanceof StarlingError && error.code === 'WIRE_MALFORMED', String(error))
  }
}

describe('delta encoding', () => {
  it('round-trips with a valid signature', () => {
    const { origin, bytes } = sample()
    const delta = decodeDelta(bytes)
    assert.ok(typeof delta === 'object')
    assert.equal(delta.registry, registry)
    assert.deepEqual(new Uint8Array(delta.origin), origin.identity.publicKey)
    assert.deepEqual(delta.change?.addTags, [tagPair('library/alpine', '3.20', digestOf('a'))])
    assert.equal(delta.change?.addDigests.length, 64)
    assert.equal(delta.change?.removeTags.length, 32)
    const key = publicKeyObject(delta.origin)
    assert.ok(verifyCheckpoint(registry, delta.checkpoint, key))
    assert.ok(!verifyCheckpoint('other.example', delta.checkpoint, key), 'it is bound to its registry')
    for (const changed of [{ epoch: 2 }, { sequence: 9 }, { count: 1 }, { setHash: new Uint8Array(32) }]) {
      assert.ok(!verifyCheckpoint(registry, { ...delta.checkpoint, ...changed }, key))
    }
  })

  it('a bare checkpoint has no change', () => {
    const { origin } = sample()
    const delta = decodeDelta(encodeDelta(origin.bare()))
    assert.ok(typeof delta === 'object' && delta.change === undefined)
  })

  it('skips unknown fields and treats unknown versions and kinds as reserved', () => {
    const { bytes } = sample()
    const extra = new FieldWriter().string(90, 'later').uint(91, 5).finish()
    assert.ok(typeof decodeDelta(Buffer.concat([bytes, extra])) === 'object')
    assert.equal(decodeDelta(new FieldWriter().uint(1, 9).finishVersioned()), 'reserved')
    assert.equal(decodeDelta(Uint8Array.of(7, 1, 2, 3)), 'reserved')
    assert.equal(decodeDelta(new FieldWriter().uint(1, 1).finishVersioned()), 'malformed')
  })

  it('decodes or cleanly rejects truncated and random input', async () => {
    const { bytes } = sample()
    for (let length = 0; length < bytes.length; length += 1) {
      decodesOrRefuses(() => decodeDelta(bytes.subarray(0, length)))
    }
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), fc.nat(), (noise, at) => {
        decodesOrRefuses(() => decodeDelta(Buffer.concat([Uint8Array.of(1), noise])))
        const flipped = Uint8Array.from(bytes)
        flipped.set(noise.subarray(0, 8), at % (bytes.length - 8))
        decodesOrRefuses(() => decodeDelta(flipped))
      }),
      { numRuns: 500 },
    )
  })
})

describe('synchronization requests and responses', () => {
  const hashes = Uint8Array.from({ length: 512 }, (_, index) => index & 255)
  const requests = [
    { kind: 'compare', registry, origins: hashes, answering: true },
    {
      kind: 'fetch',
      registry,
      wants: [
        { shortId: '0011223344556677', epoch: 3, sequence: 4, buckets: hashes, proofOnly: false },
        { shortId: 'ffffffffffffffff', epoch: 0, sequence: 0, buckets: undefined, proofOnly: true },
      ],
    },
  ] as const
  const { origin } = sample()
  const answers = [
    {
      kind: 'comparison',
      mirrored: true,
      origins: [
        { shortId: '0011223344556677', epoch: 1, sequence: 2, setHashPrefix: hashes.slice(0, 8), count: 5 },
      ],
    },
    { kind: 'inventory', shortId: '0011223344556677', checkpoint: origin.checkpoint(), buckets: [0, 63] },
    { kind: 'elements', digests: hashes.slice(0, 64), tags: [tagPair('a', 'b', digestOf('c'))], last: true },
    { kind: 'registries', registries: ['docker.io'] },
  ] as const
  /** Bytes as lists of numbers, so that a buffer equals an array of the same bytes. */
  const plain = (value: unknown): unknown => {
    if (value instanceof Uint8Array || Array.isArray(value)) return Array.from(value, plain)
    if (typeof value !== 'object' || value === null) return value
    return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, plain(part)]))
  }

  it('round-trip', () => {
    for (const request of requests)
      assert.deepEqual(plain(decodeRequest(encodeRequest(request))), plain(request))
    for (const answer of answers) assert.deepEqual(plain(decodeAnswer(encodeAnswer(answer))), plain(answer))
  })

  it('ignore unknown kinds and invalid registry names', () => {
    assert.equal(decodeRequest(new FieldWriter().uint(1, 77).finishVersioned()), undefined)
    assert.equal(decodeAnswer(new FieldWriter().uint(1, 77).finishVersioned()), undefined)
    const answer = { kind: 'registries', registries: ['../../etc', 'ok.example', 'a b', ''] } as const
    assert.deepEqual(decodeAnswer(encodeAnswer(answer)), {
      kind: 'registries',
      registries: ['ok.example'],
    })
  })

  it('that are truncated or random are refused with one error', async () => {
    const all = [...requests.map(encodeRequest), ...answers.map(encodeAnswer)]
    for (const bytes of all) {
      for (let length = 0; length < bytes.length; length += 1) {
        decodesOrRefuses(() => decodeRequest(bytes.subarray(0, length)))
        decodesOrRefuses(() => decodeAnswer(bytes.subarray(0, length)))
        decodesOrRefuses(() => readInventories([bytes.subarray(0, length)]))
      }
    }
    await fc.assert(
      fc.property(
        fc.uint8Array({ maxLength: 200 }),
        fc.constantFrom(...all),
        fc.nat(),
        (noise, bytes, at) => {
          const flipped = Uint8Array.from(bytes)
          flipped.set(noise.subarray(0, Math.min(4, bytes.length)), at % Math.max(1, bytes.length - 4))
          for (const input of [Buffer.concat([Uint8Array.of(1), noise]), flipped]) {
            decodesOrRefuses(() => decodeRequest(input))
            decodesOrRefuses(() => decodeAnswer(input))
            decodesOrRefuses(() => readInventories([input, input]))
          }
        },
      ),
      { numRuns: 500 },
    )
  })

  it('skip an inventory whose last frame is missing', () => {
    const [, head, elements] = answers
    assert.equal(readInventories([encodeAnswer(head), encodeAnswer(elements)]).length, 1)
    assert.equal(readInventories([encodeAnswer(head), encodeAnswer({ ...elements, last: false })]).length, 0)
    assert.equal(readInventories([encodeAnswer(elements)]).length, 0)
  })
})

describe('a comparison', () => {
  function withOrigins(count: number, sequence = 1): ReplicaState {
    const state = createReplicaState(registry, makeIdentity('same self').peerId, 1)
    for (let index = 0; index < count; index += 1) {
      const entry = state.origins.add(makeIdentity(`origin ${index}`).peerId)!
      entry.checkpoint = {
        epoch: 1,
        sequence: index === 0 ? sequence : 1,
        setHash: new Uint8Array(32).fill(index),
        count: 1,
        signature: new Uint8Array(64),
      }
    }
    return state
  }

  it('of two nodes that agree takes about a kibibyte, whatever the number of origins', () => {
    for (const count of [3, 3000]) {
      const state = withOrigins(count)
      const request = encodeRequest({
        kind: 'compare',
        registry,
        origins: hashOrigins(state),
        answering: false,
      })
      const frames = [...comparisonFrames(withOrigins(count), hashOrigins(state))]
      const bytes = request.length + frames.reduce((total, frame) => total + frame.length, 0)
      assert.ok(bytes <= 1024, `${bytes} bytes for ${count} origins`)
    }
  })

  it('lists only the differing bucket', () => {
    const frames = [...comparisonFrames(withOrigins(2000, 2), hashOrigins(withOrigins(2000)))]
    const origins = frames.flatMap((frame) => {
      const answer = decodeAnswer(frame)
      return answer?.kind === 'comparison' ? answer.origins : []
    })
    assert.ok(origins.length > 0 && origins.length < 80, `${origins.length} origins told`)
    assert.ok(origins.some((summary) => summary.sequence === 2))
  })

  it('with an empty replica respects the frame size limit', () => {
    const frames = [...comparisonFrames(withOrigins(3000), hashOrigins(withOrigins(0)))]
    assert.ok(frames.length > 1)
    for (const frame of frames) assert.ok(frame.length <= 65_536)
  })
})

describe('the tags of an inventory', () => {
  const none = new Uint8Array(0)
  const tags = Array.from({ length: 300 }, (_, index) =>
    tagPair(`team/services/app-${index % 7}`, `v1.${index}`, digestOf('same')),
  )

  it('are compressed and round-trip', () => {
    const frame = encodeAnswer({ kind: 'elements', digests: none, tags, last: true })
    assert.ok(frame.length < 10_000, `${frame.length} bytes for 300 pairs`)
    assert.deepEqual(decodeAnswer(frame), { kind: 'elements', digests: none, tags, last: true })
  })

  it('are rejected if they are corrupt or inflate beyond the limit', () => {
    const elements = (deflated: Uint8Array) =>
      new FieldWriter().uint(1, 3).bytes(11, deflated).finishVersioned()
    for (const bytes of [deflateRawSync(new Uint8Array(2 ** 20)), Uint8Array.of(7, 7, 7)]) {
      assert.throws(() => decodeAnswer(elements(bytes)), { code: 'WIRE_MALFORMED' })
    }
  })
})
