import assert from 'node:assert/strict'
import { test } from 'node:test'
import { listServiceNodes } from '../../../lib/adapters/kubernetes/addresses.ts'
import { maxDatagramBodySizeBytes } from '../../../lib/base/core/messaging.ts'
import { decodeLoadMessage, encodeLoadMessage } from '../../../lib/mirror/activity/load.ts'
import { findMissing } from '../../../lib/mirror/activity/roll-call.ts'
import { RollCaller, rollCallIntervalMs } from '../../../lib/mirror/activity/roll-caller.ts'
import { isMissing, withReports } from '../../../lib/node/ops/page/summary.js'
import { contactLines } from '../../../lib/node/status/contact-lines.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { fakeMember } from '../../support/fake-cluster.ts'
import { fakeClusterHealth } from '../../support/fake-health.ts'

const rollCallOf = (...names: string[]) => ({
  source: 'test',
  expected: 1 + names.length,
  missing: names.map((name) => ({ name, forMs: 1 })),
  unnamed: 0,
  atMs: Date.now() + 60_000,
})

/** Nodes that expect one more node than there is. */
function simulate(count: number) {
  const state = { nowMs: 0, requests: [] as number[], denied: new Set<number>() }
  const members = Array.from({ length: count }, (_, index) => fakeMember(`node-${index}`))
  const expected = [...members.map(({ record }) => record.name), 'absent'].map((name) => ({
    name,
    addresses: [],
  }))
  const callers: RollCaller[] = members.map(
    (own, index) =>
      new RollCaller({
        clock: { wallMs: () => state.nowMs, monotonicMs: () => state.nowMs },
        log: recordingLog(),
        members: () => members.map((member) => ({ ...member, self: member === own })),
        announce(rollCall) {
          for (const peer of callers.toSpliced(index, 1)) peer.received(rollCall)
        },
        nodes: {
          source: 'test',
          async list() {
            state.requests.push(index)
            if (state.denied.has(index)) throw new Error('forbidden')
            return expected
          },
        },
      }),
  )
  /** Returns the nodes that sent the requests. */
  async function run(intervals: number): Promise<number[]> {
    for (let round = 0; round < intervals; round++) {
      state.nowMs += rollCallIntervalMs
      for (const caller of callers) await caller.tick()
    }
    return state.requests.splice(0)
  }
  return { state, callers, run }
}

test('one node queries the API server for all, and another takes over when it cannot', async () => {
  const { state, callers, run } = simulate(50)
  const [first = 0, ...rest] = await run(10)
  assert.deepEqual(rest, Array(9).fill(first))
  state.denied.add(first)
  assert.equal(new Set(await run(3)).size, 2)
  for (const caller of callers)
    assert.deepEqual(caller.current()?.missing, [{ name: 'absent', forMs: 12 * rollCallIntervalMs }])
})

test('a failing API server receives one request per interval', async () => {
  const { state, callers, run } = simulate(50)
  state.denied = new Set(callers.keys())
  assert.equal((await run(20)).length, 20)
})

test('viewers share one request', async () => {
  const { state, callers } = simulate(3)
  for (const caller of callers) await Promise.all([caller.refresh(), caller.refresh()])
  assert.deepEqual(state.requests, [0])
})

test('an address identifies a member only if its name is not listed', () => {
  const member = fakeMember('a')
  const addresses = member.record.p2p.map(({ host }) => host)
  const missing = (...names: string[]) =>
    findMissing(
      names.map((name) => ({ name, addresses })),
      [member],
      undefined,
      0,
    )
  assert.deepEqual(missing('b'), [])
  assert.deepEqual(missing('a', 'b'), [{ name: 'b', forMs: 0 }])
})

test('an expected node is a problem whether it left, died or never joined', () => {
  for (const nodes of [{ b: 'left' }, { b: 'dead' }, {}] as const) {
    const cluster = fakeClusterHealth({ a: ['NODE_MISSING'], ...nodes }, { rollCall: rollCallOf('b') })
    assert.partialDeepStrictEqual(cluster, {
      health: 'unknown',
      counts: { healthy: 2, unknown: 1, left: 0 },
      nodes: [{ name: 'b', unknownReason: 'down', problems: [{ code: 'NODE_MISSING' }] }],
    })
    assert.equal(withReports([], cluster).filter(isMissing).length, 1)
  }
  assert.equal(fakeClusterHealth({ b: [] }, { rollCall: rollCallOf('b') }).health, 'healthy')
})

test('a dead node counts as removed only after a later, complete roll call', () => {
  const healthWith = (changes: object) =>
    fakeClusterHealth({ a: ['PEER_DOWN'], b: 'dead' }, { rollCall: { ...rollCallOf(), ...changes } }).health
  assert.deepEqual([{}, { atMs: Date.now() }, { unnamed: 1 }].map(healthWith), [
    'healthy',
    'unknown',
    'unknown',
  ])
})

test('the last node of a cluster has no problem, unless another one is expected', () => {
  const codes = (...missing: string[]) =>
    contactLines({
      outdated: [],
      members: [{ ...fakeMember('b'), state: 'dead', sinceMs: Date.now() }],
      connectionFailures: [],
      asked: ['starling-nodes:5001'],
      lastSeenAgoMs: () => undefined,
      isJoined: false,
      isRevoked: () => false,
      rollCall: rollCallOf(...missing),
      nowMs: Date.now(),
    }).map(({ code }) => code)
  assert.deepEqual(codes(), [])
  assert.deepEqual(codes('b', 'c'), ['PEER_DOWN', 'NODE_MISSING'])
})

test('any roll call fits into a datagram, and keeps its count', () => {
  for (const count of [0, 1, 30, 5000]) {
    const rollCall = rollCallOf(...Array(count).fill('n'.repeat(253)))
    const body = encodeLoadMessage({ type: 'query', id: 1, withHealth: false, rollCall })
    const decoded = decodeLoadMessage(body)
    assert.ok(body.length <= maxDatagramBodySizeBytes && decoded?.type === 'query' && decoded.rollCall)
    assert.equal(decoded.rollCall.missing.length + decoded.rollCall.unnamed, count)
  }
})

test('the expected nodes come from every page and IP family, or the listing fails', async () => {
  const list = (lastStatus: number) =>
    listServiceNodes(
      async (_method, path) => {
        const isLast = path.endsWith('&continue=a%2Fb')
        const items = [
          { endpoints: null },
          { endpoints: [{ nodeName: 'a', addresses: [isLast ? '2001:db8::1' : '192.0.2.1'] }] },
        ]
        return {
          status: isLast ? lastStatus : 200,
          text: JSON.stringify({ items, metadata: isLast ? {} : { continue: 'a/b' } }),
        }
      },
      'starling/nodes',
      new AbortController().signal,
    )
  assert.deepEqual(await list(200), [{ name: 'a', addresses: ['192.0.2.1', '2001:db8::1'] }])
  await assert.rejects(list(410))
})
