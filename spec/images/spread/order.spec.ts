import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import type { SpreadOrder } from '../../../lib/base/core/spread.ts'
import { orderLifeMs, readOrder, signOrder } from '../../../lib/images/spread/order.ts'
import { readRequest } from '../../../lib/images/spread/request.ts'
import { fc } from '../../support/fast-check.ts'
import { makeTestAuthority, type TestAuthority } from '../../support/test-trust.ts'

const digest = `sha256:${'a'.repeat(64)}` as Digest
const by = 'node-1' as PeerId
const nowMs = 1_000_000_000_000

describe('a signed order', () => {
  let own: TestAuthority
  let foreign: TestAuthority
  before(async () => {
    ;[own, foreign] = await Promise.all([makeTestAuthority(), makeTestAuthority()])
  })
  const order = (change: Partial<SpreadOrder> = {}): SpreadOrder => ({
    id: 'x',
    by,
    untilMs: nowMs + orderLifeMs,
    pinMs: 0,
    maxDiskPercent: 80,
    private: false,
    items: [{ name: 'registry.test/app:2', digest, named: true }],
    ...change,
  })
  const read = (frame: Uint8Array, from = by, at = nowMs) =>
    readOrder(frame, { from, serverCaPem: own.serverCa.certPem, nowMs: at })

  it('survives a round trip', () => {
    assert.deepEqual(read(signOrder(order(), own.serverCa)), order())
  })

  it('is rejected for a wrong sender, expiry time or CA', () => {
    const frame = signOrder(order(), own.serverCa)
    assert.throws(() => read(frame, 'node-2' as PeerId), /different sender/)
    assert.throws(() => read(frame, by, nowMs + orderLifeMs), /has expired/)
    assert.throws(() => read(signOrder(order(), foreign.serverCa)), /not signed/)
    assert.throws(() => read(signOrder(order({ untilMs: nowMs + 86_400_000 }), own.serverCa)), /has expired/)
  })

  it('cannot be altered by changing a byte', async () => {
    const frame = signOrder(order(), own.serverCa)
    await fc.assert(
      fc.property(fc.nat(frame.length - 1), fc.integer({ min: 1, max: 255 }), (at, change) => {
        const changed = Uint8Array.from(frame)
        changed[at] = (changed[at] ?? 0) ^ change
        try {
          // Base64 has several spellings of its last character, and JSON has spaces.
          assert.deepEqual(read(changed), order())
        } catch (error) {
          assert.ok(error instanceof StarlingError && error.code === 'WIRE_MALFORMED', String(error))
        }
      }),
      { seed: 37, numRuns: 200 },
    )
  })

  it('is rejected if a field is invalid', () => {
    const invalid: Partial<SpreadOrder>[] = [
      { maxDiskPercent: 101 },
      { pinMs: -1 },
      { bytesPerSecond: 1 },
      { items: [{ name: 'registry.test/app@sha256:1', named: true }] },
      { items: [{ name: 'registry.test/app', named: true }] },
      { items: [{ name: `registry.test/app:1@${digest}`, digest, named: true }] },
    ]
    for (const change of invalid)
      assert.throws(() => read(signOrder(order(change), own.serverCa)), /invalid fields/)
  })
})

describe('a spread request', () => {
  const names = (...images: string[]) => [...readRequest({ images }).images.keys()]

  it('normalizes and deduplicates references, and ignores a tag beside a digest', () => {
    assert.deepEqual(
      names('alpine', 'docker.io/library/alpine:latest', `r.test/app:2@${digest}`, `r.test/x@${digest}`),
      ['docker.io/library/alpine:latest', `r.test/app@${digest}`, `r.test/x@${digest}`],
    )
  })

  it('is rejected if a field is invalid', () => {
    const two = [`r.test/app:2@${digest}`, `r.test/app:2@sha256:${'b'.repeat(64)}`]
    assert.throws(() => readRequest({ images: two, assignTags: true }), /two digests/)
    assert.throws(() => readRequest({ images: [] }), /no image/)
    assert.throws(() => readRequest({ images: ['a'], copies: 0 }), /copies/)
    assert.throws(() => readRequest({ images: ['a'], nodes: 'node-1' }), /nodes/)
  })
})
