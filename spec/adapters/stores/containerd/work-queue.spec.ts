import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { queueBounds, WorkQueue } from '../../../../lib/adapters/stores/containerd/work-queue.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'

const digest = (index: number): Digest => `sha256:${index.toString(16).padStart(64, '0')}` as Digest

/** Whether a promise resolves without any further event. */
const isResolved = (promise: Promise<void>) => Promise.race([promise.then(() => true), nextTurn(false)])

describe('WorkQueue', () => {
  it('deduplicates items', () => {
    const queue = new WorkQueue()
    for (let time = 0; time < 5; time += 1) {
      queue.markImage('k8s.io', 'a:1')
      queue.markImage('moby', 'a:1')
      queue.markDigest(digest(1))
    }
    assert.deepEqual(queue.take(), {
      type: 'images',
      images: [
        { namespace: 'k8s.io', name: 'a:1' },
        { namespace: 'moby', name: 'a:1' },
      ],
    })
    assert.deepEqual(queue.take(), { type: 'digests', digests: [{ digest: digest(1), attempt: 0 }] })
    assert.equal(queue.take(), undefined)
  })

  it('turns a flood into one listing', () => {
    const queue = new WorkQueue()
    for (let index = 0; index <= queueBounds.maxImages; index += 1) queue.markImage('k8s.io', `a:${index}`)
    for (let index = 0; index < 10_000; index += 1) queue.markDigest(digest(index))
    assert.equal(queue.take()?.type, 'all')
    assert.equal(queue.take(), undefined)
    for (let index = 0; index <= queueBounds.maxDigests; index += 1) queue.markDigest(digest(index))
    assert.equal(queue.take()?.type, 'all')
    assert.equal(queue.take(), undefined)
  })

  it('keeps items that are queued during a listing', () => {
    const queue = new WorkQueue()
    void queue.markAll()
    assert.equal(queue.take()?.type, 'all')
    queue.markImage('k8s.io', 'a:1')
    assert.equal(queue.take()?.type, 'images')
  })

  it('resolves markAll when the listing completes or the queue closes', async () => {
    const queue = new WorkQueue()
    const first = queue.markAll()
    const work = queue.take()
    assert.equal(work?.type, 'all')
    const second = queue.markAll()
    assert.equal(await isResolved(first), false)
    if (work?.type === 'all') work.done()
    assert.deepEqual([await isResolved(first), await isResolved(second)], [true, false])
    queue.close()
    assert.equal(await isResolved(second), true)
  })

  const additions: Record<string, (queue: WorkQueue) => unknown> = {
    'an image': (queue) => queue.markImage('k8s.io', 'a:1'),
    'a digest': (queue) => queue.markDigest(digest(1)),
    'a listing': (queue) => queue.markAll(),
    'a routine listing': (queue) => queue.markRoutine(),
  }
  for (const [what, add] of Object.entries(additions))
    it(`waits until ${what} is queued, and again once it is taken`, async () => {
      const queue = new WorkQueue()
      const { signal } = new AbortController()
      const waiting = queue.wait(signal)
      assert.equal(await isResolved(waiting), false)
      add(queue)
      assert.equal(await isResolved(waiting), true)
      assert.equal(await isResolved(queue.wait(signal)), true)
      queue.take()
      assert.equal(await isResolved(queue.wait(signal)), false)
    })

  it('stops waiting when it is aborted, and does not wait afterwards', async () => {
    const queue = new WorkQueue()
    const ending = new AbortController()
    const waiting = queue.wait(ending.signal)
    assert.equal(await isResolved(waiting), false)
    ending.abort()
    assert.equal(await isResolved(waiting), true)
    assert.equal(await isResolved(queue.wait(ending.signal)), true)
  })
})
