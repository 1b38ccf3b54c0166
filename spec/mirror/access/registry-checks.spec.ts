// Which node requests an image from its registry, and what an incomplete response proves.

import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { hostId } from '../../../lib/adapters/upstream/host-response.ts'
import type { ImageProbe } from '../../../lib/adapters/upstream/registry-client.ts'
import { encodeReport } from '../../../lib/mirror/access/messages.ts'
import { checkPull } from '../../../lib/mirror/access/pull-checks.ts'
import { dayMs } from '../../../lib/mirror/access/rules/latest-response.ts'
import { createImageAccess, type ImageAccessOptions } from '../../../lib/mirror/access/service.ts'
import { fakeCatalog, fakeMember, fakeMembership, recordingLog } from '../../support/fake-cluster.ts'
import { startWorld } from './access-world.ts'
import { blobOf, image, startGranting } from './granting-nodes.ts'

const host = { url: 'https://a.io/v2' }

/** The service of the holder with the lowest peer ID. Only a query that it sends to itself gets a report, which is an outage. */
async function startLeader(t: TestContext, holders: readonly string[]) {
  const { node, state } = await startGranting(t)
  const [own = assert.fail(), ...peers] = holders
    .map((name) => fakeMember(name))
    .sort((a, b) => (a.record.peerId < b.record.peerId ? -1 : 1))
  const script = { probe: { result: 'unknown' } as ImageProbe }
  const service = createImageAccess({
    ...node,
    log: recordingLog(),
    isDeclared: () => false,
    config: { dataDir: node.dir },
    mirrors: () => ({ names: ['a.io'], wildcard: false }),
    rng: { next: () => 0 },
    membership: fakeMembership([{ ...own, self: true }, ...peers]),
    client: {
      allHostsOf: async () => [host],
      hasResponded: () => false,
      probeImage: async () => script.probe,
      checkOutage: async () => 'down',
    },
    catalog: {
      ...fakeCatalog({ registries: ['a.io'] }),
      ...node.catalog,
      hasLocal: () => true,
      localRepositories: () => [image.repository],
      findHolders: () => ({ holders: peers.length, peers: peers.map(({ record }) => record.peerId) }),
    },
    rpc: {
      async request(peerId: string) {
        if (peerId !== own.record.peerId) throw new Error('the peer is unreachable')
        return [encodeReport({ wasReached: true, isRegistryDown: true })]
      },
    },
  } as object as ImageAccessOptions)
  return { service, script, state }
}

it('a node that reaches no peer is not its own witness of an outage', async (t) => {
  const { service } = await startLeader(t, ['a', 'b'])
  assert.equal(await service.images.confirmOutage(image), false)
})

it('the holder with the lowest peer ID finds a block after a day, without waiting for other holders', async (t) => {
  const { service, script, state } = await startLeader(t, ['a', 'b', 'c'])
  async function reasonAfter(elapsedMs: number, probe: ImageProbe) {
    state.nowMs += elapsedMs
    script.probe = probe
    await service.classify()
    return service.images.accessOf(image).reason
  }
  service.storeChanged({
    type: 'snapshot',
    images: [{ namespace: 'k8s.io', name: 'a.io/team/app:1', target: image.digest }],
    blobs: [blobOf(image.digest, 'a.io/team/app')],
  })
  const source = hostId(host)
  try {
    await reasonAfter(0, { result: 'given', served: [image.digest], source })
    assert.equal(await reasonAfter(60_000, script.probe), 'public')
    assert.equal(await reasonAfter(dayMs, { result: 'refused', denial: 'blocked', source }), 'blocked')
  } finally {
    await service.stop()
  }
})

it('neither the registry nor a peer learns the name of an image that is excluded while it waits for its check', async () => {
  await using world = await startWorld(200)
  await world.start({ holds: ['secret:2', 'app:1'] })
  const { images } = await world.start()
  const queried: string[] = []
  const report = images.report.bind(images)
  images.report = (query) => {
    queried.push(query.repository)
    return report(query)
  }
  await world.run(1_000)
  world.state.isHeld = false
  await world.run(3_000)
  assert.deepEqual([world.state.requests, queried], [['app:1'], ['app']])
})

it('a pull borrows no private layers after an inconclusive response', async (t) => {
  const { node } = await startGranting(t)
  await using world = await startWorld('reset')
  const { images } = await world.start()
  const endpoints = { probeImage: async () => ({ result: 'inconclusive' }) as const }
  const check = checkPull(image, { ...node, images, endpoints })
  assert.deepEqual([await check.isPrivate(), check.isServed()], [false, false])
})
