import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Timer } from '../../../../lib/cluster/membership/machine/events.ts'
import { encodeMessage, messageType } from '../../../../lib/cluster/membership/machine/messages.ts'
import { fc } from '../../../support/fast-check.ts'
import { Bench, makeIdentity, makeSigned, sent, timers } from './fixtures.ts'

/** Starts the machine and lets rounds pass until it probes for the first time. */
function firstProbe(bench: Bench) {
  let effects = bench.step({ type: 'start' })
  for (;;) {
    const round: Timer = timers(effects, 'round')[0]!
    effects = bench.step({ type: 'timer', timer: round }, round.atMs)
    if (bench.machine.gauges().probes > 0) return { effects, nowMs: round.atMs, round }
  }
}

test('does not probe a new member for five seconds unless a failure is reported', () => {
  const bench = new Bench(3)
  assert.ok(firstProbe(bench).nowMs >= 5000)
  const other = new Bench(3)
  const effects = other.step({ type: 'hint', peerId: other.members[0]!.record.peerId, hint: 'closed' })
  assert.equal(sent(effects, messageType.ping).length, 1)
  assert.equal(effects.filter(({ type }) => type === 'tcp-probe').length, 1)
})

test('an unanswered ping leads to three indirect pings, a TCP probe and then a suspicion', () => {
  const bench = new Bench(6)
  const { effects, nowMs } = firstProbe(bench)
  const [ping] = sent(effects, messageType.ping)
  assert.ok(ping !== undefined)
  const [pingTimer] = timers(effects, 'ping')
  const [endTimer] = timers(effects, 'probe')
  assert.equal(pingTimer!.atMs - nowMs, 500)
  const second = bench.step({ type: 'timer', timer: pingTimer! }, pingTimer!.atMs)
  assert.equal(new Set(sent(second, messageType.pingReq).map(({ to }) => to)).size, 3)
  assert.equal(second.filter(({ type }) => type === 'tcp-probe').length, 1)
  bench.step({ type: 'timer', timer: endTimer! }, endTimer!.atMs)
  assert.equal(bench.machine.get(ping.to)?.state, 'suspect')
})

test('a refused TCP probe marks a member suspect, and an accepted but unanswered one stalled', () => {
  for (const [result, state] of [
    ['refused', 'suspect'],
    ['accepted', 'stalled'],
    ['silent', 'suspect'],
  ] as const) {
    const bench = new Bench(4)
    const { effects } = firstProbe(bench)
    const [ping] = sent(effects, messageType.ping)
    const [pingTimer] = timers(effects, 'ping')
    bench.step({ type: 'timer', timer: pingTimer! }, pingTimer!.atMs)
    const after = bench.step({ type: 'tcp-result', token: pingTimer!.token, result }, pingTimer!.atMs)
    const end = timers(result === 'silent' ? effects : after, 'probe')[0]!
    const last = bench.step({ type: 'timer', timer: end }, end.atMs)
    assert.equal(bench.machine.get(ping!.to)?.state, state)
    const told = sent(last, messageType.gossip).flatMap(({ message }) => message.updates)
    assert.equal(
      told.some((update) => update.refused === 1),
      result === 'refused',
    )
  }
})

test('an ack ends the probe and measures the round trip, unless it is from an unrelated node', () => {
  const bench = new Bench(4)
  const { effects, nowMs } = firstProbe(bench)
  const [ping] = sent(effects, messageType.ping)
  const { sequence } = ping!.message
  const target = bench.members.find(({ record }) => record.peerId === ping!.to)!
  const stranger = bench.members.find(({ record }) => record.peerId !== ping!.to)!
  bench.send(stranger, [], { type: messageType.ack, sequence, nowMs: nowMs + 5 })
  assert.equal(bench.machine.gauges().probes, 1)
  bench.send(target, [], { type: messageType.ack, sequence, nowMs: nowMs + 10 })
  assert.equal(bench.machine.gauges().probes, 0)
  assert.equal(bench.view(target)?.rttMs, 10)
})

test('a stale timer does nothing', () => {
  const bench = new Bench(3)
  const { round } = firstProbe(bench)
  const effects = bench.step({ type: 'timer', timer: round }, round.atMs)
  assert.deepEqual(effects, [{ type: 'observed', what: 'stale-timer' }])
})

test('responds to a ping at its source address and ignores a ping for another node', () => {
  const bench = new Bench(2)
  const [member] = bench.members
  const [ack] = sent(bench.send(member!, [], { type: messageType.ping, sequence: 9 }), messageType.ack)
  assert.deepEqual(ack?.endpoint, { host: '10.9.9.9', port: 1 })
  assert.equal(ack?.message.sequence, 9)
  const body = encodeMessage({
    type: messageType.ping,
    sequence: 1,
    incarnation: 1,
    hash: member!.hash,
    updates: [],
    target: '00'.repeat(8),
  })
  const effects = bench.step({ type: 'message', from: member!.record.peerId, body, replyTo: undefined })
  assert.equal(sent(effects, messageType.ack).length, 0)
  assert.equal(bench.observed('misdelivered'), 1)
})

test('a ping-req pings the target and returns an ack or a nack', () => {
  const bench = new Bench(3)
  const [asker, target] = bench.members
  const body = encodeMessage({
    type: messageType.pingReq,
    sequence: 5,
    incarnation: 1,
    hash: asker!.hash,
    updates: [],
    target: target!.shortId,
  })
  const ask = () => bench.step({ type: 'message', from: asker!.record.peerId, body, replyTo: undefined })
  const [ping] = sent(ask(), messageType.ping)
  assert.equal(ping?.to, target!.record.peerId)
  const answer = bench.send(target!, [], { type: messageType.ack, sequence: ping!.message.sequence })
  assert.equal(sent(answer, messageType.ack)[0]?.message.sequence, 5)
  const [relay] = timers(ask(), 'relay')
  const nack = bench.step({ type: 'timer', timer: relay! }, relay!.atMs)
  assert.equal(sent(nack, messageType.nack)[0]?.to, asker!.record.peerId)
})

test('refutes being reported as suspect, dead or left with a higher incarnation', () => {
  for (const state of ['suspect', 'stalled', 'dead', 'left'] as const) {
    const bench = new Bench(2)
    bench.send(bench.members[0]!, [bench.update(bench.own, state, 7)])
    assert.equal(bench.view(bench.own)?.incarnation, 8)
    assert.equal(bench.view(bench.own)?.state, 'alive')
    bench.send(bench.members[0]!, [bench.update(bench.own, state, 3)])
    assert.equal(bench.view(bench.own)?.incarnation, 8)
  }
})

test('signs a newer record on seeing one from a previous run', () => {
  const identity = makeIdentity()
  const bench = new Bench(1)
  const older = makeSigned(
    { peerId: bench.own.record.peerId, sequence: 40 },
    { ...identity, peerId: bench.own.record.peerId },
  )
  const effects = bench.step({ type: 'record', signed: older })
  assert.deepEqual(effects, [{ type: 'own-record-outdated', sequence: 40 }])
})

test('rejects excessive incarnation jumps for known and unknown nodes', () => {
  const bench = new Bench(2)
  const [member] = bench.members
  bench.send(bench.members[1]!, [
    bench.update(member!, 'dead', 2 ** 31),
    bench.update(bench.own, 'dead', 2 ** 31),
  ])
  assert.equal(bench.view(member!)?.state, 'alive')
  assert.equal(bench.view(bench.own)?.incarnation, 1)
  bench.hear(bench.update(makeSigned(), 'alive', 2 ** 30))
  assert.equal(bench.machine.gauges().awaited, 0)
  assert.equal(bench.observed('incarnation-refused'), 3)
})

test('fetches the record of an unknown node once, and only if it is live', () => {
  const bench = new Bench(2)
  const stranger = makeSigned()
  const reporter = bench.members[0]!
  const first = bench.send(reporter, [bench.update(stranger, 'alive', 1)])
  const expected = {
    type: 'fetch',
    reporter: reporter.record.peerId,
    shortId: stranger.shortId,
    hash: stranger.hash,
  }
  assert.deepEqual(
    first.filter(({ type }) => type === 'fetch'),
    [expected],
  )
  const again = bench.send(reporter, [
    bench.update(stranger, 'alive', 1),
    bench.update(makeSigned(), 'dead', 1),
  ])
  assert.equal(again.filter(({ type }) => type === 'fetch').length, 0)
  bench.step({ type: 'record', signed: stranger })
  assert.equal(bench.view(stranger)?.state, 'alive')
})

test('ignores an unsolicited record', () => {
  const bench = new Bench(1)
  const stranger = makeSigned()
  bench.step({ type: 'record', signed: stranger })
  assert.equal(bench.view(stranger), undefined)
})

test('limits its state under a flood of updates', () => {
  const bench = new Bench(20)
  const reporter = bench.members[0]!
  for (let round = 0; round < 600; round++) {
    const strangers = Array.from({ length: 8 }, (_, index) => ({
      ...bench.update(reporter, 'alive', 1),
      shortId: (round * 8 + index).toString(16).padStart(16, '0'),
    }))
    const accused = bench.update(bench.members[1 + (round % 19)]!, 'suspect', 1, {
      accusers: [(round % 7).toString(16).padStart(16, 'a')],
    })
    bench.send(reporter, [...strangers, accused])
  }
  const gauges = bench.machine.gauges()
  assert.ok(gauges.awaited <= 4096 && gauges.queued <= 21 && gauges.probes <= 32, JSON.stringify(gauges))
  assert.ok(bench.observed('wants-full') > 0)
})

test('ignores accusers that are not live members', () => {
  const bench = new Bench(10)
  const [reporter, accused] = bench.members
  const accuse = (index: number) =>
    bench.send(reporter!, [
      bench.update(accused!, 'suspect', 1, { accusers: [index.toString(16).padStart(16, '0')], refused: 1 }),
    ])
  for (let index = 0; index < 20; index++) accuse(index)
  assert.equal(bench.observed('confirmed'), 0)
})

test('treats a death in an exchange as a suspicion, but accepts a leave', () => {
  const bench = new Bench(3)
  const [one, other] = bench.members
  bench.hear(bench.update(one!, 'dead', 1), bench.update(other!, 'left', 1))
  assert.equal(bench.view(one!)?.state, 'suspect')
  assert.equal(bench.view(other!)?.state, 'left')
})

test('responds to a message from a dead member with its recorded state', () => {
  const bench = new Bench(3)
  const [member] = bench.members
  bench.send(bench.members[1]!, [bench.update(member!, 'dead', 1)])
  const [ack] = sent(bench.send(member!, [], { type: messageType.ping, sequence: 1 }), messageType.ack)
  assert.equal(ack?.message.updates[0]?.shortId, member!.shortId)
  const back = bench.send(member!, [], { incarnation: 2 })
  assert.equal(bench.view(member!)?.state, 'alive')
  const [timer] = timers(back, 'return-sync')
  const met = bench.step({ type: 'timer', timer: timer! }, timer!.atMs)
  assert.ok(met.some((effect) => effect.type === 'push-pull' && effect.with === member!.record.peerId))
})

test('restarts probes and suspicions after a suspension', () => {
  const bench = new Bench(5)
  const { effects, nowMs } = firstProbe(bench)
  const [end] = timers(effects, 'probe')
  bench.send(bench.members[0]!, [bench.update(bench.members[1]!, 'suspect', 1)], { nowMs })
  const suspicion = timers(bench.effects, 'suspicion').at(-1)!
  bench.step({ type: 'timer', timer: end! }, end!.atMs + 60_000)
  bench.step({ type: 'timer', timer: suspicion }, suspicion.atMs + 60_000)
  assert.equal(bench.view(bench.members[1]!)?.state, 'suspect')
  assert.ok(bench.members.every((member) => bench.view(member)?.state !== 'dead'))
  assert.equal(bench.machine.gauges().probes, 0)
})

test('announces a leave immediately, repeats it and never refutes it', () => {
  const bench = new Bench(4)
  const effects = bench.step({ type: 'leave' })
  const told = sent(effects, messageType.gossip)
  assert.equal(told.length, 4)
  assert.ok(
    told.every(({ message }) =>
      message.updates.some((update) => update.shortId === bench.own.shortId && update.state === 'left'),
    ),
  )
  bench.send(bench.members[0]!, [bench.update(bench.own, 'dead', 1)])
  assert.equal(bench.view(bench.own)?.state, 'left')
  const [timer] = timers(effects, 'leave')
  assert.ok(bench.step({ type: 'timer', timer: timer! }, timer!.atMs).some(({ type }) => type === 'left'))
})

test('a newer record replaces an older one, but not vice versa', () => {
  const identity = makeIdentity()
  const [older, newer] = [1, 2].map((sequence) => makeSigned({ sequence, zone: `z${sequence}` }, identity))
  const bench = new Bench(1)
  bench.admit(older!)
  for (const [incarnation, signed] of [
    [2, newer!],
    [3, older!],
  ] as const) {
    bench.hear(bench.update(signed, 'alive', incarnation))
    bench.step({ type: 'record', signed })
    assert.equal(bench.view(newer!)?.signed.record.zone, 'z2')
    assert.equal(bench.view(newer!)?.incarnation, incarnation)
  }
})

test('removes all state of a dead member after a day', () => {
  const bench = new Bench(2)
  bench.send(bench.members[1]!, [bench.update(bench.members[0]!, 'dead', 1)])
  let [timer] = timers(bench.step({ type: 'start' }, 0), 'round')
  for (let hour = 1; hour <= 25; hour++) {
    const nowMs = hour * 3_600_000
    timer = timers(bench.step({ type: 'timer', timer: { ...timer!, atMs: nowMs } }, nowMs), 'round')[0]
  }
  assert.equal(bench.view(bench.members[0]!), undefined)
  assert.equal(bench.machine.gauges().members, 2)
})

test('never throws on random, truncated or altered messages', async () => {
  const bench = new Bench(3)
  const from = bench.members[0]!
  const updates = [bench.update(from, 'suspect', 1, { accusers: [from.shortId], refused: 1 })]
  const valid = encodeMessage({
    type: 1,
    sequence: 3,
    incarnation: 1,
    hash: from.hash,
    updates,
    target: bench.own.shortId,
  })
  const feed = (body: Uint8Array) =>
    bench.step({ type: 'message', from: from.record.peerId, body, replyTo: undefined })
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 1300 }), (body) => void feed(body)),
    { numRuns: 500 },
  )
  await fc.assert(
    fc.property(fc.nat(valid.length - 1), fc.nat(255), (at, value) => {
      feed(valid.subarray(0, at))
      const changed = Uint8Array.from(valid)
      changed[at] = value
      feed(changed)
    }),
    { numRuns: 500 },
  )
  assert.ok(bench.observed('malformed') > 100)
})

test('counts a reserved message type and still applies its updates', () => {
  const bench = new Bench(2)
  bench.send(bench.members[0]!, [bench.update(bench.members[1]!, 'dead', 1)], { type: 12 })
  assert.equal(bench.observed('unknown-type'), 1)
  assert.equal(bench.view(bench.members[1]!)?.state, 'dead')
})
