import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { EventView, TransferView } from '../../../lib/base/core/activity-view.ts'
import type { NodeView } from '../../../lib/base/core/ops-view.ts'
import { createOpsServer, type OpsServer } from '../../../lib/node/ops/server.ts'
import { recentPulls } from '../../../lib/tools/cli/recent-pulls.ts'
import { fakeNodeView, testDigest } from '../../node/ops/fake-node-view.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { assertMentions } from '../../support/errors.ts'
import { eventually } from '../../support/eventually.ts'
import { endOwned, startOwned } from '../../support/processes.ts'
import { starlingBin } from '../../support/starling-program.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { runCli } from './run-cli.ts'

let folder: TempFolder
let socket = ''
let server: OpsServer
let listeners: ((event: EventView) => void)[] = []

const view = fakeNodeView()
const [told] = view.transfers().recent
const request = (seconds: number, changes: Partial<TransferView>): TransferView => ({
  ...(told as TransferView),
  state: 'done',
  source: 'peer',
  startedAt: new Date(Date.UTC(2026, 0, 1) + seconds * 1000).toISOString(),
  durationMs: 500,
  pull: 1,
  ...changes,
})
const digest = (sign: string) => `sha256:${sign.repeat(64)}`
const event = (id: number, text: string): EventView => ({
  id,
  at: '2026-01-01T00:00:00.000Z',
  kind: 'warning',
  code: 'raised',
  subject: 'disk',
  text,
})

async function start(startedAt: string, events: readonly EventView[]): Promise<void> {
  listeners = []
  const changes: Partial<NodeView> = {
    status: () => ({ ...view.status(), startedAt }),
    follow(listener, after = Number.POSITIVE_INFINITY) {
      for (const kept of events) if (kept.id > after) listener(kept)
      listeners.push(listener)
      return () => {}
    },
  }
  server = createOpsServer({ view: { ...view, ...changes }, socket, log: recordingLog() })
  await server.start()
}

before(async () => {
  folder = await tempFolder('activity')
  socket = join(folder.path, 'ops.sock')
  await start('2026-01-01T00:00:00.000Z', [event(1, 'the disk is\u001b[2J full')])
})
after(async () => {
  await server.stop()
  await folder[Symbol.asyncDispose]()
})

describe('starling explain', () => {
  it('shows a verdict per step, the holders of each blob and recent requests', async () => {
    const { code, stdout } = await runCli('explain', 'docker.io/library/alpine:3', '--socket', socket)
    assert.equal(code, 0)
    assert.match(stdout, /^verdict: +would come from node-2/m)
    assert.match(stdout, /^peer order +ok +node-2 is asked first/m)
    assert.match(stdout, /^manifest +sha256:abababababab +500 B +no +1 +node-2$/m)
    assert.match(stdout, /^2026-\S+ +3 +the registry +no live node of the cluster announces/m)
    const json = await runCli('explain', testDigest, '--socket', socket, '--output', 'json')
    assert.equal(JSON.parse(json.stdout).steps[0].step, 'order')
  })

  it('--last explains why recent pulls used the registry', async () => {
    const { stdout } = await runCli('explain', '--last', '--socket', socket)
    assert.match(stdout, /^2026-\S+ +docker\.io\/library\/alpine:3 +unknown +\? +the registry +no live node/m)
    const json = await runCli('explain', '--last', '1', '--socket', socket, '--output', 'json')
    assert.equal(JSON.parse(json.stdout)[0].missed, 1)
  })

  it('requires either an image or --last', async () => {
    for (const args of [['explain'], ['explain', 'a:1', '--last']]) {
      const { code, stderr } = await runCli(...args, '--socket', socket)
      assert.equal(code, 2)
      assertMentions(stderr, 'starling explain --last')
    }
  })
})

describe('recent pulls', () => {
  it('group related local requests, newest first', () => {
    const pulls = recentPulls([
      request(100, { target: '3', state: 'missed', reason: 'again', pull: 2 }),
      request(3, {
        target: digest('b'),
        state: 'missed',
        reason: 'nobody has it',
        reasonCode: 'no-holder',
        from: [],
        sizeBytes: 50,
      }),
      request(2, { target: digest('a'), bytes: 70, from: ['node-2', 'node-3'] }),
      request(2, { target: digest('c'), bytes: 9, client: 'node-4' }),
      request(1, { target: digest('a'), bytes: 30, from: ['node-2'], state: 'broken' }),
      request(0, { target: '3' }),
    ])
    assert.deepEqual(
      pulls.map(({ startedAt, ...pull }) => pull),
      [
        {
          image: 'docker.io/library/alpine:3',
          state: 'missed',
          result: 'unknown',
          registryProblem: null,
          bytes: 0,
          registryBytes: null,
          from: [],
          parts: 1,
          missed: 1,
          reason: 'again',
          reasonCode: 'no-holder',
          tagReason: null,
        },
        {
          image: 'docker.io/library/alpine:3',
          state: 'missed',
          result: 'unknown',
          registryProblem: null,
          bytes: 100,
          registryBytes: 50,
          from: ['node-2', 'node-3'],
          parts: 2,
          missed: 1,
          reason: 'nobody has it',
          reasonCode: 'no-holder',
          tagReason: null,
        },
      ],
    )
  })

  it('count as served by the cluster if the registry only resolved the tag', () => {
    const [pull] = recentPulls([
      request(1, { target: digest('a'), bytes: 70, from: ['node-2'], reason: 'from node-2' }),
      request(0, { target: '3', state: 'missed', reason: 'the registry decides' }),
    ])
    assert.deepEqual([pull?.state, pull?.missed, pull?.reason], ['done', 0, 'from node-2'])
    assert.equal(pull?.tagReason, 'the registry decides')
  })

  it('have a result that follows from the store and the registry', () => {
    const tag = (image: NonNullable<TransferView['image']>, more = {}) =>
      request(0, { target: '3', state: 'missed', sizeBytes: null, image, ...more })
    const lateLayer = request(300, { target: digest('a'), state: 'missed', sizeBytes: null })
    const outage = { registryProblem: 'refused' }
    for (const [requests, ...expected] of [
      [[tag('stored', outage), lateLayer], 'complete', false],
      [[tag('absent'), lateLayer], 'incomplete', false],
      [[tag('absent', outage)], 'incomplete', true],
      [[tag('present')], 'present', false],
      [[tag('present', outage)], 'incomplete', true],
      [[tag('present'), tag('present', { reasonCode: 'registry-failed' })], 'incomplete', false],
      [[tag('present'), lateLayer], 'incomplete', false],
    ] as const) {
      const results = recentPulls(requests).map((pull) => [pull.result, pull.registryProblem !== null])
      assert.deepEqual(results, [expected])
    }
  })

  it('are named after their tags', () => {
    const pulls = recentPulls([
      request(2, { target: '4', pull: 2 }),
      request(1, { target: digest('a') }),
      request(0, { target: '3' }),
    ])
    assert.deepEqual(
      pulls.map(({ image }) => image),
      ['docker.io/library/alpine:4', 'docker.io/library/alpine:3'],
    )
  })
})

it('a kubelet retry counts as a separate pull', () => {
  const pulls = recentPulls([
    request(4, { target: digest('a'), bytes: 70, from: ['node-2'], pull: 2 }),
    request(3, { target: '3', pull: 2 }),
    request(1, { target: digest('a'), bytes: 30, from: ['node-2'], state: 'broken' }),
    request(0, { target: '3' }),
    request(0, { target: '3' }),
  ])
  assert.deepEqual(
    pulls.map(({ state, bytes }) => [state, bytes]),
    [
      ['done', 70],
      ['broken', 30],
    ],
  )
})

describe('starling events', () => {
  it('prints retained events one per line, as text and JSON', async () => {
    const text = await runCli('events', '--socket', socket)
    assert.deepEqual(text, {
      code: 0,
      stdout: '2026-01-01T00:00:00.000Z  warning  the disk is\ufffd[2J full\n',
      stderr: '',
    })
    const json = await runCli('events', '--socket', socket, '--output', 'json')
    assert.deepEqual(
      json.stdout
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line).id),
      [1],
    )
  })

  it('--follow reports a disconnect and resumes after the node restarts', async () => {
    const child = startOwned(process.execPath, [starlingBin, 'events', '--follow', '--socket', socket])
    const texts = { stdout: '', stderr: '' }
    for (const name of ['stdout', 'stderr'] as const) {
      child[name]?.setEncoding('utf8').on('data', (part: string) => {
        texts[name] += part
      })
    }
    const sees = (name: 'stdout' | 'stderr', expected: RegExp) =>
      eventually(() => expected.test(texts[name]), { timeoutMs: 30_000, what: `${expected} in ${name}` })
    try {
      await sees('stdout', /full\n/)
      await eventually(() => listeners.length > 0)
      for (const listener of listeners) listener(event(7, 'live'))
      await sees('stdout', /live\n/)
      await server.stop()
      await sees('stderr', /^disconnected from the node: .*; reconnecting\n/)
      await start('2026-01-02T00:00:00.000Z', [event(1, 'of the next run')])
      await sees('stderr', /\nreconnected to the node\n$/)
      await sees('stdout', /of the next run\n/)
      assert.equal(texts.stdout.split('\n').length, 4)
    } finally {
      await endOwned(child)
    }
  })
})
