/** On a congested link, small layers end between two progress reports, while other connections starve. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { idOf, pullingNode, unlimited } from './pulling-node.ts'

const name = { registry: 'registry.test', repository: 'team/app' }
const peerId = idOf('holder')
const sizeBytes = 300_000
const claim = { lost: [], sizeBytes, canRequeue: true }
const load = { peers: 1, limitBytesPerSecond: unlimited }
const blobOf = (layer: string) => ({ ...name, digest: fakeDigest(layer) })

/**
 * The layers `a`, `b` and `c` hold containerd's slots, and thirty more wait in its queue.
 * @param isGrantLate the coordinator grants a trial only between two reports
 */
async function congestedPull(isGrantLate = true) {
  const node = pullingNode()
  const { selector, queue, wait, rates } = node
  let grant = () => {}
  const beginTrial = rates.beginTrial.bind(rates)
  rates.beginTrial = async (...request) => {
    if (isGrantLate) await new Promise<void>((resolve) => (grant = resolve))
    return beginTrial(...request)
  }
  const offsets = new Map<string, number>()
  const request = (layer: string) => selector.requested(blobOf(layer), claim, false)
  await node.beginPull()
  for (let index = 0; index < 30; index++) queue.set(`queued ${index}`, sizeBytes)
  for (const layer of ['a', 'b', 'c']) {
    await request(layer)
    selector.started(peerId)
  }

  function progress(layer: string, bytes: number) {
    const offset = (offsets.get(layer) ?? 0) + bytes
    offsets.set(layer, offset)
    const transfer = { peerId, isParent: false, canFallBack: true, hasResponded: false, startOffset: 0 }
    const report = { ...blobOf(layer), ...transfer, sizeBytes, offset, bytes, waitedMs: 500, load }
    return selector.progressed(report, undefined)
  }

  return {
    ...node,
    request,
    progress,
    /** Reports each layer's new bytes after an interval. Returns the layers that a trial has released. */
    async tick(received: Readonly<Record<string, number>>) {
      await wait(500)
      const reports = Object.entries(received).map(async ([layer, bytes]) =>
        (await progress(layer, bytes)).action === 'release' ? [layer] : [],
      )
      const released = (await Promise.all(reports)).flat()
      grant()
      await wait(0)
      return released
    },
    complete(layer: string) {
      const bytes = sizeBytes - (offsets.get(layer) ?? 0)
      const rest = { digest: fakeDigest(layer), bytes, waitedMs: 100, isParent: false, load }
      const timing = { durationMs: 900 }
      selector.finished({ peerId, outcome: 'complete', bytes: sizeBytes, ...timing, rest })
    },
  }
}

test('a peer counts as flowing until the request that follows a complete one has had to report', async () => {
  const { complete, progress, wait } = await congestedPull()
  complete('c')
  await wait(740)
  assert.deepEqual(await progress('a', 0), { action: 'stay', isFlowing: true })
  await wait(260)
  assert.deepEqual(await progress('a', 0), { action: 'stay', isFlowing: false })
})

test("time in containerd's queue does not count as a measurement of the registry", async () => {
  for (const [transfers, isMeasured] of [
    [{ a: 30_000, b: 30_000, c: 30_000 }, false],
    [{ a: 30_000, b: 30_000 }, true],
  ] as const) {
    const { selector, state, tick, store, rates } = await congestedPull()
    selector.sources.own.started(blobOf('fallback'), claim, state.nowMs)
    for (let turn = 0; turn < 8; turn++) await tick(transfers)
    store('fallback', sizeBytes)
    assert.equal(rates.samples(name.registry)[0]?.isMeasured, isMeasured)
  }
})

test('a trial that is granted promptly takes its layer at the report that has caused it', async () => {
  const { tick } = await congestedPull(false)
  const released = []
  for (let turn = 0; turn < 4; turn++) released.push(await tick({ a: 0, b: 0, c: 65_000 }))
  assert.deepEqual(released, [[], [], [], ['b']])
})

test('a trial does not choose a layer that will arrive before its next report', async () => {
  const { tick, complete } = await congestedPull()
  for (let turn = 0; turn < 4; turn++) await tick({ a: 0, b: 0, c: 65_000 })
  complete('c')
  assert.deepEqual(await tick({ a: 0, b: 0 }), ['b'])
})

test('a trial requeues no request while its layer holds a slot', async () => {
  const { tick, complete, request } = await congestedPull()
  for (let turn = 0; turn < 4; turn++) await tick({ a: 20_000, b: 20_000, c: 20_000 })
  complete('a')
  assert.equal(await request('queued 0'), undefined)
  assert.deepEqual(await tick({ b: 20_000, c: 20_000 }), ['c'])
  assert.equal(await request('queued 1'), 'requeue')
})

test('a trial ends without a requeue if the peer completes its layer, before the store reports that', async () => {
  const { tick, complete, request } = await congestedPull()
  for (let turn = 0; turn < 4; turn++) await tick({ a: 20_000, b: 20_000, c: 20_000 })
  complete('c')
  assert.equal(await request('queued 0'), undefined)
  await tick({ a: 20_000, b: 20_000 })
  assert.deepEqual(await tick({ a: 20_000, b: 20_000 }), ['b'])
})

test('the queued layers count as soon as the rate is known, although the running ones end soon', async () => {
  const { tick, complete, request } = await congestedPull()
  for (let turn = 0; turn < 5; turn++) {
    complete(`served ${turn}`)
    await tick({ a: 0, b: 0 })
  }
  assert.deepEqual(await tick({ a: 0, b: 0 }), ['b'])
  assert.equal(await request('queued 0'), 'requeue')
})
