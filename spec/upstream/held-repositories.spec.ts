import assert from 'node:assert/strict'
import { after, describe, it } from 'node:test'
import { Evidence } from '../../lib/upstream/evidence.ts'
import { HeldRepositories, stepIntervalMs } from '../../lib/upstream/held-repositories.ts'
import { OpenRepositories } from '../../lib/upstream/open-repositories.ts'
import type { AnonymousProbeResult } from '../../lib/upstream/registry-client.ts'
import { fakeCatalog, fakeDigest, recordingLog } from '../support/fake-cluster.ts'
import { tempFolder } from '../support/temp-folder.ts'

const cleanup = new AsyncDisposableStack()
after(() => cleanup.disposeAsync())
const excluded = 'a.io/excluded:1'
const catalog = {
  ...fakeCatalog({ registries: ['a.io'] }),
  hasLocal: (_: string, digest: string) => digest !== fakeDigest(excluded),
}

/** The first node is the leader of every image. */
function setUp(answer: (image: string) => AnonymousProbeResult) {
  const world = { answer, isReachable: true, ms: 0, requests: [] as string[] }
  const nodes: { repositories: OpenRepositories; held: HeldRepositories }[] = []
  const clock = { monotonicMs: () => world.ms, wallMs: () => world.ms }
  async function start(...names: string[]) {
    const log = recordingLog()
    const evidence = new Evidence(cleanup.use(await tempFolder('held')).path, log)
    const common = {
      catalog,
      evidence,
      clock,
      isReachable: async () => world.isReachable,
      hasResponded: () => world.isReachable,
    }
    const repositories = new OpenRepositories({
      ...{ ...common, log, askPeers: async () => [] },
      async ask(_, repository, reference) {
        world.requests.push(`${repository}:${reference}`)
        return world.answer(`${repository}:${reference}`)
      },
    })
    const [leader] = nodes
    const held = new HeldRepositories({
      ...{ ...common, repositories },
      mirrors: () => ({ names: ['a.io'], wildcard: false }),
      askLeader: async (query) => leader && [leader.repositories.report(query)],
    })
    const images = names.map((name) => ({ namespace: 'k8s.io', name, target: fakeDigest(name) }))
    held.storeChanged({ type: 'snapshot', images, blobs: [] })
    nodes.push({ repositories, held })
    const isPublic = (repository: string) => evidence.verdict('a.io', repository)?.isPublic
    return { held, evidence, isPublic }
  }
  async function run(forMs: number) {
    for (const endMs = world.ms + forMs; world.ms < endMs; world.ms += stepIntervalMs)
      for (const { held } of nodes.toReversed()) await held.step()
  }
  return { world, start, run }
}

describe('background classification of held repositories', () => {
  it('classifies one repository per step, including images without a tag', async () => {
    const { world, start, run } = setUp((image) => (image.startsWith('closed') ? 'refused' : 'given'))
    const pinned = `a.io/pinned@${fakeDigest('x')}`
    const { isPublic } = await start('a.io/app:1', 'a.io/app:2', 'a.io/closed:1', pinned, fakeDigest('cri'))
    await run(stepIntervalMs)
    assert.equal(world.requests.length, 1)
    await run(600_000)
    assert.deepEqual(world.requests, ['app:2', 'closed:1', `pinned:${fakeDigest(pinned)}`])
    assert.deepEqual(['app', 'closed', 'pinned'].map(isPublic), [true, false, true])
  })

  it('queries the registry once per repository, however many nodes hold it', async () => {
    const { world, start, run } = setUp(() => 'given')
    const nodes = []
    for (let index = 0; index < 5; index++) nodes.push(await start('a.io/one:1', 'a.io/two:1'))
    await run(60_000)
    assert.deepEqual(world.requests, ['one:1', 'two:1'])
    assert.ok(nodes.every(({ isPublic }) => isPublic('one') && isPublic('two')))
  })

  it('takes over from a leader that obtains no verdict', async () => {
    const { start, run } = setUp(() => 'given')
    await start()
    const { isPublic } = await start('a.io/app:1')
    await run(20_000)
    assert.equal(isPublic('app'), true)
  })

  it('backs off from a registry that is rate-limiting', async () => {
    const { world, start, run } = setUp(() => 'unknown')
    await start(...Array.from({ length: 50 }, (_, index) => `a.io/app-${index}:1`))
    await run(3_600_000)
    assert.equal(world.requests.length, 9)
  })

  it('classifies the other repositories if one keeps failing', async () => {
    const { start, run } = setUp((image) => (image === 'a:1' ? 'unknown' : 'given'))
    const { isPublic } = await start('a.io/a:1', 'a.io/b:1')
    await run(60_000)
    assert.equal(isPublic('b'), true)
  })

  it('tries another image if a tag was deleted', async () => {
    const { start, run } = setUp((image) => (image === 'app:old' ? 'missing' : 'given'))
    const { isPublic } = await start('a.io/app:new', 'a.io/app:old')
    await run(stepIntervalMs)
    assert.equal(isPublic('app'), true)
  })

  it('leaves excluded, deleted and air-gapped images alone', async () => {
    const { world, start, run } = setUp(() => 'given')
    const { held, evidence } = await start(excluded, 'a.io/deleted:1', 'a.io/imported:1')
    held.storeChanged({ type: 'image-deleted', namespace: 'k8s.io', name: 'a.io/deleted:1' })
    evidence.addImported('a.io', fakeDigest('a.io/imported:1'))
    await run(60_000)
    assert.deepEqual(world.requests, [])
  })

  it('replaces the verdicts of earlier releases soon after a long outage, also for images that it does not hold', async () => {
    const { world, start, run } = setUp(() => 'unknown')
    const { evidence, isPublic } = await start('a.io/held:1', 'a.io/gateway:1')
    const earlier = { held: true, gateway: false, elsewhere: true, gone: true }
    for (const [repository, isPublic] of Object.entries(earlier))
      evidence.setVerdict('a.io', repository, { isPublic, isVerified: false, atMs: 0 })
    world.isReachable = false
    await run(3_600_000)
    assert.deepEqual(Object.keys(earlier).map(isPublic), Object.values(earlier))
    world.answer = (image) =>
      image === 'gone:latest' ? 'missing' : image === 'gateway:1' ? 'given' : 'refused'
    await run(80_000)
    assert.deepEqual(Object.keys(earlier).map(isPublic), [false, true, false, undefined])
  })

  it('notices within a day that a repository has become private', async () => {
    const { world, start, run } = setUp(() => 'given')
    const { isPublic } = await start('a.io/app:1')
    await run(stepIntervalMs)
    Object.assign(world, { answer: () => 'refused', ms: 86_400_000 })
    await run(stepIntervalMs)
    assert.equal(isPublic('app'), false)
  })
})
