import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { type TestContext, test } from 'node:test'
import type { BlobHandle } from '../../../../lib/base/core/content-store.ts'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import type { Candidate } from '../../../../lib/base/core/lookup.ts'
import { mediaTypes } from '../../../../lib/base/core/media-types.ts'
import { blockSizeBytes, LocalMapBuilder } from '../../../../lib/mirror/registry/integrity/local-map.ts'
import { MapFolder } from '../../../../lib/mirror/registry/integrity/map-folder.ts'
import { eventually } from '../../../support/eventually.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { FlightControl } from '../flight-node.ts'
import { blobPath, candidateOf, digestOf, fetchFrom, manifestPath, startPlane } from '../harness.ts'
import { lieAt, startScriptedHolder } from './lying-holders.ts'

const blob = createHash('shake256', { outputLength: 5 * 2 ** 20 + 77 })
  .update('arrival')
  .digest()
const digest = digestOf(blob)
const flippedAt = 3_000_000
const lie = lieAt(blob, flippedAt)
const names = ['a', 'b', 'c', 'liar', 'new']
const cluster = await makeTestCluster({ nodes: names.map((name) => ({ name })) })
const credentialsOf = (name: string) => cluster.get(name) as CredentialSet
const hostOf = (name: string) => `127.0.41.${names.indexOf(name) + 1}`
const asPeer = { 'starling-hop': '1' }

async function startNode(t: TestContext, name: string, stored?: Buffer) {
  const stack = new AsyncDisposableStack()
  t.after(() => stack.disposeAsync())
  const mapsPath = stack.use(await tempFolder('arrival')).path
  const control = Object.assign(new FlightControl(), { damaged: t.mock.fn() })
  const options = { host: hostOf(name), control, mapsPath }
  const { plane, endpoint, metrics } = stack.use(await startPlane(credentialsOf(name), options))
  if (stored !== undefined) control.local.blobs.set(digest, stored)
  const get = (headers = {}, path = blobPath(digest)) =>
    fetchFrom(endpoint, credentialsOf(name), path, { headers })
  const saved = () => new MapFolder(mapsPath).load(digest)
  return {
    control,
    get,
    saved,
    candidate: candidateOf(credentialsOf(name), endpoint),
    sentBytes: () => plane.runningRequests()[0]?.bytes ?? 0,
    hashedBytes: () => metrics.counts.get('starling_integrity_hashed_bytes_total urgent') ?? 0,
    /** Pulls the blob, and commits `bytes` in its place. */
    async receive(from: readonly Candidate[], bytes: Buffer = blob, file: Partial<BlobHandle> = {}) {
      control.candidates = from
      assert.ok((await get()).body.equals(blob))
      await eventually(saved)
      control.local.blobs.set(digest, bytes)
      const reader = control.local.reader()
      const open: typeof reader.open = async (asked) => {
        const handle = await reader.open(asked)
        return handle && { ...handle, stamp: 'committed', ...file }
      }
      plane.setReader({ ...reader, open })
    },
  }
}

async function startLiar(t: TestContext): Promise<Candidate> {
  const script = { parts: lie.bytes, whole: lie.bytes, map: lie.map }
  const liar = await startScriptedHolder(credentialsOf('liar'), hostOf('liar'), blob, script)
  t.after(() => liar[Symbol.asyncDispose]())
  return liar.candidate
}

type Node = Awaited<ReturnType<typeof startNode>>
const holder = async (t: TestContext, name: string) => (await startNode(t, name, blob)).candidate

const arrivals: Record<string, (t: TestContext, node: Node) => Promise<Candidate[]>> = {
  'one holder': async (t) => [await holder(t, 'a')],
  'holders that agree on its pieces': async (t) => [await holder(t, 'a'), await holder(t, 'b')],
  'holders of which one sends a corrupt piece': async (t) => {
    const honest = [await startNode(t, 'a', blob), await startNode(t, 'b', blob)]
    for (const { get } of honest) await get()
    return [await startLiar(t), ...honest.map(({ candidate }) => candidate)]
  },
  'a parent in a flight': async (t, { control }) => {
    const parent = await startNode(t, 'a')
    parent.control.growing.begin(digest, blob, blob.length)
    control.parents = [parent.candidate]
    return []
  },
}

for (const [source, arrange] of Object.entries(arrivals)) {
  test(`serves a blob from ${source}, and its map, without hashing it again`, async (t) => {
    const node = await startNode(t, 'new')
    await node.receive(await arrange(t, node))
    node.control.parents = []
    const expected = new LocalMapBuilder(digest, '', 'digest')
    expected.update(blob)
    assert.deepEqual({ ...(await node.saved()), stamp: '' }, expected.finish())
    assert.ok((await node.get(asPeer)).body.equals(blob))
    assert.equal((await node.get(asPeer, `${blobPath(digest)}&chunk-map=1&pieces=0&hash=0`)).status, 200)
    assert.equal(node.hashedBytes(), 0)
  })
}

for (const [outcome, first, status] of [
  ['keeps the checksums', blob, 200],
  ['keeps no checksums if its first part was corrupt', lie.bytes, 404],
] as const) {
  test(`continues the hash of an interrupted transfer, and ${outcome}`, async (t) => {
    const [node, parent] = [await startNode(t, 'new'), await startNode(t, 'a')]
    const download = parent.control.growing.begin(digest, first, 4_500_000)
    node.control.parents = [parent.candidate]
    const pulling = node.get()
    await eventually(() => node.sentBytes() > 4_200_000)
    node.control.parents = []
    download.state = 'gone'
    assert.equal((await pulling).end, 'early')
    node.control.candidates = [await holder(t, 'b')]
    assert.equal((await node.get({ range: 'bytes=4000001-' })).end, 'complete')
    node.control.local.put(blob)
    assert.equal((await node.get(asPeer, `${blobPath(digest)}&chunk-map=1&pieces=0&hash=0`)).status, status)
  })
}

test('keeps no checksums of corrupt data or of a range', async (t) => {
  const node = await startNode(t, 'new')
  node.control.candidates = [await startLiar(t)]
  assert.equal((await node.get()).end, 'early')
  node.control.candidates = [await holder(t, 'a')]
  assert.equal((await node.get({ range: 'bytes=1-' })).end, 'complete')
  node.control.local.put(blob)
  assert.equal((await node.get(asPeer, `${blobPath(digest)}&chunk-map=1&pieces=0&hash=0`)).status, 404)
})

for (const [damage, bytes, file, sentBytes] of [
  ['bit rot', lie.bytes, {}, flippedAt - (flippedAt % blockSizeBytes)],
  ['a write after its commit', lie.bytes, { isModified: true }, 0],
  ['truncation within its last block', blob.subarray(0, -1), {}, 0],
  ['appended data', Buffer.concat([blob, Buffer.from('x')]), {}, 0],
] as const) {
  test(`withdraws a received blob after ${damage}, and sends no corrupt byte`, async (t) => {
    const node = await startNode(t, 'new')
    await node.receive([await holder(t, 'a')], bytes, file)
    const { status, body } = await eventually(async () => {
      const response = await node.get(asPeer)
      return response.status === 429 ? undefined : response
    })
    assert.ok((status === 200 ? body : Buffer.alloc(0)).equals(blob.subarray(0, sentBytes)))
    assert.ok(node.control.damaged.mock.callCount() > 0)
  })
}

/** Pulls as containerd does, so that the node knows the blob's size. Returns the holders that sent it. */
async function pullImage(node: Node, candidates: readonly Candidate[]): Promise<string[]> {
  const layer = { mediaType: mediaTypes.octetStream, digest, size: blob.length }
  const manifest = { schemaVersion: 2, mediaType: mediaTypes.ociManifest, config: layer, layers: [layer] }
  await node.get({}, manifestPath(node.control.local.put(Buffer.from(JSON.stringify(manifest)))))
  // The distance extends the time for questions, which a busy machine needs.
  node.control.candidates = candidates.map((candidate) => ({ ...candidate, roundTripMs: 2000 }))
  assert.ok((await node.get()).body.equals(blob))
  await eventually(() => node.control.transfers.length > 0)
  return node.control.transfers.map(
    ({ peerId }) => names.find((name) => credentialsOf(name).peerId === peerId) ?? '',
  )
}

test('prefers holders with checksums, and requests each of their maps once', async (t) => {
  const [a, b, c] = [
    await startNode(t, 'a', blob),
    await startNode(t, 'b', blob),
    await startNode(t, 'c', blob),
  ]
  for (const { get } of [b, c]) await get()
  assert.deepEqual(await pullImage(await startNode(t, 'new'), [a.candidate, b.candidate, c.candidate]), ['b'])
  assert.equal(a.hashedBytes(), 0)
  for (const { control } of [a, b, c])
    await eventually(() => control.requests.filter(({ path }) => path.includes('chunk-map')).length === 1)
})

test('prefers no reserve for its checksums', async (t) => {
  const [a, b, c] = [
    await startNode(t, 'a', blob),
    await startNode(t, 'b', blob),
    await startNode(t, 'c', blob),
  ]
  await c.get()
  const senders = await pullImage(await startNode(t, 'new'), [
    a.candidate,
    b.candidate,
    { ...c.candidate, isReserve: true },
  ])
  assert.ok(!senders.includes('c'))
})
