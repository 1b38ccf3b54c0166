import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import { wholeBody } from '../../../../lib/base/core/byte-range.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import type { Candidate, TransferReport } from '../../../../lib/base/core/lookup.ts'
import type { PeerAnswer, PeerBody, PeerRequest } from '../../../../lib/mirror/registry/peers/peer-client.ts'
import { runTransfer } from '../../../../lib/mirror/registry/transfer/transfer.ts'
import { fc } from '../../../support/fast-check.ts'
import { useLoopTime } from '../../../support/loop-time.ts'

useLoopTime()

const sizeBytes = 600_000
const body = createHash('shake256', { outputLength: sizeBytes }).update('random holders').digest()
const digest = `sha256:${createHash('sha256').update(body).digest('hex')}` as Digest
const limits = { stallTimeoutMs: 80, openBudgetMs: 5000, flightCeilingMs: 180_000, headersAfterMs: 10_000 }

/** A holder's behaviour for one request. The last one in a list repeats. */
type Deed =
  | { readonly does: 'gives all' | 'refuses' | 'names another size' | 'cannot be reached' | 'is busy' }
  | { readonly does: 'breaks off' | 'falls silent' | 'spoils a byte'; readonly after: number }

const deed: fc.Arbitrary<Deed> = fc.oneof(
  fc.constantFrom(
    ...(['gives all', 'refuses', 'names another size', 'cannot be reached', 'is busy'] as const).map(
      (does) => ({
        does,
      }),
    ),
  ),
  fc.record({
    does: fc.constantFrom('breaks off' as const, 'falls silent' as const, 'spoils a byte' as const),
    after: fc.integer({ min: 0, max: sizeBytes - 1 }),
  }),
)

function answer(request: PeerRequest, deed: Deed): PeerAnswer {
  if (deed.does === 'cannot be reached') return { ok: false, outcome: 'unreachable', reason: 'ECONNREFUSED' }
  const [, first = '0', last = ''] = /^bytes=(\d+)-(\d*)$/.exec(request.range ?? '') ?? []
  const start = Number(first)
  const end = last === '' ? sizeBytes - 1 : Math.min(Number(last), sizeBytes - 1)
  const told = deed.does === 'names another size' ? sizeBytes + 1 : sizeBytes
  const refusal = { refuses: 500, 'is busy': 429 }[deed.does as string]
  const lengthBytes = refusal === undefined ? end - start + 1 : 0
  const head = {
    status: refusal ?? (request.range === undefined ? 200 : 206),
    lengthBytes,
    headers: {
      'docker-content-digest': digest,
      'content-length': String(lengthBytes),
      ...(request.range === undefined ? {} : { 'content-range': `bytes ${start}-${end}/${told}` }),
      ...(refusal === 429 ? { 'retry-after': '0.01' } : {}),
    },
  }
  return { ok: true, head, body: bodyOf(deed, start, lengthBytes, request.signal) }
}

function bodyOf(deed: Deed, start: number, lengthBytes: number, signal: AbortSignal): PeerBody {
  const given = Buffer.from(body.subarray(start, start + lengthBytes))
  const after = 'after' in deed ? Math.max(0, deed.after - start) : given.length
  if (deed.does === 'spoils a byte' && after < given.length) given[after] = (given[after] ?? 0) ^ 1
  const stops = deed.does === 'breaks off' || deed.does === 'falls silent'
  const until = stops ? Math.min(after, given.length) : given.length
  const { promise: isOver, reject: end } = Promise.withResolvers<never>()
  isOver.catch(() => {})
  signal.addEventListener('abort', () => end(new Error('aborted')), { once: true })
  let at = 0
  return {
    async read() {
      await new Promise(setImmediate)
      if (at === given.length) return undefined
      if (at === until) return deed.does === 'breaks off' ? Promise.reject(new Error('broken')) : isOver
      const bytes = given.subarray(at, Math.min(at + 16_384, until))
      at += bytes.length
      return bytes
    },
    end: () => end(new Error('ended')),
  }
}

/** Pulls from holders that each follow their list of behaviours. */
async function pull(holders: readonly (readonly Deed[])[]) {
  const asked = holders.map(() => 0)
  const reports: TransferReport[] = []
  let running = 0
  const candidates = holders.map((_, index) => ({ peer: { peerId: `${index}`, name: `node-${index}` } }))
  const chunks: Uint8Array[] = []
  const result = await runTransfer(
    {
      digest,
      path: '/',
      wanted: wholeBody,
      candidates: candidates as unknown as Candidate[],
      stripes: { thresholdBytes: 100_000, maxHolders: 3 },
      signal: new AbortController().signal,
    },
    { begin: () => {}, write: async (bytes) => void chunks.push(Buffer.from(bytes)) },
    {
      peers: {
        open: async (request) => {
          const index = Number(request.peer.peerId)
          const deeds = holders[index] as readonly Deed[]
          const turn = Math.min(asked[index] ?? 0, deeds.length - 1)
          asked[index] = (asked[index] ?? 0) + 1
          return answer(request, deeds[turn] as Deed)
        },
      },
      control: {
        progressed: async () => assert.fail('a transfer without a name reports no progress'),
        isLastSource: async () => false,
        transferStarted: () => void running++,
        transferred: (report) => {
          running--
          reports.push(report)
        },
      },
      limits,
      now: () => performance.now(),
    },
  )
  return { result, reports, running, got: Buffer.concat(chunks) }
}

const deeds = fc.array(deed, { minLength: 1, maxLength: 3 })

test('never completes a corrupt body, reports each attempt once, and succeeds with one honest holder', async () => {
  await fc.assert(
    fc.property(fc.array(deeds, { minLength: 0, maxLength: 3 }), fc.nat(3), async (others, place) => {
      const holders = others.toSpliced(place, 0, [{ does: 'gives all' }])
      const { result, running, got } = await pull(holders)
      assert.equal(result.outcome, 'finished')
      assert.ok(got.equals(body))
      assert.equal(running, 0)
    }),
    { numRuns: 60, seed: 7 },
  )
})

test('terminates without an honest holder, and never reports corrupt data as finished', async () => {
  const dishonest = fc.array(
    deed.filter(({ does }) => does !== 'gives all'),
    { minLength: 1, maxLength: 2 },
  )
  await fc.assert(
    fc.property(fc.array(dishonest, { minLength: 1, maxLength: 2 }), async (holders) => {
      const { result, running, got } = await pull(holders)
      if (result.outcome === 'finished') assert.ok(got.equals(body))
      else assert.equal(got.length, 0, 'a small body is checked before it leaves')
      assert.equal(running, 0)
    }),
    { numRuns: 30, seed: 7 },
  )
})
