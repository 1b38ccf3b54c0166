import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, test } from 'node:test'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import { defaultRegistryLimits, type RegistryLimits } from '../../../lib/mirror/registry/limits.ts'
import { eventually } from '../../support/eventually.ts'
import { useLoopTime } from '../../support/loop-time.ts'
import { makeTestCluster } from '../../support/test-trust.ts'
import { blobPath, candidateOf, fetchFrom, startPlane, type TestPlane } from './harness.ts'
import { type HostilePeer, startHostilePeer } from './hostile-peer.ts'

useLoopTime()

const body = randomBytes(20_000_000)
let cluster: Map<string, CredentialSet>
let honest: TestPlane
const node = (name: string): CredentialSet => cluster.get(name) as CredentialSet

before(async () => {
  cluster = await makeTestCluster({ nodes: ['asking', 'honest', 'other'].map((name) => ({ name })) })
  honest = await startPlane(node('honest'), { host: '127.0.11.62' })
})

after(async () => {
  await honest?.[Symbol.asyncDispose]()
})

function maxConcurrentUploads(atOnce: number): Partial<RegistryLimits> {
  const { transfer } = defaultRegistryLimits
  return { transfer: { ...transfer, upload: { ...transfer.upload, atOnce } } }
}

function startBusy(): Promise<HostilePeer> {
  return startHostilePeer(node('other'), '127.0.11.63', body, ({ response }) => {
    response.writeHead(429, { 'retry-after': '1', 'content-length': 0 })
    response.end()
  })
}

test('a holder without free upload slots refuses peers, but still serves its own containerd', async () => {
  await using full = await startPlane(node('other'), { host: '127.0.11.64', limits: maxConcurrentUploads(0) })
  const path = blobPath(full.control.local.put(body))
  const refused = await fetchFrom(full.endpoint, node('asking'), path, { headers: { 'starling-hop': '1' } })
  assert.equal(refused.status, 429)
  assert.equal(refused.headers['retry-after'], '1')
  assert.equal((await fetchFrom(full.endpoint, node('asking'), path)).status, 200)
})

test('waits for a newly started holder that is still listing its store', async () => {
  await using asking = await startPlane(node('asking'), { host: '127.0.11.61' })
  await using started = await startPlane(node('other'), { host: '127.0.11.64' })
  const path = blobPath(started.control.local.put(body))
  asking.control.candidates = [candidateOf(node('other'), started.endpoint)]
  const lookup = started.control.lookup.bind(started.control)
  let asked = 0
  started.control.lookup = async (query) => {
    asked += 1
    return asked > 2
      ? lookup(query)
      : {
          found: false,
          registry: undefined,
          miss: 'still-listing',
          detail: 'this node is still scanning its store',
        }
  }
  const answer = await fetchFrom(asking.endpoint, node('asking'), path)
  assert.ok(answer.body.equals(body))
  asked = 0
  assert.equal((await fetchFrom(started.endpoint, node('asking'), path)).status, 503)
})

test('frees an upload slot when the response ends', async () => {
  await using narrow = await startPlane(node('other'), {
    host: '127.0.11.64',
    limits: maxConcurrentUploads(1),
  })
  const path = blobPath(narrow.control.local.put(body))
  for (let round = 0; round < 3; round++) {
    const answer = await fetchFrom(narrow.endpoint, node('asking'), path, {
      headers: { 'starling-hop': '1' },
    })
    assert.equal(answer.status, 200)
  }
})

test('fails over from a busy holder and records it as busy', async () => {
  await using asking = await startPlane(node('asking'), { host: '127.0.11.61' })
  await using busy = await startBusy()
  const path = blobPath(honest.control.local.put(body))
  asking.control.candidates = [
    candidateOf(node('other'), busy.endpoint),
    candidateOf(node('honest'), honest.endpoint),
  ]
  const answer = await fetchFrom(asking.endpoint, node('asking'), path)
  assert.ok(answer.body.equals(body))
  assert.ok(asking.control.transfers.some(({ outcome }) => outcome === 'busy'))
})

test('discovers a new holder while all known holders are busy', async () => {
  await using asking = await startPlane(node('asking'), { host: '127.0.11.61' })
  await using busy = await startBusy()
  const path = blobPath(honest.control.local.put(body))
  asking.control.candidates = [candidateOf(node('other'), busy.endpoint)]
  const pulling = fetchFrom(asking.endpoint, node('asking'), path)
  await eventually(() => busy.seen.requests > 0)
  asking.control.candidates = [candidateOf(node('honest'), honest.endpoint)]
  assert.ok((await pulling).body.equals(body))
})

test('responds 404 after a timeout if all holders stay busy', async () => {
  await using asking = await startPlane(node('asking'), {
    host: '127.0.11.61',
    limits: { openBudgetMs: 500 },
  })
  await using busy = await startBusy()
  asking.control.candidates = [candidateOf(node('other'), busy.endpoint)]
  const answer = await fetchFrom(asking.endpoint, node('asking'), blobPath(honest.control.local.put(body)))
  assert.equal(answer.status, 404)
})

test('downloads from several slow holders in parallel and delivers the data in order', async () => {
  const { transfer } = defaultRegistryLimits
  const limits = { transfer: { ...transfer, upload: { ...transfer.upload, bytesPerSecond: 4 * 2 ** 20 } } }
  await using asking = await startPlane(node('asking'), { host: '127.0.11.61' })
  await using first = await startPlane(node('honest'), { host: '127.0.11.65', limits })
  await using second = await startPlane(node('other'), { host: '127.0.11.64', limits })
  const path = blobPath(first.control.local.put(body))
  second.control.local.put(body)
  asking.control.candidates = [
    candidateOf(node('honest'), first.endpoint),
    candidateOf(node('other'), second.endpoint),
  ]
  const answer = await fetchFrom(asking.endpoint, node('asking'), path)
  assert.ok(answer.body.equals(body))
  const sourcePeers = new Set(
    asking.control.transfers.filter(({ bytes }) => bytes > 0).map(({ peerId }) => peerId),
  )
  assert.equal(sourcePeers.size, 2)
  const fetched = asking.control.transfers.reduce((sum, { bytes }) => sum + bytes, 0)
  assert.ok(fetched < body.length * 1.2, 'nothing much was asked for twice')
})
