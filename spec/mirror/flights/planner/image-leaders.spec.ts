import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Claimant } from '../../../../lib/mirror/flights/planner/claimant.ts'
import { Steward } from '../../../../lib/mirror/flights/planner/steward.ts'
import { testSelector } from '../../../support/source-selector.ts'
import { claimant, parent, settings, verdict, wakeUntil, want, watch } from './claimant-support.ts'
import { ask, digestOf, key, peer } from './support.ts'

const image = { registry: key.registry, repository: 'team/app' }

/** A node that follows `parent` for the first blob of a pull. */
function follower(leader = parent, sources = testSelector()): Claimant {
  const own = claimant(false, Object.assign(sources, { isHealthyAndNear: () => true }))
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

const small = { ...key, digest: digestOf('small layer') }

/**
 * A follower requests a small blob from its leader without a claim, gets no data, and then claims the blob.
 * @returns the steward's verdict
 */
function claimAfterDirectRead({ hasLeaderClaimed = true, isLeaderAvoided = false, endMs = 100 }): string {
  const sources = testSelector()
  const own = follower(parent, sources)
  const steward = new Steward(settings)
  own.step(want(2, { ...small, isSmall: true, seen: { state: 'absent', offset: 0, sizeBytes: 100 } }), 0)
  own.step({ type: 'transfer-ended', key: small, parent }, endMs)
  const nowMs = endMs + 1000
  if (hasLeaderClaimed) ask(steward, parent, nowMs - 10, small)
  if (isLeaderAvoided) sources.unresponsive(parent)
  wakeUntil(own, nowMs)
  const [effect] = own.step(want(3, { ...small, lost: [parent] }), nowMs)
  assert.ok(effect?.type === 'send' && effect.message.type === 'claim')
  return ask(steward, peer(8), nowMs, effect.message)
}

test('a follower that was ahead of its leader shares the download that the leader has begun since', () => {
  assert.equal(claimAfterDirectRead({}), parent)
  assert.equal(claimAfterDirectRead({ endMs: settings.absentMs - 100 }), parent)
})

test('that follower downloads the blob itself if the leader has not requested it, or has failed', () => {
  assert.equal(claimAfterDirectRead({ hasLeaderClaimed: false }), 'lead')
  assert.equal(claimAfterDirectRead({ isLeaderAvoided: true }), 'lead')
})
