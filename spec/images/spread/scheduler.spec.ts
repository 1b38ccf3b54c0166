import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import type { SpreadReport } from '../../../lib/base/core/spread.ts'
import { type SpreadMember, SpreadScheduler } from '../../../lib/images/spread/plan/scheduler.ts'

const digest = `sha256:${'a'.repeat(64)}` as Digest
const other = `sha256:${'b'.repeat(64)}` as Digest
const name = 'registry.test/app:2'
const peer = (index: number) => `node-${index}` as PeerId

function members(count: number, down: readonly number[] = []): SpreadMember[] {
  return Array.from({ length: count }, (_, index) => {
    return { peerId: peer(index), name: peer(index), zone: '', isReachable: !down.includes(index) }
  })
}

const response = (state: SpreadReport['state'], more: Partial<SpreadReport> = {}): SpreadReport[] => [
  { name, state, bytes: 0, ...more },
]
const assignments = (order: SpreadScheduler, nodes: SpreadMember[]) =>
  Object.fromEntries([...order.step(nodes)].map(([id, items]) => [id, items[0]]))
const states = (order: SpreadScheduler) => order.view().nodes.map(({ state }) => state)

test('one node resolves the tag, and the others pull by digest and tag it once it is confirmed', () => {
  const order = new SpreadScheduler({ images: [{ name }], atOnce: 64 })
  assert.deepEqual(assignments(order, members(3)), {
    'node-0': { name, named: true },
    'node-1': undefined,
    'node-2': undefined,
  })
  order.recordReports(peer(0), response('pulling', { digest }), 1)
  assert.deepEqual(assignments(order, members(3))['node-1'], { name, digest, named: false })
  order.recordReports(peer(1), response('fetched', { digest }), 2)
  order.recordReports(peer(0), response('done', { digest }), 3)
  assert.deepEqual(assignments(order, members(3))['node-1'], { name, digest, named: true })
  order.recordReports(peer(1), response('done', { digest }), 4)
  assert.equal(order.view().state, 'running')
  order.recordReports(peer(2), response('done', { digest }), 4)
  assert.equal(order.view().state, 'done')
})

test('never tags a provisional digest that turns out to be wrong', () => {
  const order = new SpreadScheduler({ images: [{ name }], atOnce: 64 })
  order.step(members(2))
  order.recordReports(peer(0), response('pulling', { digest: other }), 1)
  order.step(members(2))
  order.recordReports(peer(1), response('fetched', { digest: other }), 2)
  order.recordReports(peer(0), response('done', { digest }), 3)
  assert.deepEqual(assignments(order, members(2))['node-1'], { name, digest, named: true })
})

test('another node resolves the tag after a failure, and the first then pulls by digest', () => {
  const order = new SpreadScheduler({ images: [{ name }], atOnce: 1 })
  order.step(members(2))
  order.recordReports(peer(0), response('failed', { reason: 'not permitted' }), 1)
  order.step(members(2))
  assert.deepEqual(assignments(order, members(2))['node-1'], { name, named: true })
  order.recordReports(peer(1), response('done', { digest }), 2)
  assert.deepEqual(assignments(order, members(2))['node-0'], { name, digest, named: true })
  assert.deepEqual(states(order), ['pulling', 'done'])
})

test('fails on every node, with the reason, if no node can resolve the tag', () => {
  const order = new SpreadScheduler({ images: [{ name }], atOnce: 64 })
  for (let index = 0; index < 3; index++) {
    order.step(members(3))
    order.recordReports(peer(index), response('failed', { reason: 'not found' }), index + 1)
  }
  order.step(members(3))
  const { state, images, nodes } = order.view()
  assert.deepEqual([state, images[0]?.reason], ['failed', 'not found'])
  assert.deepEqual(new Set(nodes.map(({ reason }) => reason)), new Set(['not found']))
})

test('respects the concurrency limit and includes nodes that join', () => {
  const order = new SpreadScheduler({ images: [{ name, digest }], atOnce: 2 })
  assert.deepEqual(Object.keys(assignments(order, members(3))), ['node-0', 'node-1'])
  order.recordReports(peer(0), response('done', { digest }), 1)
  assert.ok('node-2' in assignments(order, members(4)))
  assert.deepEqual(states(order), ['done', 'pulling', 'pulling', 'waiting'])
})

test('replaces a lead that dies, and lists it as down without failing the order', () => {
  const order = new SpreadScheduler({ images: [{ name }], atOnce: 64 })
  order.step(members(2))
  assert.deepEqual(assignments(order, members(2, [0])), { 'node-1': { name, named: true } })
  order.recordReports(peer(1), response('done', { digest }), 1)
  assert.deepEqual([order.view().state, states(order)], ['done', ['down', 'done']])
})

test('reaches the requested copies by replacing a node that lacks disk space', () => {
  const order = new SpreadScheduler({ images: [{ name, digest }], atOnce: 64, copies: 2 })
  assert.deepEqual(Object.keys(assignments(order, members(5))), ['node-0', 'node-1'])
  order.recordReports(peer(0), response('failed', { digest, reason: 'no room' }), 1)
  assert.ok('node-2' in assignments(order, members(5)))
  order.recordReports(peer(1), response('done', { digest }), 2)
  order.recordReports(peer(2), response('done', { digest }), 2)
  order.step(members(5))
  assert.deepEqual([order.view().state, states(order)], ['done', ['failed', 'done', 'done']])
})

test('reports a node that rejects the order and continues with the others', () => {
  const order = new SpreadScheduler({ images: [{ name }], atOnce: 64 })
  order.step(members(2))
  order.recordRefusal(peer(0), 'spread is false')
  assert.deepEqual(assignments(order, members(2)), { 'node-1': { name, named: true } })
  order.recordReports(peer(1), response('done', { digest }), 1)
  const { state, nodes } = order.view()
  assert.deepEqual([state, nodes[0]?.reason], ['failed', 'spread is false'])
})

test('incomplete copies do not count, and do not spread the image to the whole cluster', () => {
  const order = new SpreadScheduler({ images: [{ name, digest }], atOnce: 64, copies: 1 })
  for (let round = 1; round <= 20; round++) {
    for (const peerId of order.step(members(20)).keys())
      order.recordReports(peerId, response('done', { digest, bytes: 10, sizeBytes: 400 }), round)
  }
  assert.deepEqual([order.state(), states(order)], ['failed', Array(4).fill('failed')])
})
