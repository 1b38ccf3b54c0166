import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defaultRegistryLimits as limits } from '../../../../../lib/mirror/registry/limits.ts'
import { Deadline } from '../../../../../lib/mirror/registry/transfer/plan/deadline.ts'
import type { HolderFailure } from '../../../../../lib/mirror/registry/transfer/plan/holder-failure.ts'
import { RequestState } from '../../../../../lib/mirror/registry/transfer/plan/request-state.ts'

const terms = { stallTimeoutMs: 2000, roundTripMs: 0, parentTimeoutMs: undefined }
const newRequest = () => new RequestState(terms, 0, { activeMs: 0, cpuWaitMs: 0 })

for (const [name, waitedMs, activeMs, cpuWaitMs, starvedMs] of [
  ['a thread that always has data', 500, 490, 470, 470],
  ['a thread that wakes late whenever its client has read', 0, 100, 400, 400],
  ['a thread that wakes late for each packet of a slow peer', 490, 20, 400, 20],
  ['a thread with a slow client', 0, 20, 5, 5],
] as const) {
  test(`${name} is starved for ${starvedMs} of 500 ms`, () => {
    const request = newRequest()
    request.waitFor('data', 0)
    request.endWait(waitedMs)
    assert.partialDeepStrictEqual(request.measure(500, { activeMs, cpuWaitMs }), {
      waitedMs,
      spent: { totalMs: 500, starvedMs },
    })
  })
}

for (const [isOtherIdle, isFlowing, atMs, kind] of [
  [false, false, 2000, 'broke-off'],
  [true, false, 1000, 'slow'],
  [true, true, 2000, 'busy'],
] as const) {
  test(`a stalled request ends as ${kind} after ${atMs} ms`, () => {
    const request = Object.assign(newRequest(), { isFlowing })
    let nowMs = 0
    let result: HolderFailure | number | undefined = request.waitFor('data', 0)
    while (typeof result === 'number') {
      nowMs += result
      result = request.checkStall(nowMs, () => isOtherIdle)
    }
    assert.deepEqual([nowMs, result?.kind], [atMs, kind])
  })
}

test('a pause of this thread alone does not time a request out', () => {
  const request = newRequest()
  request.waitFor('data', 0)
  assert.equal(
    request.checkStall(60_000, () => false),
    1000,
  )
})

test('busy holders share the deadline of the first byte, and a later wait begins a new one', () => {
  const deadline = new Deadline({ ...terms, limits }, 0)
  assert.deepEqual([deadline.awaitsBusy(9999), deadline.remainingMs(9999)], [true, 1])
  assert.deepEqual([deadline.awaitsBusy(10_000), deadline.remainingMs(10_000)], [false, 0])
  assert.ok(deadline.remainingMs(10_000, { isLastSource: true }) > 0)
  deadline.progressed()
  assert.deepEqual(
    [50_000, 59_999, 60_000].map((nowMs) => deadline.awaitsBusy(nowMs)),
    [true, true, false],
  )
})
