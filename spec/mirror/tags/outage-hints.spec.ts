import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { it, type TestContext } from 'node:test'
import type { UpstreamEvents } from '../../../lib/adapters/upstream/upstream-events.ts'
import type { CatalogMark } from '../../../lib/base/core/cluster.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { OutageHints, type OutageHintsOptions } from '../../../lib/mirror/tags/outage-hints.ts'
import { fakeDigest, fakeMember, recordingMetrics } from '../../support/fake-cluster.ts'
import { virtualTime } from '../../support/virtual-seconds.ts'

const digest = fakeDigest('build')
const stepMs = 20

/** Nodes that have images of `a.test` and `b.test`, and an import under `local.test`. A mark reaches them within `stepMs`. */
async function setUp(t: TestContext, count: number) {
  const { clock } = virtualTime(t)
  const member = fakeMember('node')
  const members = Array.from({ length: count }, (_, index) => ({
    ...member,
    record: { ...member.record, peerId: `${index}` as PeerId },
  }))
  const marks = new Map<string, Required<CatalogMark> & { peerId: PeerId }>()
  const listeners = new Set<(registry: string, changed: undefined) => void>()
  const seen = { checks: [] as { registry: string; second: number }[], rechecks: 0, announcements: 0 }
  const sources: unknown[] = []
  let hasChanged = false
  const nodes = members.map((self, index) => {
    const { peerId } = self.record
    const events: UpstreamEvents = new EventEmitter()
    const options: OutageHintsOptions = {
      catalog: {
        eachTag: (registry = '') => [{ registry, repository: 'app', tag: '1', digest, holders: [] }],
        markValues: () => (text) => [...marks.values()].filter((mark) => mark.text === text),
        setMarks([mark], group) {
          hasChanged = true
          if (mark === undefined) return void marks.delete(peerId + group)
          marks.set(peerId + group, { value: 0, ...mark, peerId })
          seen.announcements += 1
        },
        onChanged(listener) {
          listeners.add(listener)
          return () => listeners.delete(listener)
        },
      },
      membership: { self: () => self, members: () => members },
      builds: { imports: ({ registry }) => (registry === 'local.test' ? [digest] : []) },
      upstream: {
        async checkTag({ registry, tag }, how) {
          assert.equal(tag, digest, 'a cache serves a digest without its upstream')
          sources[index] = how?.hint
          seen.checks.push({ registry, second: Math.floor(Date.now() / 1000) })
          return { state: 'served', digest }
        },
        recheck: () => seen.rechecks++,
      },
      client: { events },
      registries: () => ['a.test', 'b.test', 'local.test'],
      clock,
      rng: { next: () => index / count },
      metrics: recordingMetrics(),
    }
    function restart() {
      hasChanged = true
      return new OutageHints(options).start()
    }
    return { events, hints: new OutageHints(options), restart }
  })
  for (const { hints } of nodes) await hints.start()
  async function pass(seconds: number): Promise<void> {
    for (let ms = 0; ms < seconds * 1000; ms += stepMs) {
      t.mock.timers.tick(stepMs)
      if (hasChanged) for (const listener of listeners) listener('a.test', undefined)
      hasChanged = false
    }
    await new Promise(setImmediate)
  }
  return {
    nodes,
    seen,
    marks,
    sources,
    pass,
    checksOf: (name: string) => seen.checks.filter(({ registry }) => registry === name),
  }
}

it('sends nothing while idle, and makes every node check once after a stall or a recovery', async (t) => {
  const { nodes, seen, marks, pass, checksOf } = await setUp(t, 3)
  await pass(300)
  assert.deepEqual(seen, { checks: [], rechecks: 0, announcements: 0 })
  for (const event of ['stall', 'silence', 'recovery'] as const) {
    nodes[0]?.events.emit(event, 'a.test')
    await pass(25)
  }
  assert.deepEqual(
    ['a.test', 'b.test', 'local.test'].map((name) => checksOf(name).length),
    [3, 3, 0],
  )
  assert.deepEqual([seen.rechecks, seen.announcements, marks.size], [3, 2, 0])
})

it('repeats the checks of a declared outage every two minutes, without a message', async (t) => {
  const { nodes, seen, pass, checksOf } = await setUp(t, 1)
  for (let second = 0; second < 300; second += 2) {
    nodes[0]?.hints.declared(second === 0)
    await pass(2)
  }
  assert.deepEqual([checksOf('b.test').length, seen.announcements], [3, 0])
})

it('ignores a mark from before its start, which a killed peer has never withdrawn', async (t) => {
  const { nodes, pass, sources } = await setUp(t, 2)
  await nodes[1]?.hints.stop()
  nodes[0]?.events.emit('stall', 'a.test')
  await pass(1)
  await nodes[0]?.hints.stop()
  await nodes[1]?.restart()
  await pass(5)
  assert.deepEqual(sources, [true])
})

it('starts no check after its stop', async (t) => {
  const { nodes, seen, pass } = await setUp(t, 1)
  nodes[0]?.events.emit('stall', 'a.test')
  await nodes[0]?.hints.stop()
  nodes[0]?.events.emit('stall', 'a.test')
  await pass(5)
  assert.deepEqual(seen.checks, [])
})

it('limits 1,000 nodes that keep stalling to three rounds, and then one a minute', async (t) => {
  const { nodes, seen, pass, checksOf } = await setUp(t, 1_000)
  for (let second = 0; second < 310; second += 10) {
    for (const { events } of nodes) events.emit('stall', 'a.test')
    await pass(10)
  }
  const checks = checksOf('b.test')
  const peak = Math.max(
    ...Map.groupBy(checks, ({ second }) => second)
      .values()
      .map(({ length }) => length),
  )
  t.diagnostic(`${checks.length} requests, at most ${peak} a second; ${seen.announcements} announcements`)
  assert.equal(checks.length, (3 + 5) * nodes.length)
  assert.ok(peak < 400 && seen.announcements < 100)
})
