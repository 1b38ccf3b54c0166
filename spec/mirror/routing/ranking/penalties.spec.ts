import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sourcePolicy } from '../../../../lib/mirror/routing/ranking/policy.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { idOf, megabyte, pullingNode } from './pulling-node.ts'

const { penaltyMs, maxPenaltyMs, forgetMs } = sourcePolicy

/** Makes the holder fail, waits for the end of its penalty, and returns the duration. */
async function serveOnePenalty(node: ReturnType<typeof pullingNode>): Promise<number> {
  node.report('holder', 'refused', 1, { status: 500 })
  const durationMs = (node.selector.penaltyOf(idOf('holder'))?.untilMs ?? 0) - node.state.nowMs
  await node.wait(durationMs)
  return durationMs
}

for (const outcome of ['refused', 'unreachable', 'broken', 'stalled'] as const) {
  test(`concurrent requests with the outcome ${outcome} cause one penalty, which keeps the only holder usable`, async () => {
    const node = pullingNode()
    node.report('holder', outcome, 1)
    await node.wait(penaltyMs - 1)
    assert.deepEqual([node.causeOf('holder'), await node.sourceOf('layer')], ['failed', 'holder'])
    await node.wait(1)
    assert.equal(node.causeOf('holder'), undefined)
  })
}

test('the penalty doubles with each failure up to a maximum, and starts again after a long period without one', async () => {
  const node = pullingNode()
  for (let failure = 0; failure < 10; failure++)
    assert.equal(await serveOnePenalty(node), Math.min(maxPenaltyMs, penaltyMs * 2 ** failure))
  await node.wait(forgetMs)
  assert.equal(await serveOnePenalty(node), penaltyMs)
})

test('cancellations, 404 responses and a busy peer do not count as failures', () => {
  const node = pullingNode()
  node.report('holder', 'cancelled', 5000)
  node.report('holder', 'refused', 1, { status: 404 })
  node.report('holder', 'busy', 1, { status: 429 })
  assert.equal(node.causeOf('holder'), undefined)
})

test('one timeout is tolerated, a second one sends the pull to the registry, and only a complete layer restores the holder', async () => {
  const { report, sourceOf, causeOf } = pullingNode()
  report('holder', 'stalled', 2000)
  assert.equal(await sourceOf('first'), 'holder')
  report('holder', 'unreachable', 2000)
  assert.deepEqual([causeOf('holder'), await sourceOf('config', 2000)], ['unresponsive', 'registry'])
  report('holder', 'complete', 10, { bytes: 2000 })
  assert.equal(await sourceOf('second'), 'registry')
  report('holder', 'complete', 10, { bytes: megabyte })
  assert.deepEqual([causeOf('holder'), await sourceOf('third')], [undefined, 'holder'])
})

for (const isMetered of [false, true]) {
  test(`a running transfer leaves a holder that others have found unresponsive${isMetered ? ', on a metered link after its wait' : ''}`, async () => {
    const node = pullingNode({ isMetered })
    const meanwhile = (elapsedMs: number) => {
      if (elapsedMs === 1000) for (let time = 0; time < 2; time++) node.report('holder', 'stalled', 2000)
    }
    const { result, afterMs } = await node.pull('holder', { rate: 0, meanwhile })
    assert.equal(result, 'left')
    assert.ok(isMetered ? afterMs >= 20_000 && afterMs < 30_000 : afterMs === 5000, `after ${afterMs} ms`)
  })
}

test('an air-gapped node keeps its unresponsive holder and does not probe the registry for each layer', async () => {
  const { state, report, sourceOf, causeOf } = pullingNode({ isReachable: false, access: 'absent' })
  for (let time = 0; time < 2; time++) report('holder', 'stalled', 2000)
  for (const layer of ['first', 'second']) assert.equal(await sourceOf(layer), 'holder')
  assert.deepEqual([causeOf('holder'), state.reachChecks], ['unresponsive', 1])
})

test('a registry that containerd has just downloaded from is used although Starling cannot reach it', async () => {
  const { state, report, sourceOf, store, wait } = pullingNode({ isReachable: false, access: 'absent' })
  for (let time = 0; time < 2; time++) report('holder', 'stalled', 2000)
  state.holders = []
  await sourceOf('first')
  await wait(500)
  store('first')
  state.holders = ['holder']
  assert.equal(await sourceOf('second'), 'registry')
})

test('a new pull tries an unresponsive holder again, until it has failed two of them in a row', async () => {
  const { report, sourceOf, beginPull } = pullingNode()
  report('holder', 'stalled', 2000)
  const sources: string[] = []
  for (const layer of ['first', 'second', 'third']) {
    report('holder', 'stalled', 2000)
    assert.equal(await sourceOf(`before ${layer}`), 'registry')
    await beginPull()
    sources.push(await sourceOf(layer))
  }
  assert.deepEqual(sources, ['holder', 'holder', 'registry'])
})

test('a holder that was slow in one pull serves the next one if it has recovered, and is left again otherwise', async () => {
  for (const [rate, expected] of [
    [100 * megabyte, 'stayed'],
    [megabyte / 4, 'left'],
  ] as const) {
    const { pull, wait, sourceOf, beginPull } = pullingNode()
    assert.equal((await pull('holder', { rate: megabyte / 4 })).result, 'left')
    await wait(2000)
    await beginPull()
    assert.equal(await sourceOf('next'), 'holder')
    assert.equal((await pull('holder', { rate, blob: 'next', sizeBytes: 500 * megabyte })).result, expected)
  }
})

test('a manifest that arrives after its holder timed out shows that containerd reaches the registry', async () => {
  for (const [bytes, expected] of [
    [0, 'registry'],
    [2000, 'holder'],
  ] as const) {
    const { report, sourceOf, store, wait } = pullingNode({ isReachable: false })
    const rest = { digest: fakeDigest('manifest'), bytes: 0, waitedMs: 2000, isParent: false }
    assert.equal(await sourceOf('manifest', 2000), 'holder')
    for (let attempt = 0; attempt < 2; attempt++) report('holder', 'unreachable', 2000, { rest })
    if (bytes > 0) report('parent', 'complete', 10, { bytes, rest: { ...rest, bytes } })
    await wait(100)
    store('manifest', 2000)
    assert.equal(await sourceOf('layer'), expected)
  }
})
