import assert from 'node:assert/strict'
import { test } from 'node:test'
import { eventually, repeatUntil, WaitTimeoutError } from './eventually.ts'

test('repeatUntil stops at the first round that returns true', async () => {
  let rounds = 0
  await repeatUntil(async () => ++rounds >= 3)
  assert.equal(rounds, 3)
})

test('repeatUntil fails on a bad round, even if the next one would pass', async () => {
  let rounds = 0
  const round = async () => {
    assert.notEqual(++rounds, 2)
    return rounds >= 3
  }
  await assert.rejects(repeatUntil(round), { code: 'ERR_ASSERTION' })
})

test('eventually does not count the excluded time', async () => {
  let rounds = 0
  const excludedMs = () => 2 * performance.now()
  assert.ok(await eventually(() => ++rounds >= 3, { timeoutMs: 0, excludedMs }))
  await assert.rejects(
    eventually(() => false, { timeoutMs: 0, excludedMs: () => 60_000 }),
    WaitTimeoutError,
  )
})

for (const wait of [eventually, repeatUntil]) {
  test(`${wait.name} names its condition and its caller at the timeout`, async () => {
    const node = { isReady: false }
    await assert.rejects(
      wait(async () => node.isReady, { timeoutMs: 0 }),
      /node\.isReady at eventually\.spec\.ts:\d+/,
    )
  })

  test(`${wait.name} fails if its check never returns`, async () => {
    using _keepsProcessAlive = setInterval(() => {}, 60_000)
    await assert.rejects(
      wait(() => new Promise<boolean>(() => {}), { timeoutMs: 0, overrunMs: 0 }),
      WaitTimeoutError,
    )
  })
}
