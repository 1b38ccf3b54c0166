import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MessageChannel } from 'node:worker_threads'
import type {
  LookupAnswer,
  RegistryControl,
  RequestReport,
  TransferProgress,
  TransferReport,
} from '../../../../lib/base/core/lookup.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import {
  createControlClient,
  createStallFlag,
  serveControl,
} from '../../../../lib/mirror/registry/threads/control-channel.ts'
import { eventually } from '../../../support/eventually.ts'
import { digestOf, SpecControl } from '../harness.ts'

const peerId = 'peer' as PeerId
const digest = digestOf(new Uint8Array())
const query = {
  registry: undefined,
  target: { kind: 'digest', repository: 'a', digest },
  from: 'containerd',
} as const
const report: RequestReport = {
  method: 'GET',
  path: '/v2/',
  registry: undefined,
  status: 200,
  source: 'none',
  reason: '',
  reasonCode: 'metadata',
  peers: [],
  bytes: 0,
  durationMs: 0,
  startedAtMs: 0,
  incomplete: false,
  from: 'containerd',
  client: undefined,
}

function channel(
  control: RegistryControl,
  options: {
    timeoutMs?: number
    claimTimeoutMs?: number
    maxInFlight?: number
    onDropped?: (count: number) => void
  } = {},
) {
  const { port1, port2 } = new MessageChannel()
  const stall = createStallFlag()
  const end = serveControl(port1, control, stall, options.onDropped)
  const { timeoutMs = 1000, claimTimeoutMs = timeoutMs, maxInFlight = 10 } = options
  const client = createControlClient(port2, { stall, timeoutMs, claimTimeoutMs, maxInFlight })
  return {
    client,
    end,
    [Symbol.dispose]: () => {
      client.close()
      end()
    },
  }
}

test('matches out-of-order responses to their requests', async () => {
  const control = new SpecControl()
  const gates: (() => void)[] = []
  const slow = Object.assign(Object.create(control) as SpecControl, {
    list: async (question: { repository: string | undefined }) => {
      if (question.repository === 'first') await new Promise<void>((resolve) => gates.push(resolve))
      return { found: true, registry: 'r', names: [question.repository] } as never
    },
  })
  using pair = channel(slow)
  const first = pair.client.list({ from: 'containerd', registry: undefined, repository: 'first' })
  const second = await pair.client.list({ from: 'containerd', registry: undefined, repository: 'second' })
  assert.deepEqual(second, { found: true, registry: 'r', names: ['second'] })
  gates[0]?.()
  assert.deepEqual(await first, { found: true, registry: 'r', names: ['first'] })
})

test('rejects a request if the control plane times out, fails or has too many pending', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const control = new SpecControl()
  const silent = Object.assign(Object.create(control) as SpecControl, {
    lookup: () => new Promise<LookupAnswer>(() => {}),
    list: () => Promise.reject(new Error('the catalog is on fire')),
  })
  using pair = channel(silent, { timeoutMs: 30, maxInFlight: 1 })
  const waiting = pair.client.lookup(query)
  await assert.rejects(
    pair.client.list({ from: 'containerd', registry: undefined, repository: undefined }),
    /too many lookups/,
  )
  t.mock.timers.tick(30)
  await assert.rejects(waiting, { code: 'INTERNAL', message: /0\.03 s/ })
  t.mock.timers.reset()
  await eventually(() =>
    assert
      .rejects(
        pair.client.list({ from: 'containerd', registry: undefined, repository: undefined }),
        /on fire/,
      )
      .then(() => true),
  )
})

test('after one timeout, every worker declines its calls until the main thread runs again', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const stall = createStallFlag()
  const workers = [new MessageChannel(), new MessageChannel()].map(({ port1, port2 }) => ({
    port: port1,
    client: createControlClient(port2, { stall, timeoutMs: 10_000, maxInFlight: 10 }),
  }))
  t.after(() => workers.map(({ client }) => client.close()))
  const first = workers[0]?.client.lookup(query)
  t.mock.timers.tick(10_000)
  await assert.rejects(async () => first, { code: 'INTERNAL' })
  for (const { client } of workers) await assert.rejects(client.lookup(query), { code: 'INTERNAL' })
  t.mock.timers.reset()
  for (const { port } of workers) t.after(serveControl(port, new SpecControl(), stall))
  for (const { client } of workers) await eventually(() => client.lookup(query))
})

test('a call that times out while the main thread responds to others declines no further call', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const slow = Object.assign(Object.create(new SpecControl()) as SpecControl, {
    lookup: () => new Promise<LookupAnswer>(() => {}),
  })
  using pair = channel(slow, { timeoutMs: 10_000 })
  const waiting = pair.client.lookup(query)
  await pair.client.isOffline('r')
  t.mock.timers.tick(10_000)
  await assert.rejects(waiting, { code: 'INTERNAL' })
  assert.equal(await pair.client.isOffline('r'), false)
})

test('a lookup that claims a blob has a longer timeout', async () => {
  const silent = Object.assign(Object.create(new SpecControl()) as SpecControl, {
    lookup: () => new Promise<LookupAnswer>(() => {}),
  })
  using pair = channel(silent, { timeoutMs: 30, claimTimeoutMs: 60 })
  await assert.rejects(pair.client.lookup({ ...query, claim: { lost: [] } }), {
    code: 'INTERNAL',
    message: /0\.06 s/,
  })
})

test('forwards reports, and drops and counts request reports when the queue is full', async () => {
  const control = new SpecControl()
  let dropped = 0
  using pair = channel(control, { onDropped: (count) => (dropped += count) })
  for (let index = 0; index < 5000; index++) pair.client.requested(report)
  pair.client.missing(digest)
  await eventually(() => control.lost.length === 1)
  assert.equal(control.requests.length, 4096)
  await eventually(() => {
    pair.client.requested(report)
    return dropped === 904
  })
})

test("reports a worker's open transfers as cancelled when its channel closes", async () => {
  const control = new SpecControl()
  const pair = channel(control)
  const ended: TransferReport = { peerId, outcome: 'complete', bytes: 1, durationMs: 1 }
  for (let index = 0; index < 3; index++) pair.client.transferStarted(peerId)
  pair.client.transferred(ended)
  await eventually(() => control.transfers.length === 1)
  pair.client.close()
  pair.end()
  pair.end()
  assert.equal(control.running, 0)
  assert.deepEqual(
    control.transfers.map(({ outcome }) => outcome),
    ['complete', 'cancelled', 'cancelled'],
  )
})

test('a burst of progress reports is handled in order, and does not occupy one turn of the event loop', async () => {
  const offsets = Array.from({ length: 64 }, (_, index) => index)
  const handled: number[] = []
  const inFirstTurn = Promise.withResolvers<number>()
  const control = new SpecControl()
  control.progressed = async ({ offset }) => {
    if (handled.push(offset) === 1) setImmediate(() => inFirstTurn.resolve(handled.length))
    return { action: 'stay', isFlowing: true }
  }
  using opened = channel(control, { maxInFlight: offsets.length })
  await Promise.all(offsets.map((offset) => opened.client.progressed({ offset } as TransferProgress)))
  assert.deepEqual(handled, offsets)
  assert.ok((await inFirstTurn.promise) <= offsets.length / 4)
})

test("a pull's first lookup outlasts the timeout while the main thread runs, unlike a peer's", async () => {
  const outage = Promise.withResolvers<LookupAnswer>()
  using pair = channel(Object.assign(new SpecControl(), { lookup: () => outage.promise }), {
    timeoutMs: 4_000,
  })
  const waiting = pair.client.lookup({ ...query, head: true })
  await assert.rejects(pair.client.lookup({ ...query, head: true, from: 'peer' }), { code: 'INTERNAL' })
  outage.resolve({ found: false, registry: 'r.test', miss: 'no-holder', detail: '' })
  assert.equal((await waiting).found, false)
})
