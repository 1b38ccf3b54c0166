import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerId } from '../../../lib/core/peer-id.ts'
import { Claimant } from '../../../lib/flights/planner/claimant.ts'
import {
  claimant,
  first,
  parent,
  second,
  seen,
  sent,
  settings,
  statusIn,
  verdict,
  want,
} from './claimant-support.ts'
import { key, peer } from './support.ts'

const childAsks = { type: 'message', from: peer(8), message: { type: 'ask', ...key } } as const
/** A holder reports no offset. */
const holderStatus = {
  type: 'message',
  from: parent,
  message: { type: 'word', ...key, state: 'done', offset: 0, sizeBytes: undefined, quietMs: 0 },
} as const

test('a follower that stops reading from a holder is stuck, unless it has the complete blob', () => {
  for (const [readBytes, state] of [
    [20, 'stuck'],
    [seen.sizeBytes, 'open'],
  ] as const) {
    const own = claimant()
    own.step(want(1), 0)
    own.step(verdict(1, 'follow'), 1)
    own.watch(key, parent, readBytes, 100)
    own.step(holderStatus, 600)
    assert.equal(statusIn(own.step(childAsks, 700)), 'open')
    assert.equal(statusIn(own.step(childAsks, 2700)), state)
  }
})

test('a follower leaves a parent at 2 Mbit/s although the congested link also delays responses', () => {
  const own = claimant()
  own.step(want(1, { seen: { ...seen, sizeBytes: 2 ** 24 } }), 0)
  own.step(verdict(1, 'follow'), 1000)
  own.step(holderStatus, 1000)
  const states = [2000, 3000, 4000, 5000].map((nowMs) => own.watch(key, parent, (nowMs - 1000) * 250, nowMs))
  assert.deepEqual(states, ['lost', 'lost', 'lost', 'lost'])
})

test('a starved follower moves to a complete copy, and one that receives data stays', () => {
  for (const [bytesPerMs, state] of [
    [250, 'lost'],
    [25_000, 'alive'],
  ] as const) {
    const view = { stewardsOf: () => [first], isHeld: () => false, hasOtherHolder: () => true }
    const own = new Claimant(settings, view)
    own.step(want(1, { seen: { ...seen, sizeBytes: 2 ** 28 } }), 0)
    own.step(verdict(1, 'follow'), 1)
    assert.equal(own.watch(key, parent, 1250 * bytesPerMs, 1250), state)
  }
})

test('a follower leaves a parent that has delayed another transfer, and bypasses it as a steward', () => {
  const degraded = new Set<PeerId>([first])
  const view = {
    stewardsOf: () => [first, second],
    isHeld: () => false,
    isDegraded: (id: PeerId) => degraded.has(id),
  }
  const own = new Claimant(settings, view)
  assert.deepEqual(sent(own.step(want(1), 0), 'claim'), [first, second])
  own.step(verdict(1, 'follow', second), 1)
  assert.equal(own.watch(key, parent, 0, 100), 'alive')
  degraded.add(parent)
  assert.equal(own.watch(key, parent, 0, 200), 'lost')
})

test('a follower leaves a parent whose data never arrives, although its other downloads are fast', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  const states = [500, 1000, 1500, 2000, 2500].map((nowMs) => {
    own.received(8 * 2 ** 20, nowMs)
    own.step(holderStatus, nowMs)
    return own.watch(key, parent, 0, nowMs)
  })
  assert.deepEqual(states, ['alive', 'alive', 'alive', 'alive', 'lost'])
})

test('a follower sends away a child that is its own ancestor, until data shows that there is no cycle', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  assert.equal(statusIn(own.step({ ...childAsks, from: parent }, 10)), 'gone')
  assert.equal(statusIn(own.step(childAsks, 10)), 'open')
  const message = { ...holderStatus.message, state: 'open', ancestors: [peer(7), childAsks.from] } as const
  own.step({ ...holderStatus, message }, 500)
  assert.equal(statusIn(own.step(childAsks, 510)), 'gone')
  own.watch(key, parent, 20, 600)
  assert.equal(statusIn(own.step(childAsks, 610)), 'open')
})
