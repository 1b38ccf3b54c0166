import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { RequestReport } from '../../../lib/base/core/lookup.ts'
import { recentPulls } from '../../../lib/tools/cli/recent-pulls.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { digest, observed, reportOf } from './observed-log.ts'

/** A request, or a pause in milliseconds. */
type Step = Partial<RequestReport> | number

const tag = (name = '1'): Step => ({ method: 'HEAD', path: `/v2/team/app/manifests/${name}`, bytes: 0 })
const manifest: Step = { path: `/v2/team/app/manifests/${fakeDigest('manifest')}`, bytes: 1 }
const layer = (changes = {}): Step => ({ path: `/v2/team/app/blobs/${digest}`, bytes: 70, ...changes })

/** The rows of `explain --last`, oldest first. */
function pullsAfter(...steps: readonly Step[]): string[] {
  const { clock, pulls, transfers } = observed()
  for (const step of steps) {
    clock.pass(typeof step === 'number' ? step : 10)
    pulls.sweep()
    if (typeof step !== 'number') pulls.requested(reportOf({ startedAtMs: clock.wallMs(), ...step }))
  }
  return recentPulls(transfers.recent())
    .map(({ image, state, bytes }) => `${image.replace('registry.test/team/', '')} ${state} ${bytes}`)
    .toReversed()
}

describe('the requests of a pull', () => {
  it('stay together across both entries, and across a slow download from the registry', () => {
    assert.deepEqual(pullsAfter(tag(), tag(), 8000, manifest, 300_000, layer()), ['app:1 done 71'])
  })

  it('stay together while containerd waits for the registry between the entries', () => {
    const steps = [
      { ...(tag() as object), status: 404 },
      30_000,
      { ...(tag() as object), afterRegistry: true as const },
    ]
    assert.deepEqual(pullsAfter(...steps, manifest, layer()), ['app:1 done 71'])
  })

  it('include the later reads of a lazy snapshotter', () => {
    assert.deepEqual(pullsAfter(tag(), manifest, 60_000, layer({ lazy: true })), ['app:1 done 71'])
  })

  it('stay together if a thread reports the tag late', () => {
    const late = { ...(tag() as object), startedAtMs: 1_800_000_000_015 }
    assert.deepEqual(pullsAfter(tag(), manifest, late, layer()), ['app:1 done 71'])
  })

  it('end at another tag', () => {
    assert.deepEqual(pullsAfter(tag(), layer(), tag('2')), ['app:1 done 70', 'app:2 done 0'])
  })

  it('end at a retry, however soon it follows', () => {
    for (const pauseMs of [0, 10_000])
      assert.deepEqual(pullsAfter(tag(), layer({ bytes: 30, incomplete: true }), pauseMs, tag(), layer()), [
        'app:1 broken 30',
        'app:1 done 70',
      ])
  })

  it('end at the retry of a tag that no host has resolved', () => {
    const missed = { ...(tag() as object), status: 404 }
    assert.deepEqual(pullsAfter(missed, missed, 10_000, missed), ['app:1 missed 0', 'app:1 missed 0'])
  })
})
