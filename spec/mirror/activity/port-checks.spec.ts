import assert from 'node:assert/strict'
import { test } from 'node:test'
import { PortChecks } from '../../../lib/mirror/activity/port-checks.ts'
import { fakeMember } from '../../support/fake-cluster.ts'

function checksOf(peers: number) {
  const state = { nowMs: 0, probes: 0, isOpen: true, isRunning: true }
  const members = Array.from({ length: peers + 1 }, (_, index) =>
    fakeMember(`node-${index}`, { self: index === 0 }),
  )
  const checks = new PortChecks({
    members: () => members,
    clock: { wallMs: () => 0, monotonicMs: () => state.nowMs },
    ping: async () => state.isRunning,
    async probe() {
      state.probes++
      return state.isOpen ? undefined : 'timeout'
    },
  })
  async function run(seconds: number): Promise<number> {
    for (const endMs = state.nowMs + 1000 * seconds; state.nowMs < endMs; state.nowMs += 5000)
      await checks.tick()
    return checks.blocked().length
  }
  return { state, run }
}

test('a healthy node probes one port every five minutes', async () => {
  const { state, run } = checksOf(100)
  assert.deepEqual([await run(3600), state.probes], [0, 12])
})

test('a firewall is found and cleared without a pull or a viewer', async () => {
  const { state, run } = checksOf(20)
  state.isOpen = false
  assert.equal(await run(90), 20)
  state.isOpen = true
  assert.equal(await run(15), 0)
})

test('the port of a crashed node is not blocked', async () => {
  const { state, run } = checksOf(2)
  state.isOpen = state.isRunning = false
  assert.deepEqual([await run(90), state.probes], [0, 1])
})
