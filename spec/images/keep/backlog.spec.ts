import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Backlog } from '../../../lib/images/keep/backlog.ts'
import { buildMark, type KeepCluster, unkeptMark } from '../../../lib/images/keep/plan/cluster.ts'
import { keepProblems, keepView } from '../../../lib/images/keep/status.ts'
import { recordingMetrics } from '../../support/fake-cluster.ts'
import { keptCopy } from '../../support/fixtures.ts'
import { policyOf } from './histories/simulated-cluster.ts'

const image = keptCopy()

async function start(settings = 'keepUsed: {enabled: true}') {
  const facts = { nowMs: 0, isStored: true, isKept: false, markOfPeer: '' }
  const cluster = {
    self: { peerId: 'self' },
    marked: ({ text }: { text: string }) => (text === facts.markOfPeer ? [{ node: { peerId: 'peer' } }] : []),
  }
  const metrics = recordingMetrics()
  const backlog = new Backlog({
    local: { isOwn: () => facts.isStored, copy: () => (facts.isKept ? image : undefined) },
    cluster: () => cluster as unknown as KeepCluster,
    policy: () => policyOf(settings),
    describe: async () => image,
    clock: { monotonicMs: () => facts.nowMs, wallMs: () => facts.nowMs },
    metrics,
  })
  await backlog.add(image)
  /** Returns the waiting and missed images, and the problems. */
  function after(minutes: number, changes: Partial<typeof facts> = {}) {
    Object.assign(facts, changes).nowMs += minutes * 60_000
    backlog.update()
    const state = {
      copies: 0,
      maxCopies: 1,
      usedBytes: 0,
      budgetBytes: 0,
      short: [],
      backlog: backlog.state(),
    }
    const view = keepView('self', state)
    return [view?.waiting, view?.missed, ...keepProblems(state).map(({ code }) => code)]
  }
  return { after, metrics }
}

it('keeping is behind while an image has waited for minutes', async () => {
  const { after } = await start()
  assert.deepEqual(after(1), [1, 0])
  assert.deepEqual(after(2), [1, 0, 'KEEPING_BEHIND'])
  assert.deepEqual(after(0, { markOfPeer: buildMark(image).text }), [0, 0])
  assert.deepEqual(after(1, { markOfPeer: '', isStored: false }), [0, 0])
})

it('an image that vanishes before its first copy counts once, and its warning ends', async () => {
  const { after, metrics } = await start()
  assert.deepEqual(after(0.1, { isStored: false }), [1, 0])
  assert.deepEqual(after(1), [0, 1, 'KEEPING_BEHIND'])
  assert.deepEqual(after(15), [0, 1])
  assert.deepEqual([...metrics.counts.values()], [1])
})

it('an image is not missed if a peer keeps or still uses it, or if it needs no copy', async () => {
  for (const mark of [buildMark, unkeptMark])
    assert.deepEqual((await start()).after(1, { isStored: false, markOfPeer: mark(image).text }), [0, 0])
  const { after } = await start('keepUsed: {enabled: true, exclude: [r.test/team]}')
  assert.deepEqual(after(1, { isStored: false }), [0, 0])
})

it('a node counts its own copy before it has announced it', async () => {
  assert.deepEqual((await start()).after(5, { isStored: false, isKept: true }), [0, 0])
})
