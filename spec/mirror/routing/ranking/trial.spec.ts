import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TransferProgress } from '../../../../lib/base/core/lookup.ts'
import { Pull } from '../../../../lib/mirror/routing/ranking/pulls.ts'
import type { Comparison } from '../../../../lib/mirror/routing/ranking/registry-comparison.ts'
import { type RunningRequest, Trial } from '../../../../lib/mirror/routing/ranking/trial.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { peer } from '../../flights/planner/support.ts'

const name = { registry: 'registry.test', repository: 'team/app' }
const peerId = peer(1)

const request = (layer: string, remainingBytes = 400_000): RunningRequest => ({
  digest: fakeDigest(layer),
  remainingBytes,
  hasSentData: false,
})
const chosen = request('chosen layer')

function beginTrial(pending: readonly RunningRequest[]): Trial {
  const terms = { against: peerId, requiredRate: 2e6, besideRate: 0, isCheap: true, overheadMs: 200 }
  return new Trial({ pull: new Pull(name, 0), blob: chosen, terms, pending, hasSlot: false }, 0)
}

/** Reports the progress of the first running request, and returns its instruction. */
function progress(trial: Trial, running: readonly RunningRequest[], nowMs: number) {
  const blob = { ...name, digest: running[0]?.digest, peerId, offset: 0, startOffset: 0, canFallBack: true }
  return trial.step({ type: 'progressed', blob: blob as TransferProgress, running }, nowMs).step
}

/** When a request that can be neither requeued nor truncated falls back, to free its slot for a trial of 400 kB. */
function fallbackMs(remainingBytes: number): number | undefined {
  const blocking = request('blocking layer', remainingBytes)
  const trial = beginTrial([blocking])
  trial.step({ type: 'blocked', digest: blocking.digest }, 0)
  return Array.from({ length: 20 }, (_, index) => 500 * (index + 1)).find(
    (nowMs) => progress(trial, [blocking], nowMs) === 'registry',
  )
}

test("a layer that is larger than the trial's own waits three seconds before it falls back to free a slot", () => {
  assert.deepEqual([5000, 400_000, 5e6, 5e9].map(fallbackMs), [500, 500, 3000, 3000])
})

test('a larger layer keeps its slot while its leader is steady', () => {
  const blocking = request('blocking layer', 5e6)
  const trial = beginTrial([blocking])
  trial.step({ type: 'blocked', digest: blocking.digest }, 0)
  const steps = [1e6, undefined].map((steadyRate) => {
    const comparison = { suspect: { peerId, averageRate: 0 }, requiredRate: 2e6, steadyRate } as Comparison
    trial.step({ type: 'compared', comparison }, 9000)
    return progress(trial, [blocking], 9000)
  })
  assert.deepEqual(steps, [undefined, 'registry'])
})

test('a queued trial frees another slot and restarts its clock only while the blocking request holds its slot', () => {
  const [blocking, other] = [request('blocking layer'), request('other layer')]
  const outcomes = [[other, blocking], [other]].map((running) => {
    const trial = beginTrial([chosen, blocking, other])
    trial.step({ type: 'requested', blob: { ...name, digest: chosen.digest }, running }, 100)
    trial.step({ type: 'requested', blob: { ...name, digest: blocking.digest }, running }, 200)
    trial.step({ type: 'blocked', digest: blocking.digest }, 200)
    return [progress(trial, running, 500), trial.period.startedMs]
  })
  assert.deepEqual(outcomes, [
    ['requeue', 500],
    [undefined, 200],
  ])
})

test('a trial takes the first substitute that is requested, and then requeues the blob that it had chosen', () => {
  const [small, first, second] = [request('small', 100), request('first'), request('second')]
  const { plan } = beginTrial([small, first, second, chosen])
  const trial = new Trial({ ...plan, substitutes: [second, first], isExclusive: true }, 0)
  const steps = [small, first, second, chosen].map(
    ({ digest }) => trial.step({ type: 'requested', blob: { ...name, digest }, running: [] }, 0).step,
  )
  assert.deepEqual([steps, trial.digest], [['requeue', 'registry', 'requeue', 'requeue'], first.digest])
})

test("another image's request for a substitute does not become the trial", () => {
  const other = request('shared layer')
  const trial = new Trial({ ...beginTrial([other, chosen]).plan, substitutes: [other] }, 0)
  const blob = { ...name, repository: 'team/other', digest: other.digest }
  const { step } = trial.step({ type: 'requested', blob, running: [] }, 0)
  assert.deepEqual([step, trial.digest], ['requeue', chosen.digest])
})

test('a low first result withdraws only a cheap blob, and a large one once its upper bound is too low', () => {
  const { plan } = beginTrial([chosen])
  const trialOf = (isCheap: boolean) =>
    new Trial({ ...plan, terms: { ...plan.terms, isCheap, keptRate: 1e5 } }, 0)
  const sample = {
    ...name,
    against: peerId,
    bytesPerSecond: 1e4,
    isMeasured: true,
    endMs: 400,
    durationMs: 400,
  }
  const atResult = [true, false].map(
    (isCheap) => trialOf(isCheap).step({ type: 'measured', sample }, 400).withdraws,
  )
  const large = trialOf(false)
  large.period.bytes = 2e5
  const atLooks = [1000, 3000].map(
    (nowMs) => large.step({ type: 'looked', digest: chosen.digest }, nowMs).withdraws,
  )
  assert.deepEqual({ atResult, atLooks }, { atResult: [true, false], atLooks: [false, true] })
})
