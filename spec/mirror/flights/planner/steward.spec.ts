import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { FlightMessage } from '../../../../lib/mirror/flights/planner/messages.ts'
import { defaultFlightSettings } from '../../../../lib/mirror/flights/planner/settings.ts'
import { Steward } from '../../../../lib/mirror/flights/planner/steward.ts'
import { fc } from '../../../support/fast-check.ts'
import { ask, key, peer, tell } from './support.ts'

const mib = 2 ** 20
const settings = defaultFlightSettings

function depths(steward: Steward): number[] {
  return steward.summaries()[0]?.participants.map(({ depth }) => depth) ?? []
}

test('the first claimant leads, and the followers of a large blob form a chain', () => {
  const steward = new Steward(settings)
  assert.equal(ask(steward, peer(0), 0), 'lead')
  for (let index = 1; index < 8; index++) assert.equal(ask(steward, peer(index), index), peer(index - 1))
  assert.equal(ask(steward, peer(0), 10), 'lead', 'who leads and asks again still leads')
  assert.equal(ask(steward, peer(3), 10), peer(2), 'who follows and asks again follows the same')
})

test('small blobs and large flights form trees of logarithmic depth', () => {
  const small = new Steward(settings)
  for (let index = 0; index < 85; index++) ask(small, peer(index), index, { sizeBytes: 1000 })
  assert.equal(Math.max(...depths(small)), 1 + Math.floor(Math.log2(84)))
  assert.equal(depths(small).filter((depth) => depth === 1).length, 1, 'the root has one child')
  const large = new Steward(settings)
  for (let index = 0; index < 1000; index++) ask(large, peer(index), 1)
  assert.ok(Math.max(...depths(large)) <= settings.maxChain + Math.log2(1000))
})

test('a node without slots can follow, but never becomes a leader or a parent', () => {
  const steward = new Steward(settings)
  assert.equal(ask(steward, peer(0), 0, { slots: 0 }), 'none')
  assert.equal(steward.size, 0)
  assert.equal(ask(steward, peer(1), 0), 'lead')
  assert.equal(ask(steward, peer(0), 0, { slots: 0 }), peer(1))
  assert.equal(ask(steward, peer(2), 0, {}), peer(1), 'not the one without slots')
})

test('a relay that was left is a parent again once its trial has given it a new source', () => {
  const steward = new Steward(settings)
  for (const index of [0, 1, 2]) ask(steward, peer(index), index)
  assert.equal(ask(steward, peer(2), 100, { id: 901, lost: [peer(1)] }), peer(0))
  tell(steward, peer(1), 200, { role: 'lead' })
  assert.equal(ask(steward, peer(2), 300, { id: 902, lost: [peer(0), peer(1)] }), peer(1))
})

test('prefers holders to a new leader, and initially assigns one child to each', () => {
  const steward = new Steward(settings)
  const holders = [peer(100), peer(101)]
  assert.equal(ask(steward, peer(0), 0, { holders }), peer(100))
  assert.equal(ask(steward, peer(1), 0, { holders }), peer(101))
  assert.equal(ask(steward, peer(2), 0, { holders }), peer(0))
})

test('a parent whose child lags far behind gets no more children while others have free slots', () => {
  const steward = new Steward(settings)
  ask(steward, peer(9), 0, { slots: 1 })
  for (const index of [0, 1]) ask(steward, peer(index), 0)
  const claimed = (who: number): string => ask(steward, peer(who), 5000, { sizeBytes: mib })
  tell(steward, peer(0), 4900, { parent: peer(9), offset: 300 * mib, sizeBytes: 400 * mib })
  tell(steward, peer(1), 4900, { parent: peer(0), offset: 290 * mib })
  assert.equal(claimed(2), peer(0), 'a small blob has many children')
  tell(steward, peer(1), 5000, { parent: peer(0), offset: 200 * mib })
  assert.equal(claimed(3), peer(1))
  tell(steward, peer(1), 5000, { parent: peer(0), offset: 200 * mib, slots: 1 })
  tell(steward, peer(2), 5000, { parent: peer(0), offset: 0, slots: 0 })
  tell(steward, peer(3), 5000, { parent: peer(1), offset: 0, slots: 0 })
  assert.equal(claimed(4), peer(0), 'better than none')
})

test('prefers a complete copy to a leader, unless the leader replaces that copy', () => {
  const holders = [peer(100)]
  for (const [lost, expected] of [
    [[], [peer(100), peer(1)]],
    [holders, [peer(0), peer(100)]],
  ] as const) {
    const steward = new Steward(settings)
    assert.equal(ask(steward, peer(0), 0, { lost }), 'lead')
    assert.deepEqual([ask(steward, peer(1), 0, { holders }), ask(steward, peer(2), 0, { holders })], expected)
  }
})

test('prefers a parent in the same zone', () => {
  const steward = new Steward(settings)
  ask(steward, peer(0), 0, { zone: 'a' })
  assert.equal(ask(steward, peer(1), 0, { zone: 'b' }), peer(0))
  assert.equal(ask(steward, peer(2), 0, { zone: 'a' }), peer(0), 'not the tail of the chain, which is in b')
  assert.equal(ask(steward, peer(3), 0, { zone: 'b' }), peer(1))
})

test('the first follower to lose the leader takes over, and the chain stays attached to it', () => {
  const steward = new Steward(settings)
  for (let index = 0; index < 4; index++) ask(steward, peer(index), 0)
  assert.equal(ask(steward, peer(1), 100, { offset: 50 * mib, lost: [peer(0)] }), 'lead')
  assert.equal(ask(steward, peer(9), 120), peer(3), 'the chain hangs on the new leader')
  tell(steward, peer(0), 140, { role: 'lead' })
  assert.equal(ask(steward, peer(2), 150, { lost: [peer(1)] }), peer(1), 'it has a new source')
  assert.equal(ask(steward, peer(2), 160, { lost: [peer(1)] }), peer(0), 'the old one still speaks')
})

test('a repeated claim gets the same parent, also if that parent was excused', () => {
  const steward = new Steward(settings)
  for (let index = 0; index < 3; index++) ask(steward, peer(index), 0)
  assert.equal(ask(steward, peer(1), 100, { lost: [peer(0)] }), 'lead')
  for (const nowMs of [110, 360])
    assert.equal(ask(steward, peer(2), nowMs, { id: 0, lost: [peer(1), peer(0)] }), peer(1))
})

test('a stand-in excuses a lost parent once, and only if that has replaced its own source', () => {
  for (const [lost, afterMs, expected] of [
    [[peer(0)], 100, peer(1)],
    [[peer(0)], settings.patienceMs, peer(1)],
    [[], 100, 'lead'],
  ] as const) {
    const steward = new Steward(settings)
    ask(steward, peer(1), 0, { lost })
    assert.equal(ask(steward, peer(2), afterMs, { lost: [peer(1)] }), expected)
    assert.equal(ask(steward, peer(2), afterMs + 100, { lost: [peer(1)] }), 'lead')
  }
})

test('a new leader gets followers although a child has left it before its appointment', () => {
  const steward = new Steward(settings)
  for (let index = 0; index < 3; index++) ask(steward, peer(index), 0)
  assert.equal(ask(steward, peer(2), 100, { lost: [peer(1)] }), peer(0))
  assert.equal(ask(steward, peer(1), 200, { lost: [peer(0)] }), 'lead')
  assert.equal(ask(steward, peer(2), 300, { lost: [peer(0), peer(1)] }), peer(1))
})

test('the most advanced follower replaces a lost leader, whichever reports the loss first', () => {
  const steward = new Steward(settings)
  const small = { sizeBytes: mib }
  for (let index = 0; index < 4; index++) ask(steward, peer(index), 0, small)
  for (const [index, offset] of [10, 30, 20].entries())
    tell(steward, peer(index + 1), 1100, { parent: peer(0), offset: offset * mib })
  const lost = { ...small, lost: [peer(0)] }
  assert.equal(ask(steward, peer(1), 1200, { ...lost, offset: 10 * mib, slots: 0 }), peer(2))
  assert.equal(ask(steward, peer(2), 1210, { ...lost, offset: 30 * mib }), 'lead')
  assert.equal(ask(steward, peer(3), 1220, { ...lost, offset: 20 * mib }), peer(2))
  const both = { ...small, lost: [peer(0), peer(2)] }
  assert.equal(ask(steward, peer(1), 1300, { ...both, offset: 10 * mib }), peer(3))
  assert.equal(ask(steward, peer(3), 1310, { ...both, offset: 20 * mib }), 'lead')
})

test('skips a lost parent in the middle of a chain', () => {
  const steward = new Steward(settings)
  for (let index = 0; index < 4; index++) ask(steward, peer(index), 0)
  assert.equal(ask(steward, peer(2), 10, { lost: [peer(1)] }), peer(0))
  assert.equal(ask(steward, peer(2), 20, { lost: [peer(0), peer(1)] }), 'lead')
})

test('corrupt data ends the flight immediately, and its leader is notified and temporarily barred', () => {
  const steward = new Steward(settings)
  for (let index = 0; index < 3; index++) ask(steward, peer(index), 0)
  const effects = tell(steward, peer(2), 10, { state: 'wrong' })
  assert.deepEqual(effects[0], { type: 'barred', peerId: peer(0), key })
  const [, told] = effects
  assert.ok(told?.type === 'send' && told.to === peer(0))
  assert.ok(told.message.type === 'status' && told.message.state === 'wrong')
  assert.equal(steward.size, 0)
  assert.equal(ask(steward, peer(0), 20), 'none')
  assert.equal(ask(steward, peer(1), 20), 'lead')
  assert.equal(ask(steward, peer(0), 20), peer(1))
  steward.step({ type: 'tick' }, settings.barMs + 10_000)
  assert.equal(ask(steward, peer(0), settings.barMs + 10_000), 'lead')
})

test('a download that received corrupt data gets no followers until it restarts', () => {
  const steward = new Steward(settings)
  for (let index = 0; index < 4; index++) ask(steward, peer(index), 0)
  tell(steward, peer(1), 10, { state: 'wrong' })
  tell(steward, peer(0), 1500, { role: 'lead', offset: 9 * mib })
  tell(steward, peer(2), 1500, { parent: peer(1), offset: 8 * mib })
  tell(steward, peer(3), 1500, { parent: peer(2), offset: 7 * mib })
  assert.equal(steward.size, 0, 'what they say is not heard')
  assert.equal(ask(steward, peer(2), 1600, { offset: 8 * mib, lost: [peer(1)] }), 'none')
  assert.equal(ask(steward, peer(9), 1700), 'lead', 'one that has nothing of it begins')
  assert.equal(ask(steward, peer(2), 1800), peer(9))
})

test('bars no peer for corrupt data of unknown origin', () => {
  const steward = new Steward(settings)
  tell(steward, peer(2), 0, { parent: peer(1) })
  assert.deepEqual(tell(steward, peer(2), 10, { state: 'wrong' }), [])
  assert.equal(ask(steward, peer(1), 20), 'lead')
})

test('a new steward reconstructs a flight from progress reports', () => {
  const steward = new Steward(settings)
  tell(steward, peer(2), 0, { role: 'follow', parent: peer(1), offset: 5 })
  assert.deepEqual(depths(steward), [1, 0], 'its parent stands there before it has spoken')
  tell(steward, peer(1), 0, { role: 'lead', offset: 7 })
  assert.equal(ask(steward, peer(3), 10), peer(2))
  assert.equal(ask(steward, peer(1), 10, { lost: [peer(9)] }), 'lead', 'not below those who are below it')
})

test('a steward that knew a holder only as a parent assigns it to others, too', () => {
  const steward = new Steward(settings)
  tell(steward, peer(2), 0, { role: 'follow', parent: peer(1), slots: 0 })
  assert.equal(ask(steward, peer(3), 10, { holders: [peer(1)] }), peer(1))
})

test('expires participants that stop reporting', () => {
  const steward = new Steward(settings)
  for (let index = 0; index < 10; index++) ask(steward, peer(index), 0, { holders: [peer(50)] })
  tell(steward, peer(1), 5000)
  steward.step({ type: 'tick' }, 6000)
  steward.step({ type: 'tick' }, 6000)
  assert.deepEqual(
    steward.summaries()[0]?.participants.map(({ peerId }) => peerId),
    [peer(1)],
  )
  steward.step({ type: 'tick' }, 20_000)
  assert.equal(steward.size, 0)
})

test('any event sequence yields no cycle, respects the fan-out limit and leaves no state behind', async () => {
  const step = fc.record({
    who: fc.nat(14),
    what: fc.constantFrom('claim', 'claim', 'claim', 'lost', 'progress', 'gone', 'wrong', 'dead', 'tick'),
    other: fc.nat(14),
    slots: fc.nat(4),
    sizeBytes: fc.constantFrom(undefined, 100, 8 * mib, 200 * mib),
    afterMs: fc.nat(1500),
  })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
      const steward = new Steward(settings)
      let nowMs = 0
      for (const { who, what, other, slots, sizeBytes, afterMs } of steps) {
        nowMs += afterMs
        const from = peer(who)
        const lost = what === 'lost' ? [peer(other)] : []
        if (what === 'claim' || what === 'lost') {
          const claim = () => ask(steward, from, nowMs, { slots, sizeBytes, lost, zone: `z${who % 3}` })
          const verdict = claim()
          assert.notEqual(verdict, from)
          if (verdict === lost[0]) assert.notEqual(claim(), verdict, 'a parent is excused only once')
        } else if (what === 'dead') steward.step({ type: 'member-gone', peerId: from }, nowMs)
        else if (what === 'tick') steward.step({ type: 'tick' }, nowMs)
        else {
          const state = what === 'progress' ? 'open' : (what as 'gone' | 'wrong')
          const more: Partial<Extract<FlightMessage, { type: 'progress' }>> = {
            slots,
            parent: peer(other),
            state,
          }
          tell(steward, from, nowMs, more)
        }
        for (const { participants } of steward.summaries()) {
          const parents = new Map(participants.map(({ peerId, parent }) => [peerId, parent]))
          const children = new Map<string, number>()
          for (const { peerId, parent, depth } of participants) {
            let at = parent
            let steps = 0
            for (; at !== undefined; at = parents.get(at))
              assert.ok(++steps <= participants.length, 'a cycle')
            if (parent === undefined) continue
            assert.equal(depth, (participants.find((one) => one.peerId === parent)?.depth ?? 0) + 1)
            children.set(parent, (children.get(parent) ?? 0) + 1)
            assert.ok(parents.has(parent), `${peerId} hangs on somebody unknown`)
          }
          for (const many of children.values()) assert.ok(many <= settings.maxFanout)
        }
      }
      steward.step({ type: 'tick' }, nowMs + settings.barMs)
      assert.equal(steward.size, 0)
    }),
    { numRuns: 300 },
  )
})
