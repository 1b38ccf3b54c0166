import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parentView } from '../../../../lib/mirror/flights/planner/role-health.ts'
import type { OwnRole } from '../../../../lib/mirror/flights/planner/roles.ts'

function waitedMs(status: object): number | undefined {
  const parentStatus = { state: 'open', quietMs: 7000, activeMs: 6000, leaderRate: 500_000, ...status }
  const role = { parentStatus, progress: {} } as OwnRole
  return parentView(role, false, { nowMs: 0, patienceMs: 2000, busyMs: 0, ledMs: 0 }).leaderWaitedMs
}

it('a new follower counts the time for which its leader has already waited for data', () => {
  assert.equal(waitedMs({}), 6000)
})

it('that time does not count if another download has data, has completed, or the leader states no rate', () => {
  const statuses = [{ registryRate: 1 }, { averageRate: 400_000 }, { leaderRate: undefined }]
  assert.deepEqual(statuses.map(waitedMs), [0, 0, 0])
})
