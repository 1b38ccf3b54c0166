import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Timer } from '../../../../lib/cluster/membership/machine/events.ts'
import { messageType } from '../../../../lib/cluster/membership/machine/messages.ts'
import type { SignedRecord } from '../../../../lib/cluster/membership/machine/record.ts'
import { Bench, sent, timers } from './fixtures.ts'

/** Creates a machine with an empty gossip queue, then reports members as dead in one exchange. */
function tellDeaths(count: number) {
  const bench = new Bench(60)
  while (bench.machine.gauges().queued > 0) bench.send(bench.members[0]!, [], { type: messageType.ping })
  const accused = bench.members.slice(10, 10 + count)
  const effects = bench.hear(...accused.map((member) => bench.update(member, 'dead', 1)))
  return { bench, accused, effects }
}

test('gossips a few deaths reported in an exchange', () => {
  const { bench, accused, effects } = tellDeaths(16)
  assert.equal(bench.machine.gauges().queued, 16)
  assert.ok(accused.every((member) => bench.view(member)?.state === 'suspect'))
  assert.deepEqual(sent(effects, messageType.gossip), [])
})

test('notifies members directly if an exchange reports many as dead', () => {
  const { bench, accused, effects } = tellDeaths(40)
  assert.equal(bench.machine.gauges().queued, 0)
  assert.ok(accused.every((member) => bench.view(member)?.state === 'suspect'))
  const told = sent(effects, messageType.gossip)
  assert.equal(new Set(told.map(({ to }) => to)).size, 32)
  for (const { to, message } of told) {
    const { shortId } = accused.find((member) => member.record.peerId === to)!
    assert.deepEqual(
      message.updates.map((update) => [update.shortId, update.state, update.incarnation]),
      [[shortId, 'suspect', 1]],
    )
  }
})

test('declares reported members dead if their suspicions expire unrefuted', () => {
  const { bench, accused, effects } = tellDeaths(40)
  for (const timer of timers(effects, 'suspicion')) bench.step({ type: 'timer', timer }, timer.atMs)
  assert.ok(accused.every((member) => bench.view(member)?.state === 'dead'))
})

test('exchanges with one member at a time when many return together', () => {
  const bench = new Bench(60)
  const back = bench.members.slice(0, 30)
  for (const member of back) bench.send(bench.members[40]!, [bench.update(member, 'dead', 1)])
  const speak = (members: readonly SignedRecord[]) =>
    timers(
      members.flatMap((member) => bench.send(member, [], { incarnation: 2, nowMs: 1000 })),
      'return-sync',
    )
  const meet = (timer: Timer) =>
    bench.step({ type: 'timer', timer }, timer.atMs).filter(({ type }) => type === 'push-pull')
  const [first, ...more] = speak(back.slice(0, 20))
  assert.deepEqual(more, [])
  // The delay is at most 2 ms per member, and there are 61 members.
  assert.ok(first!.atMs >= 1000 && first!.atMs <= 1122, String(first!.atMs))
  assert.deepEqual(meet(first!), [{ type: 'push-pull', with: back[19]!.record.peerId, isExact: true }])
  const [second] = speak(back.slice(20))
  assert.deepEqual(meet(second!), [{ type: 'push-pull', with: back[29]!.record.peerId, isExact: true }])
  assert.deepEqual(meet(second!), [])
  assert.ok(back.every((member) => bench.view(member)?.state === 'alive'))
})

/** Returns the times of the exchanges within 10 s after `prepare` has run. */
function exchangesAfter(prepare: (bench: Bench) => void, size = 60): number[] {
  const bench = new Bench(size)
  let [round] = timers(bench.step({ type: 'start' }), 'round')
  prepare(bench)
  const exchanges: number[] = []
  while (round !== undefined && round.atMs < 10_000) {
    const { atMs } = round
    const effects = bench.step({ type: 'timer', timer: round }, atMs)
    if (effects.some(({ type }) => type === 'push-pull')) exchanges.push(atMs)
    round = timers(effects, 'round')[0]
  }
  return exchanges
}

const kill = (bench: Bench, count: number) => {
  for (const member of bench.members.slice(0, count))
    bench.send(bench.members.at(-1)!, [bench.update(member, 'dead', 1)])
}

test('speeds up exchanges after a healed partition or mass failure, then backs off', () => {
  const meetAfter = (dead: number) => (bench: Bench) => {
    kill(bench, dead)
    const [sync] = timers(bench.send(bench.members[0]!, [], { incarnation: 2 }), 'return-sync')
    bench.step({ type: 'timer', timer: sync! }, sync!.atMs)
  }
  assert.ok(exchangesAfter(meetAfter(2)).length <= 1)
  assert.ok(exchangesAfter((bench) => kill(bench, 2)).length <= 1)
  for (const prepare of [meetAfter(30), (bench: Bench) => kill(bench, 30)]) {
    const [first, second, third, ...more] = exchangesAfter(prepare)
    assert.ok(first! <= 3000, String(first))
    assert.ok(
      second! - first! >= 1000 && third! - second! > second! - first!,
      `${first}, ${second}, ${third}`,
    )
    assert.deepEqual(more, [])
  }
})

test('a small cluster speeds up exchanges after losing half its members, but not a few', () => {
  assert.ok(exchangesAfter((bench) => kill(bench, 3), 12).length <= 1)
  assert.ok(exchangesAfter((bench) => kill(bench, 6), 12).length >= 3)
})

test('probes one suspect without an accuser per round until none remain', () => {
  const bench = new Bench(60)
  let [round] = timers(bench.step({ type: 'start' }), 'round')
  const pingsOf = () => {
    const effects = bench.step({ type: 'timer', timer: round! }, round!.atMs)
    round = timers(effects, 'round')[0]
    return sent(effects, messageType.ping).map(({ to }) => to)
  }
  assert.deepEqual(pingsOf(), [], 'who is new here is not probed yet')
  const accused = bench.members.slice(0, 30)
  bench.hear(...accused.map((member) => bench.update(member, 'dead', 1)))
  const rounds = Array.from({ length: 8 }, pingsOf)
  const count = rounds.flat().length
  assert.ok(count > 8, `${count} pings in eight rounds, of which each probes one anyway`)
  const early = rounds.slice(0, 4).flat()
  assert.ok(early.every((to) => accused.some(({ record }) => record.peerId === to)))
  for (const member of accused) bench.send(member, [], { incarnation: 2, nowMs: round!.atMs })
  assert.ok(pingsOf().length <= 1)
})

test('accepts a death in an exchange once the suspicion has lasted for the minimum timeout', () => {
  const bench = new Bench(60)
  const [suspected, accused] = [bench.members[0]!, bench.members[1]!]
  const accusers = [bench.members[40]!.shortId]
  bench.send(bench.members[50]!, [bench.update(suspected, 'suspect', 1, { accusers })])
  const exchange = (nowMs: number) => {
    const updates = [suspected, accused].map((member) => bench.update(member, 'dead', 1))
    bench.step({ type: 'updates', from: bench.own.record.peerId, updates }, nowMs)
    return [suspected, accused].map((member) => bench.view(member)?.state)
  }
  assert.deepEqual(exchange(100), ['suspect', 'suspect'])
  // The minimum timeout for 61 members is 2 × log10(61) seconds.
  assert.deepEqual(exchange(3500), ['suspect', 'suspect'])
  assert.deepEqual(exchange(3700), ['dead', 'suspect'])
})

test('pings the most recently dead member every few seconds regardless of how many are dead', () => {
  const bench = new Bench(60)
  const [last, ...others] = bench.members
  assert.ok(last)
  const die = (member: SignedRecord, nowMs: number) =>
    bench.send(bench.members[59]!, [bench.update(member, 'dead', 1)], { nowMs })
  for (const member of others.slice(0, 50)) die(member, 0)
  let [round] = timers(bench.step({ type: 'start' }), 'round')
  die(last, 900)
  const askedMs: number[] = []
  while (round !== undefined && round.atMs < 60_000) {
    const { atMs } = round
    const effects = bench.step({ type: 'timer', timer: round }, atMs)
    if (sent(effects, messageType.ping).some(({ to }) => to === last.record.peerId)) askedMs.push(atMs)
    round = timers(effects, 'round')[0]
  }
  const gaps = askedMs.map((atMs, index) => atMs - (askedMs[index - 1] ?? 0))
  assert.ok(gaps.length > 5 && gaps.every((gapMs) => gapMs < 7_500), String(gaps))
})
