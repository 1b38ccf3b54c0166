import assert from 'node:assert/strict'
import { test } from 'node:test'
import { messageType } from '../../../../lib/cluster/membership/machine/messages.ts'
import { Bench, makeIdentity, makeSigned, sent, timers } from './fixtures.ts'

/** A machine with one member, and the records that another node signs as its version changes. */
function scene(...versions: string[]) {
  const bench = new Bench(1)
  const identity = makeIdentity()
  const records = versions.map((version, sequence) => makeSigned({ version, sequence }, identity))
  return {
    bench,
    records,
    announce(index: number, incarnation = index + 1) {
      bench.hear(bench.update(records[index]!, 'alive', incarnation))
      bench.step({ type: 'record', signed: records[index]! })
    },
    state: () => bench.machine.get(identity.peerId)?.state,
    outdated() {
      const listed = bench.machine.outdated().map(({ version }) => version)
      assert.equal(bench.machine.isOutdated(identity.peerId), listed.length > 0)
      return listed
    },
  }
}

test('admits only the versions from 0.16.0', () => {
  const versions = ['0.1.0', '0.2.0', '0.15.9', '0.16.0', '0.17.0-rc.1', '0.100.0', '1.0.0']
  const admitted = versions.filter((version) => {
    const { announce, state, outdated } = scene(version)
    announce(0)
    assert.deepEqual(outdated(), state() === undefined ? [version] : [])
    return state() === 'alive'
  })
  assert.deepEqual(admitted, versions.slice(3))
})

test('neither responds to an outdated node nor believes it, and fetches its record once', () => {
  const { bench, records, announce } = scene('0.15.0')
  const [old, member] = [records[0]!, bench.members[0]!]
  announce(0)
  const deaths = [bench.update(member, 'dead', 1), bench.update(bench.own, 'dead', 1)]
  const effects = [
    ...bench.send(old, deaths, { type: messageType.ping, nowMs: 60_000 }),
    ...bench.step({ type: 'updates', from: old.record.peerId, updates: deaths }, 60_000),
    ...bench.send(member, [bench.update(old, 'alive', 5)], { nowMs: 60_000 }),
  ]
  assert.deepEqual(sent(effects, messageType.ack), [])
  assert.ok(!effects.some(({ type }) => type === 'fetch' || type === 'incarnation'))
  assert.equal(bench.view(member)?.state, 'alive')
})

test('admits the same node after its upgrade, although peers still relay the old record', () => {
  const { announce, state, outdated } = scene('0.15.0', '0.16.0')
  for (const index of [0, 1, 0]) announce(index)
  assert.deepEqual([state(), outdated()], ['alive', []])
})

test('removes a downgraded member until it is upgraded again', () => {
  const { announce, state, outdated } = scene('0.16.0', '0.15.0', '0.16.0')
  announce(0)
  announce(1, 3)
  announce(0, 2)
  assert.deepEqual([state(), outdated()], ['left', ['0.15.0']])
  announce(2, 4)
  assert.deepEqual([state(), outdated()], ['alive', []])
})

test('does not admit an outdated node by a record from before its downgrade', () => {
  const { announce, state, outdated } = scene('0.16.0', '0.15.0')
  announce(1)
  announce(0)
  assert.deepEqual([state(), outdated()], [undefined, ['0.15.0']])
})

test('forgets an outdated node when a member reports its death', () => {
  const { bench, records, announce, outdated } = scene('0.15.0')
  announce(0)
  bench.send(bench.members[0]!, [bench.update(records[0]!, 'dead', 1)])
  assert.deepEqual(outdated(), [])
})

test('forgets an outdated node five minutes after its last message', () => {
  const { bench, records, announce, outdated } = scene('0.15.0')
  let [round] = timers(bench.step({ type: 'start' }), 'round')
  const runUntil = (endMs: number) => {
    while (round!.atMs < endMs)
      [round] = timers(bench.step({ type: 'timer', timer: round! }, round!.atMs), 'round')
  }
  announce(0)
  runUntil(200_000)
  bench.send(records[0]!, [], { nowMs: 200_000 })
  runUntil(490_000)
  assert.deepEqual(outdated(), ['0.15.0'])
  runUntil(570_000)
  assert.deepEqual(outdated(), [])
})
