import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  parseRange,
  type RequestedRange,
  rangeLength,
  resolveWanted,
} from '../../../../../lib/base/core/byte-range.ts'
import { maxBufferedSizeBytes } from '../../../../../lib/base/core/spool.ts'
import { defaultRegistryLimits as limits } from '../../../../../lib/mirror/registry/limits.ts'
import { sourcePolicy } from '../../../../../lib/mirror/routing/ranking/policy.ts'
import { runCount } from '../../../../sim/misses.ts'
import { fc } from '../../../../support/fast-check.ts'
import { behaviours, copies, type HolderPlan, type TestBlob, testBlob } from './holder.ts'
import { type Mix, runMix, useVirtualTime } from './run.ts'

useVirtualTime()

const mib = 2 ** 20
/** Empty, tiny, buffered, verified in pieces, and striped. */
const blobs = new Map([0, 700, 3 * mib, 5 * mib + 1, 13 * mib].map((size) => [size, testBlob(size)]))
const healthy: HolderPlan = { copy: 'intact', behaviour: 'serves', damageAt: 0, stopAt: 0 }
const isHealthy = ({ copy, behaviour }: HolderPlan) => copy === 'intact' && behaviour === 'serves'

const percent = fc.noBias(fc.nat(99))
const anyHolder: fc.Arbitrary<HolderPlan> = fc.record({
  copy: fc.oneof(fc.constant('intact' as const), fc.constantFrom(...copies)),
  behaviour: fc.oneof(fc.constantFrom('serves' as const, 'slow' as const), fc.constantFrom(...behaviours)),
  damageAt: percent,
  stopAt: percent,
})
const others = fc.array(anyHolder, { minLength: 1, maxLength: 4 })
const including = (holder: HolderPlan, rest = others) =>
  fc.tuple(rest, fc.nat(4)).map(([plans, place]) => plans.toSpliced(place, 0, holder))

type Run = Awaited<ReturnType<typeof runMix>>

/** Checks the invariants of every transfer, and then `more`. */
function forEachMix(
  holders: fc.Arbitrary<HolderPlan[]>,
  more: (mix: Mix, run: Run) => void = () => {},
  hasUnfinished = false,
) {
  const plan = fc.record({
    holders,
    sizeBytes: fc.constantFrom(...blobs.keys()),
    range: fc.option(fc.constantFrom('resume', 'part', 'suffix', 'beyond'), { freq: 2 }),
    rangeAt: percent,
    isRegistryUp: fc.boolean(),
  })
  const property = fc.property(plan, async ({ sizeBytes, range, rangeAt, ...rest }) => {
    const at = Math.floor((sizeBytes * rangeAt) / 100)
    const ranges = {
      resume: `${at}-`,
      part: `${at >> 1}-${at}`,
      suffix: `-${at + 1}`,
      beyond: `${sizeBytes}-`,
    }
    const wanted = parseRange(range ? `bytes=${ranges[range]}` : undefined) as RequestedRange
    const mix = { ...rest, hasUnfinished, wanted, blob: blobs.get(sizeBytes) as TestBlob }
    const run = await runMix(mix, limitMsOf(mix))
    assertEnded(mix, run)
    assertCarriedOut(run)
    if (run.result?.verified) assert.ok(run.sink.isCorrect, 'corrupt data counts as verified')
    more(mix, run)
  })
  return fc.assert(property, {
    numRuns: runCount(50, 100),
    noDefaultPlugins: true,
    plugins: [fc.defaultReporter({ includeErrorInReport: true })],
  })
}

/** Each holder may use up its timeouts, a slow one may send its complete copy, and a busy last source is awaited. */
function limitMsOf({ holders, blob }: Mix): number {
  const has = (behaviour: HolderPlan['behaviour']) => holders.some((one) => one.behaviour === behaviour)
  const slowMs = has('slow') ? (2 * blob.bytes.length) / 250 : 0
  return (
    (holders.length + 1) * sourcePolicy.lastSourceMs + slowMs + (has('busy') ? limits.flightCeilingMs : 0)
  )
}

function assertEnded({ holders }: Mix, { result, passes, leaks, events, durationMs }: Run): void {
  assert.ok(result, 'the transfer has not ended')
  assert.ok(passes <= 2 * holders.length, `${passes} passes over the body`)
  const requests = events.filter(({ type }) => type === 'request').length
  assert.ok(requests <= holders.length * (8 + durationMs / 500), `${requests} requests in ${durationMs} ms`)
  assert.deepEqual(
    Object.entries(leaks).filter(([, count]) => count !== 0),
    [],
  )
}

function assertCarriedOut({ events, durationMs }: Run): void {
  for (const [index, { type, peerId, atMs }] of events.entries()) {
    if (type !== 'switch') continue
    // A delivery of the blob disproves an earlier refusal.
    const earlier = events.slice(0, index).filter((one) => one.peerId === peerId)
    const refusal = earlier
      .slice(earlier.findLastIndex((one) => one.type === 'delivery') + 1)
      .find((one) => one.type === 'refusal')
    assert.ok(
      !refusal || atMs - refusal.atMs >= sourcePolicy.penaltyMs,
      'a switch names a holder that has just refused',
    )
    const request = events.slice(index).find((one) => one.type === 'request' && one.peerId === peerId)
    assert.ok(
      (request?.atMs ?? durationMs) - atMs <= limits.stallTimeoutMs,
      `the switch at ${atMs} ms was dropped`,
    )
  }
}

function assertDelivered({ blob, wanted }: Mix, { result, sink }: Run): void {
  const body = resolveWanted(wanted, blob.bytes.length)
  assert.deepEqual(
    { outcome: result?.outcome, body: sink.body, bytes: sink.bytes, isCorrect: sink.isCorrect },
    {
      outcome: body ? 'finished' : 'unsatisfiable',
      body,
      bytes: body ? rangeLength(body) : 0,
      isCorrect: true,
    },
    result?.attempts.map((attempt) => attempt.describe()).join(', '),
  )
}

/** The corruption that "Verification" in lib/TRANSFER-PATH.md names: no second holder confirms the pieces of a large, slow or resumed blob. */
function isUndetectable({ blob, holders }: Mix, { sink, durationMs }: Run): boolean {
  const { body } = sink
  if (body === undefined || (sink.isCorrect && sink.bytes === rangeLength(body))) return false
  if (holders.every(({ copy }) => copy === 'intact' || copy === 'empty')) return false
  if (rangeLength(body) === body.sizeBytes && body.sizeBytes <= maxBufferedSizeBytes) return durationMs > 7000
  return holders.filter(isHealthy).length < 2 || Math.min(body.sizeBytes, blob.bytes.length) <= mib
}

function assertDeliveredInTime(mix: Mix, run: Run): void {
  if (isUndetectable(mix, run)) return
  assertDelivered(mix, run)
  const lateMs = run.durationMs - run.sink.bytes / 12_500
  assert.ok(lateMs <= sourcePolicy.lateMs, `${lateMs} ms later than from the healthy holder alone`)
}

test('a transfer from any holders ends, releases its resources and carries out each switch', () =>
  forEachMix(others))

test('one healthy holder delivers the blob', () => forEachMix(including(healthy), assertDeliveredInTime))

test('two healthy holders deliver the blob', () =>
  forEachMix(including(healthy, including(healthy)), assertDeliveredInTime))

test('a slow holder delivers the blob if the others are intact but unavailable', () => {
  const unavailable = fc.record({
    copy: fc.constant('intact' as const),
    behaviour: fc.constantFrom(...behaviours.filter((one) => one !== 'serves')),
    damageAt: percent,
    stopAt: percent,
  })
  return forEachMix(
    including({ ...healthy, behaviour: 'slow' }, fc.array(unavailable, { minLength: 1, maxLength: 3 })),
    assertDelivered,
  )
})

test("a healthy holder delivers the blob after a prefetch's unfinished data, whatever its node does", () =>
  forEachMix(
    anyHolder.map((first) => [first, healthy]),
    assertDeliveredInTime,
    true,
  ))

for (const copy of ['intact', 'corrupt'] as const)
  test(`a prefetch is not blamed for unfinished data that is ${copy}`, async () => {
    const mix: Mix = {
      blob: blobs.get(13 * mib) as TestBlob,
      wanted: parseRange(undefined) as RequestedRange,
      holders: [{ copy, behaviour: 'disconnects', damageAt: 50, stopAt: 75 }, healthy, healthy],
      isRegistryUp: true,
      hasUnfinished: true,
    }
    const run = await runMix(mix, limitMsOf(mix))
    assertDelivered(mix, run)
    assert.deepEqual(run.avoided, [])
    const rest = run.result?.attempts.reduce(
      (sum, { peer, bytes }) => sum + (peer.name === '0' ? 0 : bytes),
      0,
    )
    assert.equal(rest, (copy === 'intact' ? 3.25 : 7) * mib)
  })

test('a resumed blob is verified although the first holder is too slow to supply the start of its piece', async () => {
  const mix: Mix = {
    blob: blobs.get(5 * mib + 1) as TestBlob,
    wanted: parseRange(`bytes=${2 * mib - 1}-`) as RequestedRange,
    holders: [{ ...healthy, behaviour: 'slow' }, healthy],
    isRegistryUp: false,
  }
  const run = await runMix(mix, limitMsOf(mix))
  assertDelivered(mix, run)
  assert.equal(run.result?.verified, true)
})

test('intact holders are not blamed for contradicting the size of a truncated copy', async () => {
  const mix: Mix = {
    blob: blobs.get(13 * mib) as TestBlob,
    wanted: parseRange(undefined) as RequestedRange,
    holders: [
      { ...healthy, copy: 'truncated', damageAt: 1 },
      healthy,
      healthy,
      { ...healthy, behaviour: 'slow' },
      healthy,
    ],
    isRegistryUp: false,
  }
  const run = await runMix(mix, limitMsOf(mix))
  assertDelivered(mix, run)
  assert.equal(run.result?.attempts[0]?.outcome, 'wrong-bytes')
  assert.deepEqual(
    run.events.filter(({ type }) => type === 'refusal'),
    [],
  )
})

test('the wait for the edges of a range counts when two slow holders hide a healthy one', async () => {
  const slow = { ...healthy, behaviour: 'slow' } as const
  const mix: Mix = {
    blob: blobs.get(5 * mib + 1) as TestBlob,
    wanted: parseRange('bytes=-2149582') as RequestedRange,
    holders: [slow, slow, healthy],
    isRegistryUp: false,
  }
  assertDeliveredInTime(mix, await runMix(mix, limitMsOf(mix)))
})
