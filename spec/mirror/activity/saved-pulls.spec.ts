import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { OfferFilter } from '../../../lib/base/core/reference.ts'
import { waitingPulls } from '../../../lib/mirror/activity/pull-states.ts'
import { restoredPulls, type SavedPull, savedPulls } from '../../../lib/mirror/activity/saved-pulls.ts'
import { persistTraffic } from '../../../lib/mirror/activity/traffic-file.ts'
import { TrafficHistory } from '../../../lib/mirror/activity/traffic-history.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { digest, handClock, observed, reportOf } from './observed-log.ts'

const [manifest, later] = [fakeDigest('manifest'), fakeDigest('later')]
const blobOf = (digest: Digest, children?: Digest[]) => ({ digest, sizeBytes: 1000, sources: [], children })
const stored = blobOf(manifest, [digest, later])

/** One run of Starling, until its stop. */
async function run(dataDir: string) {
  const history = new TrafficHistory(handClock())
  const { clock, pulls } = observed((kind, bytes) => history.add(kind, bytes))
  const unfinished = {
    list: () => savedPulls(pulls, new OfferFilter()),
    restore: (saved: readonly SavedPull[]) => pulls.restore(restoredPulls(saved, clock.wallMs())),
  }
  const file = persistTraffic(history, unfinished, dataDir, recordingLog())
  await file.start()
  return {
    clock,
    pulls,
    stop: () => file.stop(),
    totals: () => [history.totals().peers, history.totals().registry],
    reach: (reachedBytes: number) => pulls.downloading([{ digest, sizeBytes: 1000, reachedBytes }]),
    list: (...digests: Digest[]) =>
      pulls.stored({ type: 'snapshot', images: [], blobs: [stored, ...digests.map((one) => blobOf(one))] }),
  }
}

/** Stops Starling when the first of two layers has 300 bytes, and starts it again. */
async function restarted(dataDir: string, source: 'peer' | 'registry') {
  const first = await run(dataDir)
  first.list()
  first.pulls.requested(reportOf({ method: 'HEAD', path: '/v2/team/app/manifests/1', status: 404 }))
  first.pulls.requested(reportOf({ path: `/v2/team/app/manifests/${manifest}`, bytes: 0 }))
  first.pulls.requested(reportOf(source === 'peer' ? { source, bytes: 300 } : { status: 404 }))
  first.reach(300)
  await first.stop()
  return run(dataDir)
}

describe('a pull that continues across a restart', () => {
  for (const [source, expected] of [
    ['registry', [0, 2000]],
    ['peer', [300, 1700]],
  ] as const)
    it(`counts each byte once, if its first bytes came from the ${source}`, async () => {
      await using folder = await tempFolder('traffic')
      const second = await restarted(folder.path, source)
      assert.partialDeepStrictEqual(second.pulls.pulls(), [{ repository: 'team/app', tag: '1' }])
      second.list(later)
      second.reach(600)
      await second.stop()
      const third = await run(folder.path)
      third.list(later, digest)
      await third.stop()
      const fourth = await run(folder.path)
      await fourth.stop()
      assert.deepEqual([fourth.totals(), fourth.pulls.pulls()], [expected, []])
    })

  it('counts no registry traffic for a layer that the mirror serves afterwards', async () => {
    await using folder = await tempFolder('traffic')
    const { pulls, list, totals, stop } = await restarted(folder.path, 'registry')
    pulls.requested(reportOf({ path: `/v2/team/app/blobs/${later}`, source: 'peer' }))
    list(later)
    await stop()
    assert.deepEqual(totals(), [1000, 300])
  })

  it('lasts while it progresses, and blames no registry if containerd has restarted too', async () => {
    await using folder = await tempFolder('traffic')
    const { clock, pulls, reach, stop } = await restarted(folder.path, 'registry')
    await stop()
    const counts = [400, 500, 500].map((bytes) => {
      reach(bytes)
      clock.pass(100_000)
      pulls.sweep()
      assert.deepEqual(
        waitingPulls(pulls.pulls(), new OfferFilter(), () => false, clock.wallMs()),
        [],
      )
      return [pulls.pulls().length, pulls.needsDownloads()]
    })
    assert.deepEqual(counts.flat(), [1, true, 1, true, 0, false])
  })

  it('is not saved if an excluded tag of its repository was requested, to which its layers may belong', () => {
    const { pulls } = observed()
    for (const tag of ['secret', '1'])
      pulls.requested(reportOf({ method: 'HEAD', path: `/v2/team/app/manifests/${tag}`, status: 404 }))
    pulls.requested(reportOf({ status: 404 }))
    const countWith = (...excluded: RegExp[]) => savedPulls(pulls, new OfferFilter({ excluded })).length
    assert.deepEqual([countWith(), countWith(/:secret$/)], [1, 0])
  })

  it('keeps the totals of a file with no pulls, or with malformed ones', async () => {
    await using folder = await tempFolder('traffic')
    const totals = { sinceMs: 1, local: 0, peers: 7, registry: 8, uploaded: 0 }
    const valid = { registry: 'r.test', repository: 'app', names: [], counted: { [digest]: 1 } }
    const faults = [{ names: 1 }, { registry: 1 }, { counted: undefined }, { counted: { [digest]: -1 } }]
    for (const pulls of [undefined, [null, ...faults.map((fault) => ({ ...valid, ...fault }))]]) {
      await writeFile(join(folder.path, 'traffic'), JSON.stringify({ version: 1, totals, slots: [], pulls }))
      const node = await run(folder.path)
      await node.stop()
      assert.deepEqual([node.totals(), node.pulls.pulls()], [[7, 8], []])
    }
  })
})
