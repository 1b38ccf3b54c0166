import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { hostId } from '../../../lib/adapters/upstream/host-response.ts'
import type { ImageProbe } from '../../../lib/adapters/upstream/registry-client.ts'
import type { UpstreamHost } from '../../../lib/base/core/upstream-host.ts'
import { AccessProbes } from '../../../lib/mirror/access/access-probes.ts'
import { absentRepository, Endpoints } from '../../../lib/mirror/access/endpoints.ts'
import { Evidence, isWithholding } from '../../../lib/mirror/access/evidence.ts'
import type { EvidenceReport } from '../../../lib/mirror/access/messages.ts'
import { SharedEvidence } from '../../../lib/mirror/access/shared-evidence.ts'
import { denialIn, keyOf, supersedes } from '../../../lib/mirror/access/verdict.ts'
import { fakeDigest, recordingLog } from '../../support/fake-cluster.ts'
import { image, manifestOf, refused, served, startGranting } from './granting-nodes.ts'

const manifest = manifestOf(image)
const verdicts = {
  public: served,
  'unverified public': { ...served, isVerified: false },
  private: refused,
  'unverified private': { ...refused, isVerified: false },
}

for (const [next, known, wins] of [
  ['public', 'public', 'if it is newer'],
  ['public', 'private', 'if it is newer'],
  ['public', 'unverified private', 'if it is newer'],
  ['public', 'unverified public', 'always'],
  ['private', 'public', 'unless it is older'],
  ['private', 'private', 'unless it is older'],
  ['private', 'unverified public', 'always'],
  ['unverified public', 'public', 'never'],
  ['unverified public', 'private', 'never'],
  ['unverified public', 'unverified private', 'if it is newer'],
  ['unverified private', 'private', 'never'],
  ['unverified private', 'public', 'unless it is older'],
  ['unverified private', 'unverified public', 'unless it is older'],
  ['unverified private', 'unverified private', 'unless it is older'],
] as const)
  it(`the verdict "${next}" replaces "${known}" ${wins}`, () => {
    const winning = { always: [-1, 0, 1], 'unless it is older': [0, 1], 'if it is newer': [1], never: [] }
    const found = [-1, 0, 1].filter((atMs) => supersedes({ ...verdicts[next], atMs }, verdicts[known]))
    assert.deepEqual(found, winning[wins])
  })

it('only a verified verdict without a source stands for a 404, which shows private images only for a digest', () => {
  const [missing, doubted] = [true, false].map((isVerified) => ({ isPublic: false, isVerified, atMs: 0 }))
  const all = [served, refused, missing ?? refused, doubted ?? refused]
  assert.deepEqual([undefined, ...all].map(denialIn), ['unknown', 'unknown', 'refused', 'missing', 'refused'])
  assert.deepEqual(
    [image, manifest].map(({ reference }) => all.map((one) => isWithholding(one, reference))),
    [
      [false, true, false, false],
      [false, true, true, false],
    ],
  )
})

it("a refusal of a tag outweighs its manifest's public verdict, but not the reverse", async (t) => {
  const { evidence } = (await startGranting(t)).node
  for (const [ofTag, ofManifest] of [
    [refused, served],
    [served, refused],
  ] as const) {
    evidence.setVerdict(image, ofTag)
    evidence.setVerdict(manifest, ofManifest)
    assert.equal(evidence.verdictOfImage(image)?.isPublic, false)
  }
})

describe('a saved file of evidence', () => {
  async function load(t: TestContext, document: object) {
    const { dir } = (await startGranting(t)).node
    await writeFile(join(dir, 'public-images'), JSON.stringify({ version: 1, ...document }))
    const evidence = new Evidence(dir, recordingLog())
    await evidence.load()
    await evidence.settled()
    return evidence
  }
  const row = [keyOf(manifest), true, 0, true, 'host', false, 'current']

  it('restores a public verdict with its basis', async (t) =>
    assert.deepEqual((await load(t, { manifests: [row] })).verdict(manifest), {
      ...served,
      isForbidden: false,
      standing: undefined,
    }))

  for (const [title, document] of [
    ['an unknown version', { version: 2, manifests: [row] }],
    ['a verdict without a time', { manifests: [row.with(2, 'x')] }],
    ['a verdict whose endpoint has ended', { manifests: [row.with(6, 'ended')] }],
    ['a text in place of true', { manifests: [row.with(1, 'true')] }],
  ] as const)
    it(`makes nothing public with ${title}`, async (t) =>
      assert.notEqual((await load(t, document)).verdict(manifest)?.isPublic, true))
})

describe("a peer's evidence", () => {
  async function setUp(t: TestContext) {
    const { node, state } = await startGranting(t)
    node.pull()
    state.nowMs = 100
    let report: EvidenceReport
    const peers = new SharedEvidence({
      ...node,
      askPeers: () => [Promise.resolve(report)],
      endpoints: {
        refresh: async () => {},
        stateOf: (_, source) => (source === 'host' ? 'shared' : source === 'own' ? 'local' : 'absent'),
        probeImage: assert.fail as never,
      },
    })
    async function learn(fields: Partial<EvidenceReport>, name = image) {
      report = { wasReached: true, ...fields }
      await peers.learn(name, 'holders')
    }
    return { ...node, peers, learn }
  }

  for (const [source, isGranted] of [
    ['host', true],
    ['own', false],
    ['other', false],
  ] as const)
    it(`from the endpoint "${source}" ${isGranted ? 'grants' : 'does not grant'} an image`, async (t) => {
      const node = await setUp(t)
      await node.learn({ verdict: { ...served, source, ageMs: 0 } })
      assert.deepEqual(node.own(), isGranted ? ['served'] : [])
    })

  it("includes the refusal of a tag, and replaces only this node's older verdicts", async (t) => {
    const { learn, evidence, peers } = await setUp(t)
    for (const ageMs of [50, 80]) await learn({ tagVerdict: { ...refused, ageMs } })
    assert.equal(evidence.verdict(image)?.atMs, 50)
    assert.partialDeepStrictEqual(peers.report({ ...image, purpose: 'read' }).tagVerdict, {
      isPublic: false,
      ageMs: 50,
    })
  })

  it('neither ends a provisional grant nor learns a basis from one', async (t) => {
    const { learn, grants, own, peers } = await setUp(t)
    grants.record(manifest, { ...served, standing: 'provisional' })
    await learn({ verdict: { ...refused, ageMs: 0 } })
    assert.deepEqual(own(), ['served'])
    assert.equal(peers.report({ ...image, purpose: 'read' }).verdict?.source, undefined)
  })

  it('does not make a refused manifest a part of a public image', async (t) => {
    const { learn, evidence, peers } = await setUp(t)
    const root = fakeDigest('root')
    await learn({ partOf: root }, manifest)
    evidence.setVerdict({ ...image, reference: root }, served)
    assert.deepEqual([peers.imageOf(manifest).reference, peers.imageOf(image)], [root, image])
    evidence.setVerdict(manifest, refused)
    assert.deepEqual(peers.imageOf(manifest), manifest)
  })
})

describe('an anonymous request', () => {
  const given = { result: 'given', served: [image.digest], source: 'host' } as const
  const withheld = { result: 'refused', withheld: [image.digest], source: 'host' } as const

  async function setUp(t: TestContext) {
    const { node, state } = await startGranting(t)
    node.pull()
    const probeImage = t.mock.fn(async (): Promise<ImageProbe> => given)
    const client = { hasResponded: () => false }
    const probes = new AccessProbes({ ...node, client, endpoints: { probeImage }, onResult() {} })
    const probe = async (held = [image.digest]) => (await probes.verify(image, { held })).result
    return { ...node, state, probe, registry: probeImage.mock }
  }

  it('grants nothing if a refusal has arrived while it was running', async (t) => {
    const { probe, registry, state, evidence, own } = await setUp(t)
    registry.mockImplementation(async () => {
      evidence.setVerdict(manifest, { ...refused, atMs: ++state.nowMs })
      return given
    })
    await probe()
    assert.deepEqual(own(), [])
  })

  for (const [result, denial] of [
    ['refused', 'refused'],
    ['missing', 'missing'],
  ] as const)
    it(`that finds an image ${result} ends its provisional grant, and shows that the registry exists`, async (t) => {
      const { probe, registry, grants, evidence, own } = await setUp(t)
      grants.record(manifest, { ...served, standing: 'provisional' })
      registry.mockImplementation(async () => ({ ...withheld, result }) as ImageProbe)
      await probe()
      assert.deepEqual(
        [own(), denialIn(evidence.verdict(manifest)), evidence.wasReached('a.io')],
        [[], denial, true],
      )
    })

  for (const result of ['unknown', 'no-upstream', 'hosts-unknown'] as const)
    it(`with the result ${result} is no sign of the registry`, async (t) => {
      const { probe, registry, evidence } = await setUp(t)
      registry.mockImplementation(async () => ({ result }))
      await probe()
      assert.equal(evidence.wasReached('a.io'), false)
    })

  it('for a digest that the cluster lacks leaves no verdict', async (t) => {
    const { probe, registry, evidence } = await setUp(t)
    registry.mockImplementation(async () => withheld)
    await probe([])
    assert.equal(evidence.verdict(manifest), undefined)
  })
})

describe('an endpoint', () => {
  const upstream = { url: 'https://a.io/v2' }
  const local = { url: 'http://localhost:30020/v2', namespace: 'a.io' }

  /** Only `upstream` refuses the image. @param checksRepository the other host is a cache, and no peer-to-peer mirror */
  async function setUp(t: TestContext, first: UpstreamHost, checksRepository = false) {
    const { node } = await startGranting(t)
    node.pull()
    const state = { hosts: [first, upstream] as UpstreamHost[] | undefined }
    const endpoints = new Endpoints({
      ...node,
      client: {
        allHostsOf: async () => state.hosts,
        async probeImage({ repository }, { skips }) {
          const isServed = !skips?.(first) && !(checksRepository && repository === absentRepository)
          return isServed
            ? { result: 'given', served: [image.digest], source: hostId(first) }
            : { result: 'refused' }
        },
      },
      isLocal: (hostname) => hostname === 'localhost',
      onChange: () => node.grants.update(),
      log: recordingLog(),
    })
    const probe = async () => (await endpoints.probeImage(image, { held: [] })).result
    return { ...node, state, endpoints, probe }
  }

  for (const [title, host, checksRepository, result, state] of [
    ['that serves any repository on this machine', local, false, 'refused', 'peer-mirror'],
    ['that is a cache on this machine', local, true, 'given', 'local'],
    ['on another machine', { ...local, url: 'http://cache.test/v2' }, false, 'given', 'shared'],
    ['with TLS', { ...local, url: 'https://localhost/v2' }, false, 'given', 'shared'],
    ['that is the registry itself', { url: local.url }, false, 'given', 'shared'],
  ] as const)
    it(`${title} ${result === 'given' ? 'can' : 'cannot'} make an image public`, async (t) => {
      const { probe, endpoints } = await setUp(t, host, checksRepository)
      const results = [...(await Promise.all([probe(), probe()])), await probe()]
      assert.deepEqual([results, endpoints.stateOf('a.io', hostId(host))], [Array(3).fill(result), state])
    })

  it('that turns out to be a peer-to-peer mirror loses the grants that it has caused', async (t) => {
    const { probe, grants, own } = await setUp(t, local)
    grants.record(manifest, { ...served, source: hostId(local) })
    await probe()
    assert.deepEqual(own(), [])
  })

  for (const [title, hosts, verdict, isKept] of [
    ['is removed ends its grants', [upstream], { source: hostId(local) }, false],
    ['is removed ends the grants of unknown origin', [upstream], { source: undefined }, false],
    [
      'is added ends no grant of unknown origin',
      [local, { url: 'https://b.io' }, upstream],
      { source: undefined },
      true,
    ],
    ['cannot be read keeps its grants', undefined, { source: hostId(local) }, true],
    ['is a blocked registry keeps its grants', [], { source: hostId(upstream) }, true],
    ['is the cache of a blocked registry ends its grants', [], { source: hostId(local) }, false],
  ] as const)
    it(`that ${title}`, async (t) => {
      const { endpoints, grants, own, state } = await setUp(t, local)
      await endpoints.refresh('a.io')
      grants.record(manifest, { ...served, ...verdict })
      state.hosts = hosts && [...hosts]
      await endpoints.refresh('a.io')
      assert.deepEqual(own(), isKept ? ['served'] : [])
    })
})
