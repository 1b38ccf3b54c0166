import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { hostId } from '../../../lib/adapters/upstream/host-response.ts'
import type { OutageCheck } from '../../../lib/adapters/upstream/outage-check.ts'
import type { ImageProbe } from '../../../lib/adapters/upstream/registry-client.ts'
import type { PeerRpc } from '../../../lib/base/core/messaging.ts'
import { basisOf } from '../../../lib/mirror/access/basis.ts'
import { Endpoints } from '../../../lib/mirror/access/endpoints.ts'
import { decodeReport, type EvidenceReport, encodeQuery } from '../../../lib/mirror/access/messages.ts'
import { OpenImages } from '../../../lib/mirror/access/open-images.ts'
import { createImageAccess, type ImageAccessOptions } from '../../../lib/mirror/access/service.ts'
import type { GivenAccess } from '../../support/access-settings.ts'
import {
  fakeCatalog,
  fakeDigest,
  fakeMember,
  fakeMembership,
  recordingLog,
} from '../../support/fake-cluster.ts'
import { image, manifestOf, refused, served, startGranting } from './granting-nodes.ts'

const manifest = manifestOf(image)
const host = { url: 'https://user:secret@a.io/v2' }
const side = (digest = image.digest) => ({ digest, holders: 1 })
const tags = {
  'a.io/team/app:1': { state: 'agreed', ...side() },
  'a.io/team/app:disputed': { state: 'disputed', sides: [side(), side(fakeDigest('2'))] },
} as const

/** A node whose registry and peers give scripted results. */
async function setUp(t: TestContext, given: GivenAccess = {}) {
  const { node, peer } = await startGranting(t, given)
  const script = {
    probe: { result: 'unknown' } as ImageProbe,
    check: 'down' as OutageCheck,
    checks: 0,
    reports: [] as Partial<EvidenceReport>[],
  }
  const client = {
    allHostsOf: async () => [host],
    hasResponded: () => false,
    probeImage: async () => script.probe,
    async checkOutage() {
      script.checks += 1
      return script.check
    },
  }
  const catalog = {
    ...fakeCatalog({ registries: ['a.io'], tags }),
    ...node.catalog,
    hasLocal: (_: string, digest: string) => digest === image.digest,
  }
  const parts = { ...node, client, catalog, log: recordingLog(), isDeclared: () => false }
  const endpoints = new Endpoints({ ...parts, isLocal: () => false, onChange: () => node.grants.update() })
  const images = new OpenImages({
    ...parts,
    endpoints,
    withdrawals: { stateOf: () => 'served' },
    askPeers: () => script.reports.map(async (report) => ({ wasReached: true, ...report })),
  })
  return { ...parts, peer, script, endpoints, images }
}

for (const [check, isRegistryUp, isRegistryDown] of [
  ['up', true, false],
  ['limited', true, false],
  ['down', false, true],
  ['unclear', false, false],
] as const)
  it(`a witness whose registry is ${check} ${isRegistryDown ? 'confirms an' : 'confirms no'} outage`, async (t) => {
    const { images, script } = await setUp(t)
    script.check = check
    assert.partialDeepStrictEqual(await images.report({ ...image, purpose: 'recheck' }), {
      isRegistryUp,
      isRegistryDown,
      isRegistryLimited: check === 'limited',
    })
  })

it('a peer makes a node request only valid names of mirrored registries, which the cluster holds', async (t) => {
  const node = await setUp(t)
  const handle = t.mock.fn<PeerRpc['handle']>()
  const service = createImageAccess({
    ...node,
    rpc: { handle },
    membership: fakeMembership([]),
    config: { dataDir: node.dir },
    mirrors: () => ({ names: ['a.io'], wildcard: false }),
  } as object as ImageAccessOptions)
  await service.start()
  await service.stop()
  async function isRequested(change: object): Promise<boolean> {
    const [before, respond] = [node.script.checks, handle.mock.calls[0]?.arguments[1] ?? assert.fail()]
    const query = encodeQuery({ ...manifest, purpose: 'recheck', ...change })
    for await (const frame of respond(fakeMember('peer').record.peerId, query)) decodeReport(frame)
    return node.script.checks > before
  }
  const unheld = manifestOf({ ...image, digest: fakeDigest('unheld') })
  const changes = [{}, { repository: '../admin' }, { registry: 'b.io' }, unheld]
  assert.deepEqual(await Array.fromAsync(changes, isRequested), [true, false, false, false])
})

for (const [title, isForOtherNode, kinds] of [
  ["this node's pull keeps its grant", false, ['confirmed']],
  ["a new node's pull leaves no grant", true, []],
] as const)
  it(`${title} for a copy that arrives after the import is gone`, async (t) => {
    const { images, peer, pull, own } = await setUp(t)
    peer.import()
    assert.ok(await images.isOpen(image, isForOtherNode))
    peer.leave()
    pull()
    assert.deepEqual(own(), kinds)
  })

it("a pull that the mirror has declined does not use an earlier pull's grant", async (t) => {
  const { images, peer, pull, own, evidence } = await setUp(t)
  peer.import()
  assert.ok(await images.isOpen(image))
  peer.leave()
  evidence.setVerdict(manifest, refused)
  assert.equal(await images.isOpen(image), false)
  pull()
  assert.deepEqual(own(), [])
})

it('a repository without tags is not open, and a tag depends on its build only if their access differs', async (t) => {
  const { images, peer } = await setUp(t)
  const depends = () => images.dependsOnBuild({ ...image, reference: 'disputed' })
  assert.deepEqual([images.isOpenRepository('a.io', 'unknown'), depends()], [false, false])
  peer.import()
  assert.equal(depends(), true)
  peer.import({ ...image, reference: '2', digest: fakeDigest('2') })
  assert.equal(depends(), false)
})

it("the basis of a public image names its endpoint without that URL's credentials", async (t) => {
  const node = await setUp(t)
  node.pull()
  assert.equal(await basisOf(image, node), undefined)
  node.grants.record(manifest, { ...served, source: undefined })
  assert.deepEqual(await basisOf(image, node), { kind: 'provisional', name: null })
  node.grants.record(manifest, { ...served, source: hostId(host) })
  assert.deepEqual(await basisOf(image, node), { kind: 'endpoint', name: 'https://a.io/v2' })
  node.import()
  assert.deepEqual(await basisOf(image, node), { kind: 'import', name: 'a.io/team/app:1' })
})
