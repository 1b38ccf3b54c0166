import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ingestStepBytes, progressIntervalMs } from '../../../../lib/base/core/lookup.ts'
import { Meter } from '../../../../lib/mirror/routing/ranking/meter.ts'
import { megabyte, type Pull, pullingNode } from './pulling-node.ts'

const image = { sizeBytes: 50 * megabyte, queued: [0.3, 0.4, 0.7, 1.1].map((size) => size * megabyte) }

/** A leader that has downloaded `bytesAt` by each time, and whose status states both bounds of its rate. */
function leader(bytesAt: (elapsedMs: number) => number): Pull {
  const offsetAt = (elapsedMs: number) =>
    Math.floor(bytesAt(Math.max(0, elapsedMs)) / ingestStepBytes) * ingestStepBytes
  const stepped = (elapsedMs: number) => offsetAt(elapsedMs) - offsetAt(elapsedMs - progressIntervalMs)
  const meter = new Meter()
  return {
    ...image,
    rate: (elapsedMs) => 2 * stepped(elapsedMs),
    status(elapsedMs) {
      meter.add(stepped(elapsedMs), progressIntervalMs, elapsedMs)
      const [offset, leaderRate] = [offsetAt(elapsedMs), meter.maxRate(ingestStepBytes)]
      const rates = { averageRate: (offset * 1000) / elapsedMs, ...(leaderRate && { leaderRate }) }
      return { state: 'open', offset, quietMs: 1, activeMs: elapsedMs, ...rates }
    },
  }
}

const steadily = (rate: number) => (elapsedMs: number) => (rate * elapsedMs) / 1000

test('a trial that shares the uplink with a steady leader is not repeated, nor in the next pull', async () => {
  const { pull, beginPull, state } = pullingNode({ holders: [], registryRate: megabyte / 5 })
  for (const blob of ['first', 'second']) {
    await beginPull()
    const { result } = await pull('parent', { ...leader(steadily(megabyte)), blob })
    assert.deepEqual([result, state.trials], ['stayed', 1], blob)
  }
})

for (const laterRate of [0, megabyte / 6]) {
  test(`a leader that slows to ${Math.round(laterRate)} B/s after a trial on a shared uplink is left`, async () => {
    const { pull, beginPull, state } = pullingNode({ holders: [], registryRate: megabyte / 5 })
    const faultMs = 20_000
    await beginPull()
    const { result, afterMs } = await pull('parent', {
      ...leader(
        (ms) => steadily(megabyte)(Math.min(ms, faultMs)) + steadily(laterRate)(Math.max(0, ms - faultMs)),
      ),
      meanwhile(elapsedMs) {
        if (elapsedMs >= faultMs) state.registryRate = megabyte - laterRate
      },
    })
    assert.deepEqual(
      [result, afterMs > faultMs, afterMs - faultMs < 10_000],
      ['left', true, true],
      `${afterMs}`,
    )
  })
}

for (const [leaderRate, expected] of [
  [1.1 * megabyte, ['stayed', 0]],
  [2.5 * megabyte, ['left', 1]],
] as const) {
  test(`a leader at ${leaderRate} B/s ${expected[1] ? 'disproves' : 'agrees with'} a confirmed rate of 1 MB/s`, async () => {
    const { pull, beginPull, rates, state, wait } = pullingNode({ holders: [] })
    const sample = { bytesPerSecond: megabyte, isMeasured: true, durationMs: 10_000, endMs: state.nowMs }
    rates.measured({ registry: 'registry.test', ...sample })
    await wait(3_600_000)
    await beginPull()
    const { result } = await pull('parent', leader(steadily(leaderRate)))
    assert.deepEqual([result, state.trials], expected)
  })
}

test('short pulls in a row do not add up to one that is late', async () => {
  const { pull, beginPull, state } = pullingNode({ holders: [], registryRate: megabyte })
  for (const blob of ['first', 'second', 'third']) {
    await beginPull()
    const sizes = { sizeBytes: 16 * megabyte, queued: [0.3 * megabyte] }
    const { result } = await pull('parent', { ...leader(steadily(3 * megabyte)), ...sizes, blob })
    assert.deepEqual([result, state.trials], ['stayed', 0], blob)
    // The test's transfers end without a last report, so they seem to run for another interval.
    state.nowMs += 800
  }
})
