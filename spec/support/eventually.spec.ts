import assert from 'node:assert/strict'
import { test } from 'node:test'
import { repeatUntil } from './eventually.ts'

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
