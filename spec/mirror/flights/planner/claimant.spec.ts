import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClaimantEffect } from '../../../../lib/mirror/flights/planner/claimant-events.ts'
import { fakeMember, fakeMembership } from '../../../support/fake-cluster.ts'
import { testSelector } from '../../../support/source-selector.ts'
import {
  claimant,
  first,
  parent,
  second,
  seen,
  sent,
  settings,
  statusIn,
  verdict,
  verdicts,
  wakeUntil,
  want,
  watch,
} from './claimant-support.ts'
import { digestOf, key, peer } from './support.ts'

/** How long a claimant waits for an unresponsive steward. */
const waitMs = settings.claimAttempts * settings.claimIntervalMs

test('requests for one blob share a claim, and a leader resolves later requests immediately', () => {
  const own = claimant()
  own.step(want(1), 0)
  assert.deepEqual(own.step(want(2), 1), [])
  assert.deepEqual(verdicts(own.step(verdict(1, 'lead'), 2)), [
    [1, 'lead'],
    [2, 'lead'],
  ])
  assert.deepEqual(verdicts(own.step(want(3), 3)), [[3, 'lead']])
})

test('ignores a verdict from a peer that it did not query', () => {
  const own = claimant()
  own.step(want(1), 0)
  assert.deepEqual(own.step(verdict(1, 'lead', peer(9)), 1), [])
  assert.deepEqual(verdicts(own.step(verdict(1, 'lead', first), 2)), [[1, 'lead']])
})

test('retries a claim, then tries both stewards, and leads its download if neither responds', () => {
  for (const [more, outcome] of [
    [{}, 'lead'],
    [{ seen: undefined }, 'upstream'],
  ] as const) {
    const own = claimant()
    const asked = sent(own.step(want(7, more), 0), 'claim')
    asked.push(...sent(wakeUntil(own, 2 * settings.claimIntervalMs), 'claim'))
    assert.deepEqual(asked, [first, first, first, second])
    assert.deepEqual(verdicts(wakeUntil(own, settings.claimForMs)), [[7, outcome]])
    assert.equal(own.serves(key), outcome === 'lead')
  }
})

test('accepts a parent from either steward, but leadership from the second only after a timeout', () => {
  for (const [steward, other] of [
    [first, second],
    [second, first],
  ] as const) {
    const own = claimant()
    own.step(want(1), 0)
    assert.deepEqual(verdicts(own.step(verdict(1, 'follow', steward), 600)), [[1, parent]])
    assert.deepEqual(own.step(verdict(1, 'lead', other), 600), [])
  }
  const own = claimant()
  own.step(want(1), 0)
  assert.deepEqual(own.step(verdict(1, 'lead', second), 600), [])
  wakeUntil(own, waitMs)
  assert.deepEqual(verdicts(own.step(verdict(1, 'lead', second), waitMs)), [[1, 'lead']])
})

test('a claim does not time out while the node is starved of CPU', () => {
  const own = claimant()
  own.step(want(1), 0)
  const lateMs = 2 * settings.claimForMs
  assert.deepEqual(sent(own.step({ type: 'wake' }, lateMs), 'claim'), [first])
  assert.deepEqual(verdicts(own.step(verdict(1, 'follow'), lateMs)), [[1, parent]])
})

test('a claim waits longer while all peers respond slowly, and then accepts the second steward', () => {
  const sources = testSelector({
    membership: fakeMembership([
      { ...fakeMember('first'), record: { ...fakeMember('first').record, peerId: first } },
    ]),
  })
  for (const peerId of [second, parent]) sources.responded(peerId, 1500)
  const own = claimant(false, sources)
  own.step(want(1), 0)
  assert.deepEqual(verdicts(wakeUntil(own, settings.claimForMs + 1000)), [])
  assert.deepEqual(verdicts(own.step(verdict(1, 'lead', second), settings.claimForMs + 1000)), [[1, 'lead']])
})

test('after a steward times out, claims also go to the second one until the first responds', () => {
  const own = claimant()
  const another = (name: string) => ({ registry: key.registry, digest: digestOf(name) })
  own.step(want(1), 0)
  wakeUntil(own, waitMs)
  assert.deepEqual(sent(own.step(want(2, another('b')), waitMs), 'claim'), [first, second])
  own.step(verdict(1, 'follow'), waitMs)
  assert.deepEqual(sent(own.step(want(3, another('c')), waitMs), 'claim'), [first])
})

test('a leader notifies the stand-in immediately and both stewards periodically, and a follower only the first', () => {
  for (const role of ['lead', 'follow'] as const) {
    const own = claimant()
    own.step(want(1), 0)
    assert.deepEqual(sent(own.step(verdict(1, role), 1), 'progress'), role === 'lead' ? [second] : [])
    const later = own.step({ type: 'wake' }, 1 + settings.reportIntervalMs)
    assert.deepEqual(sent(later, 'progress'), role === 'lead' ? [first, second] : [first])
  }
})

test('a leader reports again immediately when the members change', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'lead'), 1)
  own.step({ type: 'members' }, 10)
  assert.equal(own.wakeAtMs, 10)
  assert.deepEqual(sent(own.step({ type: 'wake' }, 10), 'progress'), [first, second])
})

test('a node reports an open download to its children while its own verdict is pending', () => {
  const own = claimant()
  own.step(want(1), 0)
  assert.equal(own.serves(key), true)
  const ask = { type: 'message', from: peer(8), message: { type: 'ask', ...key } } as const
  assert.equal(statusIn(own.step(ask, 10)), 'open')
  own.step(verdict(1, 'none'), 15)
  assert.equal(own.serves(key), false)
  assert.equal(statusIn(own.step(ask, 20)), 'gone')
})

test('a follower polls its parent, and claims again when the parent is lost', () => {
  const own = claimant()
  own.step(want(1), 0)
  assert.deepEqual(verdicts(own.step(verdict(1, 'follow'), 1)), [[1, parent]])
  assert.deepEqual(sent(own.step({ type: 'wake' }, 501), 'ask'), [parent])
  const word = { type: 'status', ...key, state: 'open', offset: 9, sizeBytes: 100, quietMs: 1000 } as const
  own.step({ type: 'message', from: parent, message: word }, 510)
  assert.equal(watch(own, 0, 2400), 'alive')
  assert.equal(watch(own, 0, 2600), 'alive', 'it has not been asked: this node had no processor')
  for (const nowMs of [2600, 3100, 3600]) own.step({ type: 'wake' }, nowMs)
  assert.equal(watch(own, 0, 3700), 'lost', 'it does not answer')
  const effects = own.step(want(2, { lost: [parent] }), 3700)
  const [claim] = effects.flatMap((effect) => (effect.type === 'send' ? [effect.message] : []))
  assert.deepEqual(claim?.type === 'claim' && claim.lost, [parent])
})

test("a follower requests its parent's status once a second, and never from a holder that sends data", () => {
  const asksWith = (bytesPerCheck: number, state: 'open' | 'done') => {
    const own = claimant()
    own.step(want(1, { seen: { ...seen, sizeBytes: 2 ** 30 } }), 0)
    own.step(verdict(1, 'follow'), 0)
    const message = { type: 'status', ...key, state, offset: 0, sizeBytes: undefined, quietMs: 0 } as const
    let asks = 0
    for (let check = 1; check <= 20; check++) {
      const nowMs = check * settings.checkIntervalMs
      own.step({ type: 'message', from: parent, message }, nowMs)
      watch(own, check * bytesPerCheck, nowMs)
      asks += sent(own.step({ type: 'wake' }, nowMs), 'ask').length
    }
    return asks
  }
  assert.equal(asksWith(0, 'open'), 10)
  const flowing = asksWith(1000, 'open')
  assert.ok(flowing > 0 && flowing <= 10, `${flowing} requests`)
  assert.equal(asksWith(1000, 'done'), 0)
})

test('data from a parent proves liveness, just like a status message', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  wakeUntil(own, 2500)
  assert.equal(watch(own, 1000, 2500), 'alive', 'bytes came')
  wakeUntil(own, 4700)
  assert.equal(watch(own, 1000, 4700), 'lost')
})

test('one slow steward does not extend the timeout for a parent', () => {
  const own = claimant()
  own.step(want(1), 0)
  const [tookMs, patienceMs] = [1500, 2000]
  wakeUntil(own, tookMs)
  own.step(verdict(1, 'follow'), tookMs)
  wakeUntil(own, tookMs + patienceMs)
  assert.equal(watch(own, 0, tookMs + patienceMs - 1), 'alive')
  assert.equal(watch(own, 0, tookMs + patienceMs), 'lost')
})

test('a parent that reports an abandoned or stalled download is lost immediately', () => {
  for (const more of [
    { state: 'gone' },
    { state: 'stuck' },
    { state: 'open', quietMs: settings.ceilingMs },
  ] as const) {
    const own = claimant()
    own.step(want(1), 0)
    own.step(verdict(1, 'follow'), 1)
    assert.equal(watch(own, 0, 10), 'alive')
    const word = { type: 'status', ...key, offset: 9, sizeBytes: 100, quietMs: 0, ...more } as const
    own.step({ type: 'message', from: parent, message: word }, 20)
    assert.equal(watch(own, 0, 30), 'lost')
  }
})

test('a follower reports itself stuck only after failing to read data that its parent has', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  const ask = { type: 'message', from: peer(8), message: { type: 'ask', ...key } } as const
  const parentHas = (offset: number, nowMs: number): void => {
    const word = { type: 'status', ...key, state: 'open', offset, sizeBytes: 100, quietMs: 0 } as const
    own.step({ type: 'message', from: parent, message: word }, nowMs)
  }
  assert.equal(statusIn(own.step(ask, 3000)), 'open', 'its parent has no more')
  parentHas(50, 3100)
  assert.equal(statusIn(own.step(ask, 3200)), 'open', 'that was only now to be had')
  assert.equal(statusIn(own.step(ask, 5100)), 'stuck')
  watch(own, 20, 5200)
  assert.equal(statusIn(own.step(ask, 5300)), 'open', 'it takes some, though its store does not show it yet')
  parentHas(60, 6000)
  assert.equal(statusIn(own.step(ask, 7200)), 'stuck')
  own.step({ type: 'seen', key, progress: { ...seen, offset: 30 } }, 7300)
  assert.equal(statusIn(own.step(ask, 9200)), 'open')
  watch(own, 60, 9250)
  assert.equal(statusIn(own.step(ask, 12_000)), 'open', 'it has all that its parent has')
})

test('ends a role and notifies the stewards when the download stalls, never starts or completes', () => {
  for (const [progress, endsAtMs, why] of [
    [{ ...seen, offset: 40 }, 100 + settings.ceilingMs, 'stalled'],
    [{ ...seen, state: 'absent' }, 5100, 'absent'],
    [{ ...seen, state: 'done', offset: 100 }, 60_100, 'complete'],
  ] as const) {
    const own = claimant()
    own.step(want(1), 0)
    own.step(verdict(1, 'lead'), 1)
    own.step({ type: 'seen', key, progress }, 100)
    assert.ok(!own.step({ type: 'wake' }, endsAtMs - 200).some(({ type }) => type === 'ended'))
    const effects = own.step({ type: 'wake' }, endsAtMs)
    assert.deepEqual(
      effects.find(({ type }) => type === 'ended'),
      { type: 'ended', key, role: 'lead', why },
    )
    assert.deepEqual(sent(effects, 'progress'), [first, second])
    assert.equal(own.wakeAtMs, undefined)
  }
})

test('a vanished download is cancelled even after its last byte; only a digest mismatch is corrupt', () => {
  for (const [progress, why] of [
    [undefined, 'cancelled'],
    [{ ...seen, state: 'wrong', offset: 100 }, 'wrong'],
  ] as const) {
    const own = claimant()
    own.step(want(1), 0)
    own.step(verdict(1, 'lead'), 1)
    own.step({ type: 'seen', key, progress: { ...seen, offset: 100 } }, 100)
    const effects = own.step({ type: 'seen', key, progress }, 200)
    assert.deepEqual(
      effects.find(({ type }) => type === 'ended'),
      { type: 'ended', key, role: 'lead', why },
    )
    const leads = own.step(want(2, { digest: digestOf('another'), registry: key.registry }), 300)
    assert.equal(slotsOf(leads), why === 'wrong' ? 0 : 4)
  }
})

test('a follower whose containerd has stopped reports its download as gone to a child', () => {
  const own = claimant()
  own.step(want(1, { seen: undefined }), 0)
  own.step(verdict(1, 'follow'), 1)
  const ask = { type: 'message', from: second, message: { type: 'ask', ...key } } as const
  assert.equal(statusIn(own.step(ask, 2)), 'gone')
})

test('reports an unknown download as gone', () => {
  const [effect] = claimant().step({ type: 'message', from: peer(8), message: { type: 'ask', ...key } }, 0)
  assert.equal(effect?.type === 'send' && effect.message.type === 'status' && effect.message.state, 'gone')
})

test('a node with the complete blob reports it as done to a child that is still reading', () => {
  const parent = claimant(true)
  parent.step(want(1), 0)
  parent.step(verdict(1, 'lead'), 1)
  const child = { type: 'message', from: peer(8), message: { type: 'ask', ...key } } as const
  assert.equal(statusIn(parent.step(child, 50)), 'absent')
  parent.step({ type: 'seen', key, progress: { ...seen, offset: 50 } }, 60)
  assert.equal(statusIn(parent.step(child, 100)), 'open')
  parent.step({ type: 'held', key }, 200)
  assert.equal(statusIn(parent.step(child, 300)), 'done')
})

test('a leader that detects or is notified of corrupt data temporarily offers no slots for any blob', () => {
  const told = { type: 'status', ...key, state: 'wrong', offset: 5, sizeBytes: 100, quietMs: 0 } as const
  for (const event of [
    { type: 'wrong', key } as const,
    { type: 'message', from: first, message: told } as const,
  ]) {
    const own = claimant()
    own.step(want(1), 0)
    own.step(verdict(1, 'lead'), 1)
    own.step({ type: 'message', from: peer(9), message: told }, 2)
    assert.equal(own.serves(key), true, 'only a steward of it is believed')
    own.step(event, 3)
    assert.equal(own.serves(key), false)
    const other = { registry: key.registry, digest: digestOf('another') }
    assert.equal(slotsOf(own.step(want(2, other), 10)), 0)
    const later = settings.barMs + 10
    assert.equal(slotsOf(own.step(want(3, { ...other, digest: digestOf('a third') }), later)), 4)
  }
})

test('a download that received corrupt data continues upstream, unshared, until it restarts', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  own.step({ type: 'seen', key, progress: { ...seen, offset: 90 } }, 2)
  own.step({ type: 'wrong', key }, 3)
  const resumed = { seen: { ...seen, offset: 95 } }
  assert.deepEqual(verdicts(own.step(want(2, resumed), 4)), [[2, 'upstream']])
  assert.deepEqual(verdicts(own.step(want(3, resumed), 60_000)), [[3, 'upstream']])
  assert.equal(slotsOf(own.step(want(4), 61_000)), 4, 'a new one may be followed: this node did not lead')
})

function slotsOf(effects: readonly ClaimantEffect[]): number | undefined {
  for (const effect of effects)
    if (effect.type === 'send' && effect.message.type === 'claim') return effect.message.slots
  return undefined
}
