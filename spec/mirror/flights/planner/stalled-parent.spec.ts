import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSelector } from '../../../support/source-selector.ts'
import {
  claimant,
  client,
  first,
  parent,
  second,
  seen,
  sent,
  statusIn,
  verdict,
  wakeUntil,
  want,
  watch,
} from './claimant-support.ts'
import { digestOf, key, peer } from './support.ts'

const childAsks = { type: 'message', from: peer(8), message: { type: 'ask', ...key } } as const
/** A holder reports no offset. */
const holderStatus = {
  type: 'message',
  from: parent,
  message: { type: 'status', ...key, state: 'done', offset: 0, sizeBytes: undefined, quietMs: 0 },
} as const

test('a follower that stops reading from a holder is stuck, unless it has the complete blob', () => {
  for (const [readBytes, state] of [
    [20, 'stuck'],
    [seen.sizeBytes, 'open'],
  ] as const) {
    const own = claimant()
    own.step(want(1), 0)
    own.step(verdict(1, 'follow'), 1)
    watch(own, readBytes, 100)
    own.step(holderStatus, 600)
    assert.equal(statusIn(own.step(childAsks, 700)), 'open')
    assert.equal(statusIn(own.step(childAsks, 2700)), state)
  }
})

test('a claim bypasses an unresponsive peer as a steward, and excludes it as a parent', () => {
  const selector = testSelector()
  selector.unresponsive(first)
  const effects = claimant(false, selector).step(want(1), 0)
  assert.deepEqual(sent(effects, 'claim'), [first, second])
  for (const effect of effects)
    assert.deepEqual(effect.type === 'send' && effect.message.type === 'claim' && effect.message.lost, [
      first,
    ])
})

test('a claim also goes to the stand-in after one timeout of the steward, but not after a refusal', () => {
  for (const [durationMs, stewards] of [
    [2000, [first, second]],
    [1, [first]],
  ] as const) {
    let nowMs = 0
    const selector = testSelector({ clock: { monotonicMs: () => nowMs, wallMs: () => nowMs } })
    nowMs += durationMs
    selector.finished({ peerId: first, outcome: 'unreachable', bytes: 0, durationMs })
    assert.deepEqual(sent(claimant(false, selector).step(want(1), nowMs), 'claim'), stewards)
  }
})

test('a follower that is waiting for a slow parent does not report itself stuck', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  own.step(holderStatus, 600)
  watch(own, 0, 3500)
  assert.equal(statusIn(own.step(childAsks, 3600)), 'open')
})

test('a follower sends away a child that is its own ancestor, until a status shows that there is no cycle', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  assert.equal(statusIn(own.step({ ...childAsks, from: parent }, 10)), 'gone')
  assert.equal(statusIn(own.step(childAsks, 10)), 'open')
  const message = { ...holderStatus.message, state: 'open', ancestors: [peer(7), childAsks.from] } as const
  own.step({ ...holderStatus, message }, 500)
  assert.equal(statusIn(own.step(childAsks, 510)), 'gone')
  own.step({ ...holderStatus, message: { ...message, ancestors: [peer(7)] } }, 600)
  assert.equal(statusIn(own.step(childAsks, 610)), 'open')
})

test('a parent is judged again if a transfer returns to it from a holder', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  const progress = { ...key, repository: 'team/app', offset: 0, sizeBytes: 100, bytes: 0, waitedMs: 500 }
  own.watch({ ...progress, peerId: peer(9), isParent: false, ...client }, undefined, 500)
  assert.equal(watch(own, 0, 1000), 'alive')
  own.step({ ...holderStatus, message: { ...holderStatus.message, state: 'stuck' } }, 1100)
  assert.equal(watch(own, 0, 1500), 'lost')
})

test('a leader reports its time to download, which begins with its last lead', () => {
  const own = claimant()
  const other = { ...key, digest: digestOf('other') }
  own.step(want(1), 0)
  own.step(verdict(1, 'lead'), 1)
  own.step(want(2, other), 3000)
  const statusAt = (nowMs: number) => {
    const [effect] = own.step(childAsks, nowMs)
    assert.ok(effect?.type === 'send' && effect.message.type === 'status')
    return [effect.message.state, effect.message.activeMs, effect.message.isUnblocked]
  }
  assert.deepEqual(statusAt(4501), ['absent', 4500, true], 'a pending claim holds a download slot')
  own.step(verdict(2, 'lead'), 5000)
  assert.deepEqual(statusAt(7000), ['open', 2000, true])
  own.step(want(3, { digest: digestOf('third') }), 7000)
  own.step(verdict(3, 'follow'), 7000)
  assert.deepEqual(statusAt(7100), ['absent', 2100, undefined], 'a follower without data may block it')
})

test('a later lead does not restart the time of a download that is already running', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'lead'), 1)
  own.step({ type: 'seen', key, progress: { ...seen, offset: 10 } }, 1000)
  own.step({ type: 'seen', key, progress: { ...seen, offset: 20 } }, 2000)
  own.step(want(2, { digest: digestOf('other') }), 3000)
  own.step(verdict(2, 'lead'), 3000)
  const [effect] = own.step(childAsks, 3500)
  assert.ok(effect?.type === 'send' && effect.message.type === 'status')
  assert.equal(effect.message.activeMs, 2500)
})

test('a leader may be blocked by a download that has stopped halfway, unless its source has or gets data', () => {
  for (const [more, expected] of [
    [{}, undefined],
    [{ registryRate: 1000 }, true],
    [{ offset: 30 }, true],
  ] as const) {
    const own = claimant()
    const led = { ...key, digest: digestOf('led') }
    const isUnblockedAt = (nowMs: number) => {
      const [effect] = own.step({ ...childAsks, message: { type: 'ask', ...led } }, nowMs)
      assert.ok(effect?.type === 'send' && effect.message.type === 'status')
      return effect.message.isUnblocked
    }
    own.step(want(1), 0)
    own.step(verdict(1, 'follow'), 0)
    own.step(want(2, led), 0)
    own.step(verdict(2, 'lead'), 0)
    watch(own, 20, 500)
    assert.equal(isUnblockedAt(600), true)
    own.step(
      { ...holderStatus, message: { ...holderStatus.message, state: 'open', offset: 20, ...more } },
      5000,
    )
    assert.equal(isUnblockedAt(5100), expected)
  }
})

test("a request with a new parent frees its slot if that and this node's own download may block each other", () => {
  for (const [more, expected] of [
    [{}, 'lost'],
    [{ isUnblocked: true }, 'alive'],
  ] as const) {
    const own = claimant()
    const download = { attempt: 1, isInherited: false }
    own.step(want(1, { download }), 0)
    own.step(verdict(1, 'follow'), 0)
    own.step(want(2, { digest: digestOf('led') }), 0)
    own.step(verdict(2, 'lead'), 0)
    own.step(want(3, { download, lost: [parent] }), 1000)
    own.step(verdict(3, 'follow'), 1000)
    own.step({ ...holderStatus, message: { ...holderStatus.message, state: 'absent', ...more } }, 2000)
    assert.deepEqual([watch(own, 0, 2500), watch(own, 0, 3000)], ['alive', expected])
  }
})

test('a transfer that returns to an earlier parent notices if that is unresponsive', () => {
  const own = claimant()
  own.step(want(1), 0)
  own.step(verdict(1, 'follow'), 1)
  const transfer = { ...key, ...client, repository: 'team/app', peerId: peer(9), isParent: true }
  const losses = [500, 4000].map((nowMs) => {
    wakeUntil(own, nowMs)
    return own.watch({ ...transfer, offset: 0, sizeBytes: 100, bytes: 0, waitedMs: 500 }, undefined, nowMs)
      ?.lost
  })
  assert.deepEqual(losses, [undefined, 'unresponsive'])
})
