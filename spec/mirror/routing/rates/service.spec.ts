import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import type { StoreBlob } from '../../../../lib/base/core/content-store.ts'
import type { PeerRpc } from '../../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import { sourcePolicy } from '../../../../lib/mirror/routing/ranking/policy.ts'
import { ratesFile } from '../../../../lib/mirror/routing/rates/file.ts'
import { ImportedBlobs } from '../../../../lib/mirror/routing/rates/imported-blobs.ts'
import { RateService } from '../../../../lib/mirror/routing/rates/service.ts'
import { eventually } from '../../../support/eventually.ts'
import { fakeDigest, fakeMember, recordingLog } from '../../../support/fake-cluster.ts'
import { tempFolder } from '../../../support/temp-folder.ts'

const registry = 'registry.test'
const blob = { registry, repository: 'team/app', digest: fakeDigest('layer') }
const names = ['a', 'b', 'c', 'd', 'far']
const members = names.map((name) => fakeMember(name, { zone: name === 'far' ? 'far' : '' }))
const idOf = (name: string) => fakeMember(name).record.peerId

/** Nodes on an in-memory network. One that was never started is like a node of 0.3.0, which lacks the protocol. */
function network() {
  const time = { monotonicMs: 1000, wallMs: 1_800_000_000_000 }
  const handlers = new Map<PeerId, Parameters<PeerRpc['handle']>[1]>()
  async function start(name: string, dataDir?: string) {
    const get = (peerId: PeerId) => members.find(({ record }) => record.peerId === peerId)
    const service = new RateService({
      membership: { get, members: () => members, self: () => get(idOf(name)) ?? assert.fail() },
      rpc: {
        handle: (_, handler) => void handlers.set(idOf(name), handler),
        request: (to, _, frame) =>
          Array.fromAsync((handlers.get(to) ?? assert.fail)(idOf(name) as never, frame)),
      },
      file: dataDir ? ratesFile(dataDir, recordingLog()) : { load: async () => [], save: async () => {} },
      originOf: async () => ({ isImported: name === 'far' }),
      clock: { monotonicMs: () => time.monotonicMs, wallMs: () => time.wallMs },
    })
    await service.start()
    const measure = (bytesPerSecond: number) =>
      service.measured({
        registry,
        bytesPerSecond,
        isMeasured: true,
        endMs: time.monotonicMs,
        durationMs: 5000,
      })
    const known = () => service.samples(registry).map(({ node, bytesPerSecond }) => [node, bytesPerSecond])
    return { service, measure, known }
  }
  const hang = (name: string) =>
    handlers.set(idOf(name), async function* () {
      yield await new Promise<Uint8Array>(() => {})
    })
  return { time, start, hang }
}

test("a node's rate reaches its zone through the coordinator, and no other zone", async () => {
  const { time, start } = network()
  const [a, b, , , far] = await Promise.all(names.map((name) => start(name)))
  assert.ok(a && b && far)
  a.measure(1000)
  time.monotonicMs += 5000
  await eventually(async () => {
    await b.service.exchange(registry, false)
    return b.known().length > 0
  })
  assert.deepEqual(b.known(), [[idOf('a'), 1000]])
  assert.equal((await b.service.askHolder(idOf('far'), blob)).isImported, true)
  await far.service.askHolder(idOf('a'), blob)
  assert.deepEqual(far.known(), [])
})

test('one node at a time may run a trial, until it ends that or its time is up', async () => {
  const { time, start } = network()
  const [a, b] = await Promise.all(names.map(async (name) => (await start(name)).service))
  assert.ok(a && b)
  assert.deepEqual([await a.exchange(registry, true), await b.exchange(registry, true)], [true, false])
  await b.exchange(registry, false)
  assert.equal(await b.exchange(registry, true), false)
  await a.exchange(registry, false)
  assert.deepEqual([await b.exchange(registry, true), await a.exchange(registry, true)], [true, false])
  time.monotonicMs += sourcePolicy.trialMs
  assert.equal(await a.exchange(registry, true), true)
})

test('the nodes that were refused a trial learn its faster rate without another request', async () => {
  const { time, start } = network()
  const [a, b, c] = await Promise.all(names.map((name) => start(name)))
  assert.ok(a && b && c)
  const against = idOf('d')
  for (const { service } of [a, b, c]) await service.beginTrial(registry, against, true)
  const rate = { bytesPerSecond: 9000, isMeasured: false, endMs: time.monotonicMs, durationMs: 50 }
  a.service.measured({ registry, ...rate, against, isFaster: true })
  await a.service.endTrial(registry, against)
  for (const { known } of [b, c]) assert.deepEqual(await eventually(() => known()[0]), [idOf('a'), 9000])
})

test('a cheap and an expensive trial exclude each other, whichever peer is slow', async () => {
  const { start } = network()
  const [a, b] = await Promise.all(names.map(async (name) => (await start(name)).service))
  assert.ok(a && b)
  for (const suspect of names.map(idOf)) {
    for (const isCheap of [true, false]) {
      const granted: boolean[] = [await a.beginTrial(registry, suspect, isCheap)]
      granted.push(await b.beginTrial(registry, suspect, !isCheap))
      await a.endTrial(registry, suspect)
      granted.push(await b.beginTrial(registry, suspect, !isCheap))
      await b.endTrial(registry, suspect)
      assert.deepEqual(granted, [true, false, true])
    }
  }
})

test('a trial does not wait for the slow holder, whichever node coordinates', {
  timeout: 10_000,
}, async () => {
  for (const holder of ['a', 'b', 'c', 'd']) {
    const { start, hang } = network()
    const nodes = await Promise.all(names.filter((name) => name !== holder).map((name) => start(name)))
    hang(holder)
    const granted: boolean[] = []
    for (const { service } of nodes.slice(0, 2))
      granted.push(await service.beginTrial(registry, idOf(holder), false, true))
    assert.deepEqual(granted, [true, false])
  }
})

test('a node whose peers lack the protocol may run a trial', async () => {
  for (const name of names)
    assert.equal(await (await network().start(name)).service.exchange(registry, true), true)
})

test('rates survive a restart with their age, and expire after a week', async () => {
  await using folder = await tempFolder('rates')
  const { time, start } = network()
  const before = await start('a', folder.path)
  before.measure(1000)
  await before.service.stop()
  Object.assign(time, { monotonicMs: 50, wallMs: time.wallMs + sourcePolicy.rateAgeMs - 1000 })
  const after = await start('a', folder.path)
  assert.deepEqual(after.known(), [[idOf('a'), 1000]])
  time.monotonicMs += 1000
  assert.deepEqual(after.known(), [])
})

test('a damaged file is discarded', async () => {
  await using folder = await tempFolder('rates')
  for (const text of [
    '{',
    '{"version":2,"rates":[]}',
    '{"version":1,"rates":[{"registry":"registry.test"}]}',
  ]) {
    await writeFile(join(folder.path, 'registry-rates'), text)
    assert.deepEqual((await network().start('a', folder.path)).known(), [])
  }
})

test('the layers of an imported image count as imported, and those of a pulled one do not', () => {
  const blobOf = (name: string, sources: string[], child?: string): StoreBlob => ({
    digest: fakeDigest(name),
    sizeBytes: 1,
    sources,
    children: child === undefined ? undefined : [fakeDigest(child)],
  })
  const imported = new ImportedBlobs()
  imported.storeChanged({
    type: 'snapshot',
    images: ['imported', 'pulled'].map((name) => ({
      namespace: 'k8s.io',
      name: `${registry}/${name}:1`,
      target: fakeDigest(name),
    })),
    blobs: [
      blobOf('imported', [], 'a'),
      blobOf('a', []),
      blobOf('pulled', [registry], 'b'),
      blobOf('b', [registry]),
    ],
  })
  assert.deepEqual([imported.has(fakeDigest('a')), imported.has(fakeDigest('b'))], [true, false])
  imported.storeChanged({ type: 'blob-deleted', digest: fakeDigest('a') })
  assert.equal(imported.has(fakeDigest('a')), false)
})
