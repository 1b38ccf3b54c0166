import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Claimant } from '../../../../lib/mirror/flights/planner/claimant.ts'
import type { ClaimantEffect } from '../../../../lib/mirror/flights/planner/claimant-events.ts'
import { fakeMember, fakeMembership } from '../../../support/fake-cluster.ts'
import { testSelector } from '../../../support/source-selector.ts'
import {
  claimant,
  first,
  parent,
  second,
  sent,
  settings,
  statusIn,
  verdict,
  verdicts,
  wakeUntil,
  want,
} from './claimant-support.ts'
import { key, peer } from './support.ts'

const askStatus = { type: 'message', from: peer(9), message: { type: 'ask', ...key } } as const

const messagesIn = (effects: readonly ClaimantEffect[]) =>
  effects.flatMap((effect) => (effect.type === 'send' ? effect.message : []))

test('a new steward is not blamed for the attempts that its predecessor has ignored', () => {
  let stewards = [peer(8), first]
  const view = {
    stewardsOf: () => stewards,
    isHeld: () => false,
    isExpected: () => false,
    sources: testSelector(),
  }
  const own = new Claimant(settings, view)
  own.step(want(1), 0)
  const diedMs = settings.claimAttempts * settings.claimIntervalMs
  wakeUntil(own, diedMs - 1)
  stewards = [first, second]
  assert.deepEqual(sent(own.step({ type: 'wake' }, diedMs), 'claim'), [first])
  assert.deepEqual(own.step(verdict(1, 'lead', second), diedMs), [])
})

test('the stand-in of a steward that has refused a connection appoints a leader without the full timeout', () => {
  const sources = testSelector()
  sources.finished({ peerId: first, outcome: 'unreachable', bytes: 0, durationMs: 1 })
  const own = claimant(false, sources)
  own.step(want(1), 0)
  wakeUntil(own, 2 * settings.claimIntervalMs)
  assert.deepEqual(verdicts(own.step(verdict(1, 'lead', second), 600)), [[1, 'lead']])
})

test('a follower that is replacing its parent does not name that parent to its children', () => {
  const own = claimant()
  const ancestors = (nowMs: number) =>
    messagesIn(own.step(askStatus, nowMs)).map((message) => message.type === 'status' && message.ancestors)
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  assert.deepEqual(ancestors(2), [[parent]])
  own.step(want(2, { lost: [parent] }), 3)
  assert.deepEqual(ancestors(4), [undefined])
})

test('a withdrawn download takes no children until it is complete', () => {
  const own = claimant()
  const slotsIn = (effects: readonly ClaimantEffect[]) =>
    new Set(messagesIn(effects).flatMap((message) => (message.type === 'progress' ? message.slots : [])))
  own.step(want(1, { isTrial: true }), 0)
  own.step({ type: 'withdraw', key }, 1)
  assert.deepEqual(slotsIn(own.step({ type: 'wake' }, 2)), new Set([0]))
  assert.equal(statusIn(own.step(askStatus, 3)), 'gone')
  assert.deepEqual(slotsIn(own.step({ type: 'held', key }, 4)), new Set([4]))
})

test('a parent in another zone is accepted from the stand-in only after the first steward has timed out', () => {
  const far = fakeMember('far', { zone: 'far' })
  const own = claimant(
    false,
    testSelector({ membership: fakeMembership([{ ...far, record: { ...far.record, peerId: parent } }]) }),
  )
  own.step(want(1), 0)
  assert.deepEqual(own.step(verdict(1, 'follow', second), 600), [])
  const timeoutMs = (settings.claimAttempts + 1) * settings.claimIntervalMs
  wakeUntil(own, timeoutMs - 1)
  assert.deepEqual(verdicts(own.step(verdict(1, 'follow', second), timeoutMs)), [[1, parent]])
})
