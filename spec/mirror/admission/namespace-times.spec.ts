import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { PodFacts } from '../../../lib/base/core/pods.ts'
import { namespaceTimes } from '../../../lib/mirror/admission/namespace-times.ts'
import { recordingLog } from '../../support/fake-cluster.ts'

const pod = { namespace: 'shop', uid: 'a', createdAt: '2027-01-01T00:00:00Z' } as PodFacts

it('reads a namespace once for each pod, and again for a later pod that claims its UID', async () => {
  let reads = 0
  const timeOf = namespaceTimes(async () => ({ createdMs: ++reads }), recordingLog())
  const { createdAt: _, ...undated } = pod
  const later = { ...pod, createdAt: '2027-01-02T00:00:00Z' }
  const pods = [pod, pod, later, { ...pod, uid: 'b' }, { ...pod, namespace: 'bank' }, undated, undated]
  assert.deepEqual(await Array.fromAsync(pods, timeOf), [1, 1, 2, 3, 4, 5, 6])
})

it('an unknown time is infinite, and a failure is not cached', async () => {
  let isDown = true
  const timeOf = namespaceTimes(async () => (isDown ? assert.fail('403') : { createdMs: 1 }), recordingLog())
  assert.equal(await timeOf(pod), Infinity)
  isDown = false
  assert.equal(await timeOf(pod), 1)
  assert.equal(await namespaceTimes(undefined, recordingLog())(pod), Infinity)
})

it('logs why a read has failed, also if it was late', async (test) => {
  test.mock.timers.enable({ apis: ['setTimeout'] })
  const log = recordingLog()
  const time = namespaceTimes(() => new Promise(() => {}), log)(pod)
  test.mock.timers.tick(3_000)
  assert.equal(await time, Infinity)
  const warning = log.lines.find(({ level }) => level === 'warn')
  assert.deepEqual(warning?.fields, { namespace: 'shop', error: 'no result within 3 s' })
})
