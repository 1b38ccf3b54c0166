import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { afterEach, before, beforeEach, test } from 'node:test'
import { normaliseTransfer } from '../../../../lib/base/config/transfer-section.ts'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import { foundIn } from '../../../../lib/base/core/lookup.ts'
import { heldTailSizeBytes } from '../../../../lib/base/core/spool.ts'
import { elapse } from '../../../support/elapse.ts'
import { eventually } from '../../../support/eventually.ts'
import { isMeasuring, measure } from '../../../support/limits.ts'
import { useLoopTime } from '../../../support/loop-time.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { FlightControl } from '../flight-node.ts'
import {
  blobPath,
  type ClientAnswer,
  candidateOf,
  digestOf,
  fetchFrom,
  registry,
  startIdle,
  startPlane,
  type TestPlane,
} from '../harness.ts'

// The benchmark's limit is on real time.
if (!isMeasuring) useLoopTime()

const limits = { flightCeilingMs: 1500, headersAfterMs: 100 }
const bytes = randomBytes(6_000_000)
const digest = digestOf(bytes)
const half = 3_000_000

let cluster: Map<string, CredentialSet>
let planes: AsyncDisposableStack
let parents: { readonly control: FlightControl; readonly plane: TestPlane; readonly name: string }[] = []
let asking: TestPlane
let control: FlightControl
const node = (name: string): CredentialSet => cluster.get(name) as CredentialSet

before(async () => {
  cluster = await makeTestCluster({ nodes: ['asking', 'first', 'second'].map((name) => ({ name })) })
})

beforeEach(async () => {
  planes = new AsyncDisposableStack()
  parents = []
  for (const [index, name] of ['first', 'second'].entries()) {
    const own = new FlightControl()
    const plane = planes.use(
      await startPlane(node(name), { host: `127.0.31.${index + 2}`, control: own, limits }),
    )
    parents.push({ control: own, plane, name })
  }
  control = new FlightControl()
  control.parents = parents.map(({ name, plane }) => candidateOf(node(name), plane.endpoint))
  asking = planes.use(await startPlane(node('asking'), { host: '127.0.31.1', control, limits }))
})

afterEach(() => planes.disposeAsync())

function pull(range?: string, of = digest): Promise<ClientAnswer> {
  const headers = range === undefined ? {} : { range }
  return fetchFrom(asking.endpoint, node('asking'), blobPath(of), { headers })
}

function download(index: number, reachedBytes: number, body: Uint8Array = bytes, of = digest) {
  const parent = parents[index]
  assert.ok(parent)
  return parent.control.growing.begin(of, body, reachedBytes)
}

/** Bytes of the blob that the parents have sent. */
const sent = () =>
  parents.flatMap(({ control: { requests } }) =>
    requests.flatMap((request) => (request.status < 300 ? [request.bytes] : [])),
  )

test('a follower streams a blob while its parent is still downloading it', async () => {
  const growing = download(0, 0)
  const answer = pull()
  for (let reached = 500_000; reached <= bytes.length; reached += 500_000) {
    await elapse(30, "the pace of the parent's download")
    growing.reachedBytes = reached
  }
  growing.state = 'done'
  const { status, body, end, headers } = await answer
  assert.deepEqual([status, end, headers['content-length']], [200, 'complete', String(bytes.length)])
  assert.equal(digestOf(body), digest)
  await eventually(() => control.requests.length === 1)
  assert.deepEqual(
    [control.requests[0]?.reasonCode, control.requests[0]?.peers],
    ['shared-download', ['first']],
  )
  assert.equal(control.notes.filter(({ what }) => what === 'ended')[0]?.bytes, bytes.length)
})

test('a parent serves data in transit from memory before its file contains it', async () => {
  const [, middle] = parents
  assert.ok(middle)
  const growing = download(0, half)
  const there = download(1, 0)
  middle.control.parents = control.parents.slice(0, 1)
  control.parents = control.parents.slice(1)
  // The catalog does not list a blob that a node is still downloading.
  const own = fetchFrom(middle.plane.endpoint, node('second'), blobPath(digest))
  const child = pull()
  const { counts } = middle.plane.metrics
  await eventually(() => middle.control.progress.length > 0 && control.progress.length > 0)
  growing.reachedBytes = bytes.length
  growing.state = 'done'
  const answers = [await own]
  // A child that falls behind the memory buffer continues from the file.
  there.reachedBytes = bytes.length
  there.state = 'done'
  answers.push(await child)
  for (const { status, end, body } of answers) {
    assert.deepEqual([status, end], [200, 'complete'])
    assert.equal(digestOf(body), digest)
  }
  await eventually(() => (counts.get('starling_flight_given_bytes_total memory') ?? 0) > 0)
})

/** Whether the response is a 404 or a truncated prefix of the first parent's data. */
function isLeft({ status, end, body }: ClientAnswer): boolean {
  if (status === 404) return true
  return end === 'early' && body.length <= half && body.equals(bytes.subarray(0, body.length))
}

test('a child gets a valid prefix or a 404 when its parent loses its own parent', async () => {
  const [, middle] = parents
  assert.ok(middle)
  const growing = download(0, half)
  const there = download(1, 0)
  middle.control.parents = control.parents.slice(0, 1)
  const [first, second] = control.parents
  assert.ok(first && second)
  control.parents = [second]
  const own = fetchFrom(middle.plane.endpoint, node('second'), blobPath(digest))
  const child = pull()
  await eventually(() => control.progress.length > 0)
  growing.state = 'gone'
  assert.ok(isLeft(await own))
  there.state = 'gone'
  assert.ok(isLeft(await child))
})

test('the download rate limit applies to flights', async () => {
  download(0, bytes.length).state = 'done'
  const transfer = normaliseTransfer({ download: { rate: '3MB/s' } })
  const slow = await startPlane(node('asking'), {
    host: '127.0.31.4',
    control,
    limits: { ...limits, transfer },
  })
  planes.use(slow)
  const startedMs = performance.now()
  const { end } = await fetchFrom(slow.endpoint, node('asking'), blobPath(digest))
  assert.equal(end, 'complete')
  assert.ok(performance.now() - startedMs > 500)
})

test('reports the current offset to the control plane while streaming from a parent', async () => {
  for (const range of [undefined, 'bytes=1000000-']) {
    const growing = download(0, half)
    const answer = pull(range)
    await eventually(() => control.progress.some(({ offset, isParent }) => isParent && offset === half))
    growing.reachedBytes = bytes.length
    growing.state = 'done'
    assert.equal((await answer).end, 'complete')
    control.progress.length = 0
  }
})

test('a range request waits until the parent has downloaded the range', async () => {
  const growing = download(0, half)
  const answer = pull('bytes=5000000-5000099')
  await eventually(() => growing.looks >= 2, { what: 'the parent waits for the range' })
  growing.reachedBytes = bytes.length
  const { status, body } = await answer
  assert.equal(status, 206)
  assert.deepEqual(body, bytes.subarray(5_000_000, 5_000_100))
})

test('resumes from the next parent within the same response when a parent gives up', async () => {
  const growing = download(0, half)
  const next = download(1, bytes.length)
  next.state = 'done'
  const answer = pull()
  await eventually(() => control.progress.length > 0)
  growing.state = 'gone'
  const { status, body, end } = await answer
  assert.deepEqual([status, end], [200, 'complete'])
  assert.equal(digestOf(body), digest)
  await eventually(() => sent().length === 2)
  // The next parent resends the data that was in transit, and little more.
  assert.ok((sent()[1] ?? 0) >= bytes.length - half && (sent()[1] ?? 0) < bytes.length, String(sent()))
  assert.equal(parents[0]?.control.requests.length, 1, 'who gave up is not asked once more')
})

test('leaves a parent that is reported lost, even if its connection is still open', async () => {
  download(0, half)
  download(1, bytes.length).state = 'done'
  const answer = pull()
  await eventually(() => control.progress.length > 0)
  control.lostParents.add(node('first').peerId)
  const { body, end } = await answer
  assert.equal(end, 'complete')
  assert.equal(digestOf(body), digest)
})

test('ends the body with FIN when no parent remains, and responds 404 to the resume', async () => {
  const growing = download(0, half)
  control.parents = control.parents.slice(0, 1)
  const answer = pull()
  await eventually(() => control.progress.length > 0)
  growing.state = 'gone'
  parents[0]?.control.growing.downloads.delete(digest)
  const { status, body, end } = await answer
  assert.deepEqual([status, end], [200, 'early'])
  assert.ok(body.length > 0 && body.length <= half, `${body.length} bytes`)
  control.parents = []
  assert.equal((await pull(`bytes=${body.length}-`)).status, 404)
})

test('times out a download that never starts or that stalls', async () => {
  const growing = download(0, 0)
  control.parents = control.parents.slice(0, 1)
  const startedMs = performance.now()
  assert.equal((await pull()).status, 404)
  growing.reachedBytes = half
  assert.deepEqual((await pull()).end, 'early')
  measure('two timeouts of a flight (ms)', performance.now() - startedMs, {
    below: 4 * limits.flightCeilingMs,
  })
})

for (const [userAgent, start] of [
  ['containerd/2.1.4', 0],
  ['containerd/2.3.4', 0],
  ['containerd/2.3.4', half],
] as const) {
  test(`${userAgent} gets the headers for offset ${start} before the parent has data, and then the body`, async () => {
    const growing = download(0, 0)
    control.earlySizeBytes = bytes.length
    const headers = { 'user-agent': userAgent, ...(start > 0 && { range: `bytes=${start}-` }) }
    await using client = await startIdle(asking.endpoint, node('asking'), blobPath(digest), headers)
    assert.equal(client.status, start > 0 ? 206 : 200)
    Object.assign(growing, { reachedBytes: bytes.length, state: 'done' })
    assert.ok((await client.read()).equals(bytes.subarray(start)))
  })
}

for (const [says, userAgent, sizeBytes, expected] of [
  ['a response with early headers is truncated', 'containerd/2.3.4', bytes.length, [200, 'early']],
  [
    'containerd gets 404 if it cannot afford an empty response',
    'containerd/2.3.4',
    undefined,
    [404, 'complete'],
  ],
  ['a client that cannot resume gets 404', 'curl/8.5.0', bytes.length, [404, 'complete']],
] as const) {
  test(`when the last parent is lost before any data, ${says}`, async () => {
    download(0, 0)
    control.parents = control.parents.slice(0, 1)
    control.earlySizeBytes = sizeBytes
    control.lostParents.add(node('first').peerId)
    const headers = { 'user-agent': userAgent }
    const { status, end } = await fetchFrom(asking.endpoint, node('asking'), blobPath(digest), { headers })
    assert.deepEqual([status, end], expected)
  })
}

test('sends no data after early headers that announced another size', async () => {
  const growing = download(0, 0)
  control.earlySizeBytes = half
  const headers = { 'user-agent': 'containerd/2.3.4' }
  const answer = fetchFrom(asking.endpoint, node('asking'), blobPath(digest), { headers })
  await eventually(() => control.progress.length > 0)
  Object.assign(growing, { reachedBytes: bytes.length, state: 'done' })
  const { end, body } = await answer
  assert.deepEqual([end, body.length], ['early', 0])
})

test('withholds the tail of a corrupt body and notifies the control plane', async () => {
  const spoiled = Buffer.from(bytes)
  spoiled[10] = (spoiled[10] ?? 0) ^ 1
  download(0, bytes.length, spoiled).state = 'done'
  const { status, body, end } = await pull()
  assert.deepEqual([status, end, body.length], [200, 'early', bytes.length - heldTailSizeBytes])
  assert.deepEqual(
    control.notes.filter(({ what }) => what === 'wrong').map(({ parent }) => parent),
    [node('first').peerId],
  )
})

test('responds 404 for a small corrupt blob', async () => {
  const small = randomBytes(1000)
  download(0, small.length, randomBytes(1000), digestOf(small)).state = 'done'
  assert.equal((await pull(undefined, digestOf(small))).status, 404)
})

test('serves a partial download to peers only while it is in progress', async () => {
  const [parent] = parents
  const growing = download(0, half)
  const ask = () =>
    fetchFrom(parent?.plane.endpoint as never, node('asking'), blobPath(digest), {
      headers: { 'starling-hop': '1', range: 'bytes=0-99' },
    })
  assert.deepEqual((await ask()).body, bytes.subarray(0, 100))
  growing.state = 'gone'
  assert.equal((await ask()).status, 404)
  parent?.control.growing.downloads.delete(digest)
  assert.equal((await ask()).status, 404)
})

test('a request whose holders have all failed joins a shared download instead of falling back', async (t) => {
  const [holder, parent] = control.parents
  assert.ok(holder && parent)
  download(1, bytes.length).state = 'done'
  const lookup = t.mock.method(control, 'lookup')
  lookup.mock.mockImplementationOnce(async () => foundIn('holders', { registry, digest }, [holder]))
  const { status, body } = await pull()
  assert.deepEqual([status, digestOf(body)], [200, digest])
  assert.deepEqual(lookup.mock.calls.at(-1)?.arguments[0].claim?.lost, [holder.peer.peerId])
})
