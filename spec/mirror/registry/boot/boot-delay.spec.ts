import assert from 'node:assert/strict'
import { it } from 'node:test'
import {
  assumedRegistryRate,
  ConnectionDelay,
} from '../../../../lib/mirror/registry/transfer/plan/boot-delay.ts'
import { fc } from '../../../support/fast-check.ts'

const mebibyte = 2 ** 20
const alone = { ofClient: 1, total: 1 }

/** Sends the layers over one connection. Returns when it was ended, if it was, and the bytes until then. */
function play(layers: readonly number[], linkRate: number, registryRate = assumedRegistryRate) {
  const delay = new ConnectionDelay()
  let [nowMs, bytes] = [0, 0]
  for (const sizeBytes of layers) {
    delay.requested(nowMs)
    if (delay.isTooLate(registryRate)) return { isEnded: true, nowMs, bytes }
    delay.started(nowMs)
    for (let sent = 0; sent < sizeBytes;) {
      const step = Math.min(sizeBytes - sent, linkRate / 2)
      ;[sent, bytes, nowMs] = [sent + step, bytes + step, nowMs + (step * 1000) / linkRate]
      delay.progressed(sent, alone, nowMs)
      if (delay.isTooLate(registryRate, sizeBytes - sent)) return { isEnded: true, nowMs, bytes }
    }
  }
  return { isEnded: false, nowMs, bytes }
}

it('no pull is more than a tick later than the limit, and one that is on time is never ended', async () => {
  const layers = fc.array(fc.integer({ min: 1000, max: 500 * mebibyte }), { minLength: 1, maxLength: 30 })
  const rate = fc.integer({ min: 17, max: 27 }).map((power) => 2 ** power)
  await fc.assert(
    fc.property(layers, rate, rate, (sizes, linkRate, registryRate) => {
      const { isEnded, nowMs, bytes } = play(sizes, linkRate, registryRate)
      assert.ok(nowMs - (bytes * 1000) / registryRate <= 5500)
      const totalBytes = sizes.reduce((sum, size) => sum + size)
      if (totalBytes / linkRate - totalBytes / registryRate < 4.99) assert.equal(isEnded, false)
    }),
  )
})

it('a hopeless layer ends as soon as its rate is known, unless the registry cannot serve it', () => {
  assert.equal(play([100 * mebibyte], mebibyte).nowMs, 2000)
  assert.equal(play([100 * mebibyte], mebibyte, 0).isEnded, false)
})

it('a stall ends a response, however far ahead it was', () => {
  const delay = new ConnectionDelay()
  delay.requested(0)
  delay.started(0)
  for (const nowMs of [500, 1000, 1500, 2000, 2500]) {
    delay.progressed(2 ** 30, alone, nowMs)
    assert.equal(delay.isTooLate(assumedRegistryRate, mebibyte), nowMs === 2500)
  }
})

it('a response stays if it is fast enough once the others have ended', () => {
  const delay = new ConnectionDelay()
  delay.requested(0)
  delay.started(0)
  delay.progressed(8 * mebibyte, { ofClient: 1, total: 20 }, 2000)
  const isTooLate = (responses: number) => delay.isTooLate(assumedRegistryRate, 200 * mebibyte, responses)
  assert.deepEqual([isTooLate(20), isTooLate(4)], [true, false])
})

it('a pause counts as the transit of a small body, but not of an earlier request without one', () => {
  const isLateAfter = (bodyBytes: number) => {
    const delay = new ConnectionDelay()
    delay.requested(0)
    delay.progressed(bodyBytes, alone, 1)
    delay.requested(8000)
    return delay.isTooLate(assumedRegistryRate)
  }
  assert.deepEqual([isLateAfter(300_000), isLateAfter(2000)], [true, false])
})
