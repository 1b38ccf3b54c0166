import assert from 'node:assert/strict'
import { test } from 'node:test'
import { status as grpcStatus } from '@grpc/grpc-js'
import { isUnavoidableFailure } from './link-outage.ts'
import { planRound, selectorOf, selectScenarios } from './plan.ts'
import { quarantineViolations, registryViolations, violationsOf } from './pull-limits.ts'
import { registryLimitBytes, unavoidableCopies } from './registry-limit.ts'
import { uplinkStates } from './uplink.ts'

test('one pass covers every scenario, and each round can be replayed alone', () => {
  const all = selectScenarios([])
  const plans = all.map((_, index) => planRound(7, index + 1, all))
  assert.equal(new Set(plans.map(({ fault, role }) => `${fault}:${role}`)).size, all.length)
  for (const plan of plans)
    assert.deepEqual(planRound(7, plan.round, selectScenarios([selectorOf(plan)])), plan)
  assert.deepEqual(new Set(plans.map(({ uplink }) => uplink)), new Set(uplinkStates))
  assert.throws(() => selectScenarios(['cancel-pull:holder']), /no scenario matches/)
})

test('a failed or late pull is a violation', () => {
  const control = { machine: 'control', durationMs: 2000 }
  const failed = { machine: 'node-3', durationMs: 100, error: 'reset' }
  const violations = violationsOf([
    { control, pull: { machine: 'node-1', durationMs: 12_000 } },
    { control, pull: { machine: 'node-2', durationMs: 12_100 } },
    { control, pull: failed },
  ])
  assert.deepEqual(violations, [
    'node-2 took 12.1 s, but control took 2.0 s',
    'node-3 failed after 0.1 s: reset',
  ])
})

test('a round without a registry has a healthy holder that every puller can reach', () => {
  const scenarios = selectScenarios(['outage'])
  for (const index of scenarios.keys()) {
    const { role, holderCount } = planRound(7, index + 1, scenarios)
    assert.equal(holderCount, role === 'holder' ? 2 : 1)
  }
  for (const selector of ['leader:outage', 'kill:puller:outage'])
    assert.throws(() => selectScenarios([selector]), /no scenario matches/)
})

test('the registry may send only the copies that a fault makes unavoidable', () => {
  for (const [fault, role, holderCount, copies] of [
    ['kill', 'holder', 1, 1],
    ['kill', 'holder', 2, 0],
    ['kill', 'leader', 0, 2],
    ['kill', 'puller', 1, 1],
    ['slow-link', 'puller', 1, 0],
    ['cancel-pull', 'puller', 0, 2],
    ['slow-disk', 'first', 0, 2],
    ['reload', 'holder', 1, 0],
    ['reload', 'leader', 0, 1],
  ] as const)
    assert.equal(unavoidableCopies({ fault, role, holderCount }), copies, `${fault}:${role}, ${holderCount}`)

  const smallestImage = 12 * 2 ** 20
  for (const copies of [0, 1, 2]) {
    const limitBytes = registryLimitBytes(copies, smallestImage)
    assert.equal(registryViolations(copies * smallestImage, limitBytes).length, 0)
    assert.equal(registryViolations((1.1 * copies + 0.02) * smallestImage, limitBytes).length, 1)
  }
})

test('only the node with the damaged layer may be quarantined', () => {
  const damage = { name: 'node-1', digest: 'sha256:aa' }
  const deserved = { ...damage, by: 'node-2' }
  assert.equal(quarantineViolations([deserved], damage).length, 0)
  assert.equal(quarantineViolations([deserved], undefined).length, 1)
  assert.equal(quarantineViolations([{ ...deserved, name: 'node-3' }], damage).length, 1)
  assert.equal(quarantineViolations([{ ...deserved, digest: 'sha256:bb' }], damage).length, 1)
})

test('a link outage excuses only a connection to the registry that the mirror did not cause', () => {
  const request = { time: '2026-01-01T00:00:11.000Z', level: 'info', msg: 'request', fromPeer: false }
  const earlier = { ...request, time: '2026-01-01T00:00:09.000Z', status: 404, path: '/blobs/sha256:aa' }
  const failure = {
    code: grpcStatus.NOT_FOUND,
    error: 'could not fetch sha256:aa',
    outageStart: '2026-01-01T00:00:10.000Z',
    logs: [earlier],
  }
  const isExcusedAfter = (fields: object) =>
    isUnavoidableFailure({ ...failure, logs: [earlier, { ...request, status: 200, ...fields }] })
  assert.equal(isExcusedAfter({}), true)
  assert.equal(isExcusedAfter({ status: 404, fromPeer: true }), true)
  assert.equal(isExcusedAfter({ status: 404 }), false)
  assert.equal(isExcusedAfter({ incomplete: true }), false)
  assert.equal(isUnavoidableFailure({ ...failure, code: grpcStatus.FAILED_PRECONDITION }), false)
  assert.equal(isUnavoidableFailure({ ...failure, error: 'could not fetch sha256:bb' }), false)
})
