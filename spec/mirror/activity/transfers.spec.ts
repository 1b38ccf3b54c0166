import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { StoreBlob } from '../../../lib/base/core/content-store.ts'
import type { NewEvent } from '../../../lib/mirror/activity/event-log.ts'
import { pullEvents } from '../../../lib/mirror/activity/pull-events.ts'
import { PullLog } from '../../../lib/mirror/activity/pull-log.ts'
import { persistTraffic } from '../../../lib/mirror/activity/traffic-file.ts'
import { TrafficHistory } from '../../../lib/mirror/activity/traffic-history.ts'
import { WarningEvents } from '../../../lib/mirror/activity/warning-events.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { digest, handClock, observed, reportOf } from './observed-log.ts'

describe('transfers', () => {
  it('keep their id after they finish', () => {
    const { transfers, pulls } = observed()
    pulls.answering('1', [reportOf({ running: '1-1', bytes: 10, sizeBytes: 1000 })])
    const [running] = transfers.view().running
    assert.deepEqual([running?.state, running?.bytes, running?.sizeBytes], ['running', 10, 1000])
    pulls.requested(reportOf())
    pulls.requested(reportOf({ running: '1-1' }))
    const { running: none, recent } = transfers.view()
    assert.equal(none.length, 0)
    assert.deepEqual(recent.map(({ id }) => id).sort(), [running?.id, (running?.id ?? 0) + 1])
  })

  it('keep their start times and their order if a thread reports late', () => {
    const { transfers, pulls } = observed()
    pulls.requested(reportOf({ startedAtMs: 2000 }))
    pulls.requested(reportOf({ startedAtMs: 1000 }))
    assert.deepEqual(
      transfers.recent().map(({ startedAt }) => Date.parse(startedAt)),
      [2000, 1000],
    )
  })

  it('keep their order if they start within one millisecond', () => {
    const { transfers, pulls } = observed()
    for (const durationMs of [0.6, 0.3]) pulls.requested(reportOf({ durationMs }))
    const [newest, oldest] = transfers.recent().map(({ id }) => id)
    assert.equal(newest, (oldest ?? 0) + 1)
  })

  it('end when their thread exits', () => {
    const { transfers, pulls } = observed()
    pulls.answering('1', [reportOf({ running: '1-1' })])
    pulls.answering('1', [])
    assert.deepEqual(transfers.view().running, [])
  })

  it('are retained per category, so peer requests cannot evict a miss', () => {
    const { transfers, pulls } = observed()
    pulls.requested(reportOf({ status: 404, reason: 'nobody has it', bytes: 300 }))
    for (let count = 0; count < 5000; count++) pulls.requested(reportOf({ from: 'peer', client: 'node-2' }))
    const { recent } = transfers.view()
    assert.ok(recent.length < 1000)
    const missed = recent.find(({ state }) => state === 'missed')
    assert.deepEqual([missed?.reason, missed?.bytes, missed?.client], ['nobody has it', 0, null])
    assert.equal(recent.find(({ state }) => state === 'done')?.client, 'node-2')
  })
})

it('report the size of a missed blob once containerd has stored it', () => {
  const { transfers, pulls } = observed()
  pulls.requested(reportOf({ status: 404, sizeBytes: 9 }))
  const sizes = () => transfers.recent().map(({ sizeBytes }) => sizeBytes)
  assert.deepEqual(sizes(), [null])
  pulls.stored({ type: 'blob-put', blob: { digest, sizeBytes: 5000, sources: [], children: undefined } })
  assert.deepEqual(sizes(), [5000])
})

it('a failed attempt keeps its outcome after a successful retry', () => {
  const { transfers, pulls } = observed()
  const miss = (startedAtMs: number) =>
    pulls.requested(reportOf({ path: '/v2/team/app/manifests/1', status: 404, startedAtMs }))
  miss(0)
  miss(100_000)
  transfers.registryUnreachable('registry.test', 'refused', 110_000)
  miss(200_000)
  const image = { namespace: 'k8s.io', name: 'registry.test/team/app:1', target: digest }
  pulls.stored({ type: 'image-put', image, blobs: [] })
  assert.deepEqual(
    transfers.recent().map(({ image, registryProblem }) => [image, registryProblem]),
    [
      ['stored', undefined],
      ['absent', 'refused'],
      ['absent', undefined],
    ],
  )
})

describe('the traffic of a node', () => {
  it('is counted exactly once, while the request runs', () => {
    const clock = handClock()
    const history = new TrafficHistory(clock)
    const { pulls } = observed((kind, bytes) => history.add(kind, bytes))
    pulls.answering('1', [reportOf({ running: '1-1', bytes: 400, source: 'peer' })])
    clock.pass(60_000)
    pulls.answering('1', [reportOf({ running: '1-1', bytes: 900, source: 'peer' })])
    pulls.requested(reportOf({ running: '1-1', bytes: 1000, source: 'peer' }))
    pulls.requested(reportOf({ from: 'peer', bytes: 7 }))
    pulls.requested(reportOf({ status: 404, bytes: 300 }))
    const { slots } = history.view()
    assert.deepEqual(
      slots.map(({ neighbours, given, here }) => [neighbours, given, here]),
      [
        [400, 0, 0],
        [600, 7, 0],
      ],
    )
  })

  it('is retained for twelve hours in consecutive slots', () => {
    const clock = handClock()
    const history = new TrafficHistory(clock)
    history.add('local', 1)
    clock.pass(20 * 3_600_000)
    const { slots, stepMs } = history.view()
    assert.equal(slots.length * stepMs, 12 * 3_600_000)
    assert.equal(new Set(slots.map(({ at }) => at)).size, slots.length)
    assert.equal(history.sum(60).local, 0)
  })

  it('survives restarts, and starts from zero after a corrupt file', async () => {
    await using folder = await tempFolder('traffic')
    const clock = handClock()
    const runAfter = async (minutes: number) => {
      clock.pass(minutes * 60_000)
      const history = new TrafficHistory(clock)
      const file = persistTraffic(history, { list: () => [], restore() {} }, folder.path, recordingLog())
      await file.start()
      history.add('peers', 10)
      await file.stop()
      return {
        lastHour: history.sum(60).peers,
        total: history.totals().peers,
        sinceMs: history.totals().sinceMs,
      }
    }
    const { sinceMs } = await runAfter(0)
    assert.deepEqual(await runAfter(30), { lastHour: 20, total: 20, sinceMs })
    assert.deepEqual(await runAfter(45), { lastHour: 20, total: 30, sinceMs })
    assert.deepEqual(await runAfter(5000), { lastHour: 10, total: 40, sinceMs })
    for (const text of ['', 'null', '{"version":1,"totals":{"peers":-1},"slots":[]}']) {
      await writeFile(join(folder.path, 'traffic'), text)
      assert.equal((await runAfter(1)).total, 10)
    }
  })

  it('attributes the unserved bytes of a missed, stored blob to the upstream registry', () => {
    const pulled: string[] = []
    const { pulls: content } = observed((from, bytes) => from !== 'local' && pulled.push(`${from} ${bytes}`))
    const blob: StoreBlob = { digest, sizeBytes: 1000, sources: [], children: undefined }
    content.stored({ type: 'blob-put', blob })
    content.requested(reportOf({ incomplete: true, bytes: 300 }))
    content.requested(reportOf({ status: 404, offset: 300 }))
    content.stored({ type: 'blob-put', blob })
    content.stored({ type: 'blob-put', blob })
    content.requested(reportOf())
    content.stored({ type: 'blob-put', blob })
    assert.deepEqual(pulled, ['registry 700'])
  })
})

describe('events', () => {
  it('summarize a pull in one or two events regardless of its request count', () => {
    const clock = handClock()
    const told: string[] = []
    const pulls = new PullLog(clock)
    pulls.subscribe(pullEvents(({ code, text }) => told.push(`${code}: ${text}`)))
    pulls.requested(reportOf({ method: 'HEAD', path: '/v2/team/app/manifests/1?ns=registry.test' }))
    for (const peer of ['node-2', 'node-3'])
      pulls.requested(reportOf({ source: 'peer', peers: [peer], bytes: 1024 }))
    pulls.requested(reportOf({ status: 404, reason: 'nobody has it', reasonCode: 'no-holder' }))
    pulls.requested(reportOf({ status: 404, reason: 'nobody has it', reasonCode: 'no-holder' }))
    pulls.sweep()
    assert.deepEqual(told, ['missed: registry.test/team/app:1: downloaded from the registry'])
    clock.pass(10_000)
    pulls.answering('1', [reportOf()])
    pulls.sweep()
    assert.equal(told.length, 1)
    clock.pass(10_000)
    pulls.sweep()
    assert.equal(
      told[1],
      'done: registry.test/team/app:1: 2 KiB from node-2, node-3; 2 parts downloaded from the registry',
    )
  })

  it('report the first fault of a pull with its reason, even after a routine miss', () => {
    const events: NewEvent[] = []
    const pulls = new PullLog(handClock())
    pulls.subscribe(pullEvents((event) => events.push(event)))
    for (const reasonCode of ['no-holder', 'holders-failed', 'holders-unusable', 'no-holder'] as const)
      pulls.requested(reportOf({ status: 404, reason: 'node-2', reasonCode }))
    assert.deepEqual(
      events.map(({ code, reasonCode, text }) => [code, reasonCode, text.includes('node-2')]),
      [
        ['missed', 'no-holder', false],
        ['missed', 'holders-failed', true],
      ],
    )
  })

  it('distinguish pulls of one repository by tag', () => {
    const clock = handClock()
    const told: string[] = []
    const pulls = new PullLog(clock)
    pulls.subscribe(pullEvents(({ text }) => told.push(text)))
    pulls.requested(reportOf({ path: '/v2/team/app/manifests/1?ns=registry.test', bytes: 24 }))
    pulls.requested(reportOf({ source: 'peer', peers: ['node-2'], bytes: 1000 }))
    const next = { path: '/v2/team/app/manifests/2?ns=registry.test', status: 404, reason: 'nobody knows it' }
    pulls.requested(reportOf({ ...next, reasonCode: 'unknown-tag' }))
    clock.pass(10_000)
    pulls.sweep()
    assert.deepEqual(told, [
      'registry.test/team/app:1: 1 KiB from node-2',
      'registry.test/team/app:2: tag requested from the registry',
    ])
  })

  it('name the tag of a request that was first reported while it was running', () => {
    const clock = handClock()
    const subjects: string[] = []
    const pulls = new PullLog(clock)
    pulls.subscribe(pullEvents(({ subject }) => subjects.push(subject)))
    for (const tag of ['1', '2']) {
      const path = `/v2/team/app/manifests/${tag}?ns=registry.test`
      const request = reportOf({ method: 'HEAD', path, running: tag })
      pulls.answering('1', [request])
      pulls.requested(request)
      pulls.requested(reportOf({ source: 'peer', peers: ['node-2'], bytes: 1000 }))
    }
    clock.pass(10_000)
    pulls.sweep()
    assert.deepEqual(subjects, ['registry.test/team/app:1', 'registry.test/team/app:2'])
  })

  it('attribute a layer to its original tag while another tag is being pulled', () => {
    const clock = handClock()
    const told: string[] = []
    const pulls = new PullLog(clock)
    pulls.subscribe(pullEvents(({ text }) => told.push(text)))
    const layer = { source: 'peer', peers: ['node-2'], running: '1' } as const
    pulls.requested(reportOf({ path: '/v2/team/app/manifests/1?ns=registry.test', bytes: 24 }))
    pulls.answering('1', [reportOf({ ...layer, bytes: 500 })])
    pulls.requested(reportOf({ path: '/v2/team/app/manifests/2?ns=registry.test', bytes: 24 }))
    pulls.answering('1', [reportOf({ ...layer, bytes: 900 })])
    pulls.requested(reportOf({ ...layer, bytes: 1000 }))
    clock.pass(10_000)
    pulls.sweep()
    assert.deepEqual(told.toSorted(), [
      'registry.test/team/app:1: 1 KiB from node-2',
      'registry.test/team/app:2: 24 B from this node',
    ])
  })

  it('are not emitted when only a count in a warning changes', () => {
    const told: string[] = []
    const warnings = new WarningEvents(({ code, text }) => told.push(`${code} ${text}`))
    const look = (messages: string[]) => warnings.look(messages.map((message) => ({ message })))
    look(['the serving certificate expires in 13 days', 'node-1 does not answer'])
    look(['the serving certificate expires in 12 days', 'node-2 does not answer'])
    assert.deepEqual(told, [
      'raised the serving certificate expires in 13 days',
      'raised node-1 does not answer',
      'raised node-2 does not answer',
      'cleared resolved: node-1 does not answer',
    ])
  })

  it('resolve a failing image only when it no longer fails, whatever its cause and its group', () => {
    const told: string[] = []
    const warnings = new WarningEvents(({ code, text }) => told.push(`${code} ${text.match(/\w:1/g)}`))
    for (const [index, images] of [['a:1'], ['a:1'], ['a:1', 'b:1'], ['b:1']].entries())
      warnings.look([{ message: `${images} for the reason r${index}`, images }])
    assert.deepEqual(told, ['raised a:1', 'raised a:1,b:1', 'cleared a:1'])
  })
})

it('a transfer keeps its target if the logged path is truncated', () => {
  const { transfers, pulls } = observed()
  const report = reportOf({ path: `/v2/${'a'.repeat(240)}/blobs/${digest}` })
  pulls.requested({ ...report, path: report.path.slice(0, 300) })
  assert.equal(transfers.recent()[0]?.target, digest)
})
