import assert from 'node:assert/strict'
import { test } from 'node:test'
import { flightViews } from '../../../lib/mirror/flights/views.ts'
import { leaderStep } from '../../../lib/node/status/explain-flights.ts'
import { claimant, parent, verdict, want, watch } from '../../mirror/flights/planner/claimant-support.ts'
import { key, peer } from '../../mirror/flights/planner/support.ts'

test('a follower without data names the leader at the top of its chain, until data arrives', () => {
  const own = claimant()
  const leader = peer(7)
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  const status = { type: 'status', ...key, state: 'open', offset: 0, sizeBytes: 100, quietMs: 0 } as const
  own.step({ type: 'message', from: parent, message: { ...status, ancestors: [leader] } }, 500)
  const viewsAt = (nowMs: number) => flightViews(peer(0), own.roles.values(), [], () => undefined, nowMs)
  assert.equal(leaderStep(viewsAt(1000)), undefined)
  assert.deepEqual(
    viewsAt(3001).map((view) => [view.leader, view.waitingMs]),
    [[leader, 3000]],
  )
  const step = leaderStep(viewsAt(3001))
  assert.deepEqual([step?.code, step?.text.includes(leader)], ['waiting-for-leader', true])
  watch(own, 10, 3500)
  assert.equal(leaderStep(viewsAt(4000)), undefined)
})
