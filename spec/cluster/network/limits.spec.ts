import assert from 'node:assert/strict'
import { test } from 'node:test'
import { plainHost } from '../../../lib/base/core/host-rates.ts'
import { ThrottledLog } from '../../../lib/base/system/throttled-log.ts'
import { BusScoring } from '../../../lib/cluster/network/bus-scoring.ts'
import { InboundLimiter, type InboundLimits } from '../../../lib/cluster/network/inbound-limiter.ts'
import { toEndpoint, toMultiaddr } from '../../../lib/cluster/network/multiaddrs.ts'
import { ReceiveGate } from '../../../lib/cluster/network/receive-gate.ts'
import { Refusals } from '../../../lib/cluster/network/refusals.ts'
import { InFlight } from '../../../lib/cluster/network/rpc-limits.ts'
import { Recorder } from './test-host.ts'

class ManualClock {
  nowMs = 0
  monotonicMs(): number {
    return this.nowMs
  }
  wallMs(): number {
    return this.nowMs
  }
}

function makeLimiter(limits: Partial<InboundLimits>, open = 0) {
  const clock = new ManualClock()
  const recorder = new Recorder()
  const limiter = new InboundLimiter({
    limits: {
      maxConnections: 10,
      maxPending: 10,
      maxPerHostPerSecond: 10,
      maxUnauthenticatedPerSecond: 100,
      ...limits,
    },
    clock,
    refusals: new Refusals({ logger: recorder, metrics: recorder, clock }),
    open: () => open,
  })
  const refused = (reason: string) =>
    recorder.counted('starling_p2p_refused_total', { gate: 'limit', reason })
  return { limiter, clock, refused }
}

test('the connection rate limit applies per host and resets every second', () => {
  const { limiter, clock, refused } = makeLimiter({ maxPerHostPerSecond: 3 })
  const tooFast = Array.from({ length: 5 }, () => limiter.isRateLimited('10.0.0.1'))
  assert.deepEqual(tooFast, [false, false, false, true, true])
  assert.equal(refused('rate'), 2)
  assert.equal(limiter.isRateLimited('10.0.0.2'), false)
  clock.nowMs += 1_000
  assert.equal(limiter.isRateLimited('10.0.0.1'), false)
})

test('unknown hosts share a rate limit from which known members are exempt', () => {
  const { limiter, clock, refused } = makeLimiter({ maxUnauthenticatedPerSecond: 3 })
  limiter.met('10.0.0.99')
  const tooFast = Array.from({ length: 5 }, (_, index) => limiter.isRateLimited(`10.0.0.${index}`))
  assert.deepEqual(tooFast, [false, false, false, true, true])
  assert.equal(refused('strangers'), 2)
  assert.equal(limiter.isRateLimited('10.0.0.99'), false)
  clock.nowMs += 1_000
  assert.equal(limiter.isRateLimited('10.0.0.4'), false)
  clock.nowMs += 86_400_000
  for (let count = 0; count < 3; count++) limiter.isRateLimited('10.0.0.1')
  assert.equal(limiter.isRateLimited('10.0.0.99'), true, 'it was met too long ago')
})

test('pending handshakes are limited, and a finished one frees its slot', () => {
  const { limiter, refused } = makeLimiter({ maxPending: 2 })
  assert.equal(limiter.denies('10.0.0.1:4001'), false)
  assert.equal(limiter.denies('10.0.0.1:4002'), false)
  assert.equal(limiter.denies('10.0.0.3:4001'), true)
  assert.equal(refused('pending'), 1)
  limiter.settled('10.0.0.1:4001')
  assert.equal(limiter.denies('10.0.0.4:4001'), false)
  limiter.settled('10.0.0.1:4002')
  assert.equal(limiter.pending, 1)
})

test('connections beyond the total limit are rejected', () => {
  const { limiter, refused } = makeLimiter({ maxConnections: 5 }, 5)
  assert.equal(limiter.denies('10.0.0.1:4001'), true)
  assert.equal(refused('connections'), 1)
})

test('warnings are logged once per minute with the suppressed count', () => {
  const clock = new ManualClock()
  const recorder = new Recorder()
  const log = new ThrottledLog(recorder, clock)
  for (let count = 0; count < 5; count++) log.warn('psk', 'refused', () => ({ count }))
  log.warn('tls', 'refused', () => ({ count: 9 }))
  assert.deepEqual(
    recorder.lines.map(({ fields }) => fields),
    [{ count: 0 }, { count: 9 }],
  )
  clock.nowMs += 60_000
  log.warn('psk', 'refused', () => ({ count: 5 }))
  assert.deepEqual(recorder.lines.at(-1)?.fields, { count: 5, suppressed: 4 })
})

test('datagrams from unknown sources are processed only while the bucket has tokens', () => {
  const gate = new ReceiveGate({ refusalsPerSecond: 10, maxSources: 4, knownForMs: 1_000 })
  gate.good('friend', 0)
  for (let count = 0; count < 10; count++) {
    assert.ok(gate.admits('stranger', 0))
    gate.bad()
  }
  assert.equal(gate.admits('stranger', 0), false)
  assert.equal(gate.admits('friend', 0), true)
  assert.equal(gate.admits('stranger', 100), true)
  for (let count = 0; count < 50; count++) gate.bad()
  assert.equal(gate.admits('friend', 1_050), true, 'tokens grow back with time')
})

test('a source becomes unknown again after a period without valid datagrams', () => {
  const gate = new ReceiveGate({ refusalsPerSecond: 1, maxSources: 4, knownForMs: 100 })
  gate.good('friend', 0)
  gate.bad()
  assert.equal(gate.admits('friend', 99), true)
  assert.equal(gate.admits('friend', 101), false)
})

test('concurrency is limited in total and per key, and releasing a slot is idempotent', () => {
  const flight = new InFlight<string>(3, 2)
  const first = flight.enter('a')
  assert.ok(first)
  assert.ok(flight.enter('a'))
  assert.equal(flight.enter('a'), undefined)
  assert.ok(flight.enter('b'))
  assert.equal(flight.enter('c'), undefined)
  first()
  first()
  assert.equal(flight.total, 2)
  assert.ok(flight.enter('c'))
})

test('a peer whose messages were rejected recovers with time', () => {
  const clock = new ManualClock()
  const scoring = new BusScoring(clock)
  assert.equal(scoring.score('peer'), 0)
  for (let count = 0; count < 8; count++) scoring.strike('peer')
  assert.equal(scoring.score('peer'), -8)
  clock.nowMs += 30_000
  assert.equal(scoring.score('peer'), -4)
  clock.nowMs += 300_000
  assert.equal(scoring.score('peer'), 0)
})

test('endpoints round-trip through multiaddrs', () => {
  for (const endpoint of [
    { host: '10.0.0.1', port: 5001 },
    { host: 'fd00::1', port: 1 },
    { host: 'fe80::1%eth0', port: 65_535 },
  ]) {
    assert.deepEqual(toEndpoint(toMultiaddr(endpoint)), endpoint)
  }
  assert.throws(() => toMultiaddr({ host: 'example.com', port: 1 }), { code: 'INTERNAL' })
  assert.equal(plainHost('::ffff:10.0.0.1'), '10.0.0.1')
})
