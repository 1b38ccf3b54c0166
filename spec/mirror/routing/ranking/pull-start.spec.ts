import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { progressIntervalMs } from '../../../../lib/base/core/lookup.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { idOf, megabyte, type NodeOptions, pullingNode } from './pulling-node.ts'

interface Start extends NodeOptions {
  /** The time that the registry needs for the tag. Undefined if the pull has not sent it there. */
  readonly resolveMs?: number
  readonly sizeBytes?: number
  /** The number of blobs that the pull has received before. */
  readonly earlier?: number
}

/** A holder does not respond to the request for a blob. `afterMs` is undefined if the request never falls back. */
async function waitForBlob({ resolveMs, sizeBytes = 2000, earlier = 0, ...options }: Start) {
  const node = pullingNode(options)
  if (resolveMs !== undefined) await node.beginPull()
  await node.wait(resolveMs ?? 0)
  const startedMs = node.state.nowMs
  for (let index = 0; index < earlier; index++) await node.lookup(`earlier ${index}`, 2000)
  node.queue.set('blob', sizeBytes)
  await node.lookup('blob', sizeBytes)
  while (node.state.nowMs - startedMs < 20_000) {
    await node.wait(progressIntervalMs)
    const progress = {
      registry: 'registry.test',
      repository: 'team/app',
      digest: fakeDigest('blob'),
      peerId: idOf('holder'),
      offset: 0,
      startOffset: 0,
      sizeBytes: undefined,
      bytes: 0,
      waitedMs: progressIntervalMs,
      isParent: false,
      canFallBack: true,
      hasResponded: false,
    }
    const decision = await node.selector.progressed(progress, undefined)
    if ('reason' in decision && decision.reason === 'late-metadata')
      return { node, afterMs: node.state.nowMs - startedMs }
  }
  return { node, afterMs: undefined }
}

describe("a pull's metadata", () => {
  it('waits longer for peers the longer the registry has needed for the tag', async () => {
    assert.equal((await waitForBlob({ resolveMs: 50 })).afterMs, 2500)
    assert.equal((await waitForBlob({ resolveMs: 500 })).afterMs, 2500)
    assert.equal((await waitForBlob({ resolveMs: 2000 })).afterMs, 8000)
  })

  it('comes from the registry after one part has, but the layers still come from peers', async () => {
    const { node } = await waitForBlob({ resolveMs: 50 })
    node.queue.clear()
    node.queue.set('config', 2000)
    assert.equal(await node.sourceOf('config'), 'registry')
    node.queue.clear()
    node.queue.set('small layer', 2000).set('large layer', 10 * megabyte)
    assert.equal(await node.sourceOf('small layer'), 'holder')
    assert.equal(await node.sourceOf('large layer'), 'holder')
  })

  for (const [when, start] of Object.entries({
    'the registry has not resolved the tag': {},
    'the link is metered': { resolveMs: 50, isMetered: true },
    'it is a layer of an image without an index': { resolveMs: 50, earlier: 2, sizeBytes: megabyte },
    'it is a small layer': { resolveMs: 50, earlier: 3 },
  }))
    it(`does not include a blob if ${when}`, async () => {
      assert.equal((await waitForBlob(start)).afterMs, undefined)
    })
})

it('a trial chooses among the layers, although the downloads were listed before them', async () => {
  const { node } = await waitForBlob({ resolveMs: 50, isMetered: true })
  const pull = node.selector.sources.pulls.of({
    registry: 'registry.test',
    repository: 'team/app',
    digest: fakeDigest('blob'),
  })
  pull.listed = { blobs: [{ digest: fakeDigest('blob'), remainingBytes: 2000 }], atMs: node.state.nowMs }
  await node.lookup('blob')
  assert.notEqual(pull.listed, undefined)
  await node.lookup('layer')
  assert.equal(pull.listed, undefined)
})
