import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Claimant } from '../../../lib/flights/planner/claimant.ts'
import { testSelector } from '../../support/source-selector.ts'
import { claimant, parent, verdict, want, watch } from './claimant-support.ts'
import { key, peer } from './support.ts'

const image = { registry: key.registry, repository: 'team/app' }

/** A node that follows `parent` for the first blob of a pull. */
function follower(leader = parent): Claimant {
  const own = claimant(false, Object.assign(testSelector(), { isHealthyAndNear: () => true }))
  own.step(want(1), 0)
  const given = verdict(1, 'follow')
  own.step({ ...given, message: { ...given.message, leader } }, 0)
  return own
}

function deny(own: Claimant, nowMs: number, sizeBytes?: number): 'alive' | 'lost' {
  const message = { type: 'status', ...key, state: 'gone', offset: 0, sizeBytes, quietMs: 0 } as const
  own.step({ type: 'message', from: parent, message }, nowMs)
  return watch(own, 0, nowMs)
}

test("a new pull does not follow the previous pull's leader", () => {
  const own = follower()
  assert.equal(own.directLeader(image, 10), parent)
  own.beginPull(image)
  assert.equal(own.directLeader(image, 20), undefined)
})

test('a new pull has a leader although the previous pull lost its own', () => {
  const own = follower()
  own.step(want(2, { lost: [parent] }), 10)
  own.beginPull(image)
  const given = verdict(2, 'follow')
  own.step({ ...given, message: { ...given.message, parent: peer(9), leader: peer(9) } }, 20)
  assert.equal(own.directLeader(image, 30), peer(9))
})

test("an image's leader is left only when it denies a blob again, because the request may not have arrived", () => {
  const own = follower()
  assert.deepEqual([deny(own, 10), deny(own, 1000)], ['alive', 'lost'])
})

test('one denial suffices from any other parent, and from a leader that has withdrawn its download', () => {
  assert.equal(deny(follower(peer(9)), 10), 'lost')
  assert.equal(deny(follower(), 10, 100), 'lost')
})
