import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LocalHealth } from '../../../../lib/cluster/membership/machine/health.ts'
import type { MemberRow } from '../../../../lib/cluster/membership/machine/row.ts'
import { defaultSettings } from '../../../../lib/cluster/membership/machine/settings.ts'
import { isLive, memberStates, overrides } from '../../../../lib/cluster/membership/machine/states.ts'
import { dueStep, suspicionTimeoutMs } from '../../../../lib/cluster/membership/machine/suspicions.ts'
import { MemberTable } from '../../../../lib/cluster/membership/machine/table.ts'
import { seededRng } from '../../../sim/random.ts'
import { fc } from '../../../support/fast-check.ts'
import { makeSigned } from './fixtures.ts'

test('a suspicion lasts six times its minimum without confirmation, and its minimum with three', () => {
  const timeouts = [0, 1, 2, 3, 9].map((count) => suspicionTimeoutMs(100, count, defaultSettings))
  assert.equal(timeouts[0], 24_000)
  assert.equal(timeouts[3], 4000)
  assert.equal(timeouts[4], 4000)
  assert.deepEqual(
    timeouts,
    [...timeouts].sort((a, b) => b - a),
  )
  assert.equal(suspicionTimeoutMs(2, 0, defaultSettings), 2000)
})

test('rounds a deadline up slightly to a shared timer step', async () => {
  const stepMs = 20
  const isShared = new Set(Array.from({ length: 1000 }, (_, index) => dueStep(0, 10_000 + index)))
  assert.equal(isShared.size, 3)
  await fc.assert(
    fc.property(fc.nat(10 ** 9), fc.integer({ min: -1000, max: 60_000 }), (nowMs, waitMs) => {
      const lateMs = dueStep(nowMs, nowMs + waitMs) * stepMs - nowMs - Math.max(0, waitMs)
      assert.ok(lateMs >= 0 && lateMs < Math.max(stepMs, waitMs / 20 + 1), `${lateMs} ms late`)
    }),
  )
})

test('updates are totally ordered, so their arrival order does not matter', async () => {
  const update = fc.record(
    { incarnation: fc.nat(3), state: fc.constantFrom(...memberStates) },
    { noNullPrototype: true },
  )
  await fc.assert(
    fc.property(fc.array(update, { minLength: 1, maxLength: 6 }), fc.nat(), (all, seed) => {
      const settle = (list: typeof all) =>
        list.reduce((known, next) => (overrides(next, known) ? next : known))
      const rng = seededRng(seed)
      const shuffled = all.map((value) => ({ value, at: rng.next() })).sort((a, b) => a.at - b.at)
      assert.deepEqual(settle(all), settle(shuffled.map(({ value }) => value)))
    }),
  )
})

/** Independent member tables with the same content. */
function tablesOf(members: number) {
  const records = Array.from({ length: members }, () => makeSigned())
  return records.map((own) => {
    const table = new MemberTable()
    for (const signed of records) table.add(signed, 'alive', 1, 0)
    const self = table.find(own.shortId)!
    const others = [...table.rows()].filter((member) => member !== self)
    const probedIn = (round: number, fits: (member: MemberRow) => boolean = () => true) =>
      table.probeOrder.next(self, round, fits)?.signed.shortId
    return { table, own: own.shortId, probedIn, others }
  })
}

test('every member is probed by exactly one other member per round', () => {
  for (const members of [2, 3, 50]) {
    const nodes = tablesOf(members)
    for (let round = 0; round < 200; round++) {
      const probed = nodes.map(({ probedIn }) => probedIn(round))
      assert.equal(new Set(probed).size, members)
      assert.ok(nodes.every(({ own }, index) => own !== probed[index]))
    }
  }
})

test('each member is probed by each other one within two passes, whatever the round', () => {
  const [order] = tablesOf(37)
  for (const first of [0, 11, 2 ** 32 - 20, 2 ** 40 + 3]) {
    const probed = new Set(Array.from({ length: 2 * 64 }, (_, step) => order!.probedIn(first + step)))
    assert.equal(probed.size, 36)
  }
})

test('skips ineligible and removed members', () => {
  const [node] = tablesOf(10)
  const { table, probedIn, others } = node!
  const isOnly = (member: MemberRow) => member === others[0]
  for (let round = 0; round < 20; round++) assert.equal(probedIn(round, isOnly), others[0]!.signed.shortId)
  for (const member of others) table.setState(member, 'dead', 0)
  assert.equal(probedIn(0), undefined)
  assert.equal(table.live.length, 1)
})

test('local health extends timeouts and stays within its limits', () => {
  const health = new LocalHealth(8)
  health.adjust(-3)
  assert.equal(health.stretch(500), 500)
  health.adjust(100)
  assert.equal(health.stretch(500), 4500)
})

test('the table tracks live members through every state change', async () => {
  const records = Array.from({ length: 8 }, () => makeSigned())
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(7), fc.constantFrom(...memberStates))), (changes) => {
      const table = new MemberTable()
      const members = records.map((signed) => table.add(signed, 'alive', 1, 0))
      for (const [at, state] of changes) table.setState(members[at]!, state, 0)
      const live = members.filter(({ state }) => isLive(state))
      assert.deepEqual(new Set(table.live), new Set(live))
      assert.equal(table.live.length, live.length)
    }),
  )
})
