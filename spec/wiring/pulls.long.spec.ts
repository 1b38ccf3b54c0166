// Which pulls the cluster serves: tags, private images and outages.

import assert from 'node:assert/strict'
import { stat, writeFile } from 'node:fs/promises'
import { before, describe, it } from 'node:test'
import { impossibleDigest } from '../../lib/base/core/tag-check.ts'
import { eventually } from '../support/eventually.ts'
import { problemText } from '../support/problems.ts'
import { plainHost } from '../support/small-containerd.ts'
import { createCluster, mirrorsNothing } from './harness/cluster.ts'
import { becomes, changes, reloadsOn } from './harness/features.ts'
import { ports, type TestNode, waits } from './harness/node.ts'
import { credentials, type PushedImage } from './harness/registry.ts'

const cluster = await createCluster()
const { registry } = cluster
// A role in a flight would delay the kept copies.
const a = await cluster.start('a', { flights: false })
const b = await cluster.start('b', { flights: false })
const c = await cluster.add('c')
const reloads = reloadsOn(cluster)
const reloadsOnThird = reloadsOn(c)

const upstreamOf = ({ view }: TestNode) =>
  view.status().upstreams?.find((one) => one.registry === registry.host)

it('a pull comes from a peer that has the image, and from the registry once that peer has deleted it', async () => {
  const [kept, deleted] = [await cluster.seed(a), await cluster.seed(a)]
  a.containerd.remove(deleted.name)
  await becomes(() => b.view.where(deleted.name).holders, [])
  assert.deepEqual([await b.pull(kept), await b.pull(deleted)], ['peers', 'registry'])
})

// This test precedes any declared outage, whose round of checks could absorb the hint.
it("a stall of one node's registry starts a probe through containerd, and makes its peers check theirs", async (t) => {
  const image = await cluster.seed(a)
  const hints = () => a.metric('starling_outage_hints_total{kind="stall"}')
  const [before, stall] = [await hints(), Promise.withResolvers<void>()]
  t.after(() => stall.resolve())
  let isProbed = false
  using _ = registry.intercept(({ url = '' }) => {
    isProbed ||= url.includes(impossibleDigest)
    return stall.promise
  })
  const pulled = b.pull(image)
  await becomes(async () => [await hints(), isProbed], [before + 1, true])
  stall.resolve()
  assert.equal(await pulled, 'peers')
})

it('a node rejoins when it mirrors a registry again', async () => {
  const [own, other] = [await cluster.seed(b), await cluster.seed(a)]
  await b.reload(mirrorsNothing)
  assert.deepEqual([b.view.status().p2pListen, await b.statusOf(b.layerUrl(own))], [[], 'ECONNREFUSED'])
  await cluster.reload({})
  await Promise.all([cluster.announced(b, own), cluster.announced(a, other)])
  assert.deepEqual([await a.pull(own), await b.pull(other)], ['peers', 'peers'])
})

reloads('excludeReferences', 'keeps an image from peers', {
  cases: [
    [[':secret$'], 'registry'],
    [undefined, 'peers'],
  ],
  observe: async () => b.pull(await cluster.seed(a, '*:secret')),
})

reloads('shareLatest', 'lets peers resolve the tag latest', {
  with: { resolveTags: true },
  cases: [
    [true, 'peers'],
    [false, 'failed'],
  ],
  async observe() {
    const image = await cluster.seed(a, '*:latest')
    using _ = cluster.outage()
    return await b.pull(image)
  },
})

reloads('resolveTags', 'selects the build of a moved tag, and whether a tag works in an outage', {
  cases: [
    [false, { moved: 'new', inOutage: 'failed' }],
    [undefined, { moved: 'new', inOutage: 'peers' }],
    [true, { moved: 'old', inOutage: 'peers' }],
  ],
  async observe() {
    const [old, other] = [await cluster.seed(a), await cluster.seed(a)]
    await registry.push(`${old.repository}:1`)
    const moved = (await b.containerd.pull(old.name)) === old.config.digest ? 'old' : 'new'
    using _ = cluster.outage()
    return { moved, inOutage: await b.pull(other) }
  },
})

reloads('private', 'makes the registry authorize a pull', {
  // Otherwise the registry would refuse the check of the tag in any case.
  with: { resolveTags: true },
  cases: [
    [[], ['peers', 'peers']],
    [['registry.test/private'], ['failed', 'peers']],
    [undefined, ['failed', 'peers']],
  ],
  async observe() {
    const image = await cluster.seed(a, 'private/*:1')
    return [await b.pull(image), await b.pull(image, credentials)]
  },
})

reloads('public.repositories', 'exempts a repository from private', {
  with: { resolveTags: true },
  cases: [
    [['registry.test/private'], 'peers'],
    [undefined, 'failed'],
  ],
  observe: async () => b.pull(await cluster.seed(a, 'private/*:1')),
})

const outageSettings = { 'keepUsed.enabled': true }

/** An image that the namespace `shop` runs on node a. */
async function runPrivateImage(lifetime: DisposableStack) {
  const image = await cluster.seed(a, 'private/*:1')
  lifetime.use(a.schedule(image, 'shop')).start()
  await eventually(
    async () => (await b.view.listImages({ search: image.name })).items[0]?.kept?.by.length,
    waits,
  )
  await becomes(async () => (await b.view.listImages({ search: image.name })).items[0]?.inUse, true)
  return image
}

reloads(
  'public.duringOutage',
  "opens a private image in an outage, and counts a namespace's pull as private",
  {
    with: { ...outageSettings, 'keepUsed.copies': 1 },
    cases: [
      [false, { stranger: 'failed', owner: 'failed' }],
      ['namespaces', { stranger: 'failed', owner: 'peers' }],
      [true, { stranger: 'peers', owner: 'peers' }],
    ],
    async observe() {
      using lifetime = new DisposableStack()
      const image = await runPrivateImage(lifetime)

      using _ = cluster.outage()
      const privatePulls = () => b.metric('starling_pulls_without_registry_total{access="private"}')
      let served = await privatePulls()
      const pullIn = async (namespace: string) => {
        using _pod = b.schedule(image, namespace)
        const source = await b.pull(image, credentials)
        if (source === 'peers') await becomes(privatePulls, ++served)
        return source
      }
      return { stranger: await pullIn('other'), owner: await pullIn('shop') }
    },
  },
)

changes(
  'starling outage',
  'lets a namespace pull its private image although the registry refuses it',
  async (t) => {
    t.after(() => cluster.reload({}))
    await cluster.reload({ ...outageSettings, 'keepUsed.copies': 1, 'public.duringOutage': 'namespaces' })
    using lifetime = new DisposableStack()
    const image = await runPrivateImage(lifetime)
    lifetime.use(b.schedule(image, 'shop'))
    assert.equal(await b.pull(image), 'failed')
    await a.run('outage', registry.host, '--for=1h')
    await eventually(async () => (await b.run('outage', '--output=json')).includes(registry.host), waits)
    assert.equal(await b.pull(image), 'peers')
    await a.run('outage', registry.host, '--end')
  },
)

it('a node removes the files that only earlier releases write', async () => {
  const names = ['private-repositories', 'refused-pulls', 'refused-pulls.new']
  for (const name of names) await writeFile(b.at('data', name), '{}')
  await b.restart({})
  await cluster.settle()
  for (const name of names) await assert.rejects(stat(b.at('data', name)), { code: 'ENOENT' })
})

it('a host gets no private image in an outage, and a public one that its registry refuses without a retry, unless it has a pod or runs Starling in one', async (t) => {
  const { KUBERNETES_SERVICE_HOST: apiHost } = process.env
  t.after(async () => {
    process.env.KUBERNETES_SERVICE_HOST = apiHost
    b.listsPods = true
    await cluster.reload({})
    await b.restart({})
    await cluster.settle()
  })
  b.listsPods = false
  await b.restart({})
  await cluster.settle()
  const image = await cluster.seed(a, 'private/*:1')
  const imported = await registry.push('private/*:1')
  await a.containerd.pull(imported.name, { hosts: [plainHost(registry.url, credentials)] })
  await cluster.reload({ 'public.repositories': [`${registry.host}/${imported.repository}`] })
  await cluster.announced(a, imported)
  const inPod = await b.pull(imported)
  delete process.env.KUBERNETES_SERVICE_HOST
  const pod = b.schedule(image)
  const withPod = await b.pull(imported)
  pod[Symbol.dispose]()
  assert.deepEqual([inPod, withPod, await b.pull(imported)], ['failed', 'failed', 'peers'])
  using _ = cluster.outage()
  assert.equal(await b.pull(image, 'user:wrong'), 'failed')
})

for (const [path, downloads] of [
  ['*:1', 1],
  ['private/*:1', 3],
] as const)
  it(`three pulls of ${path} download its manifest ${downloads} times from the registry, and its layers once`, async () => {
    const image = await cluster.seed(a, path)
    assert.equal(await b.pull(image, credentials), 'peers')
    b.containerd.remove(image.name)
    assert.deepEqual(
      [await b.pull(image, credentials), registry.manifestDownloadsOf(image)],
      ['peers', downloads],
    )
  })

it('a private pull fails if the registry resolves its tag, and blocks its manifest', async () => {
  const image = await cluster.seed(a, 'private/*:1')
  using _ = registry.intercept(({ method, url = '' }, response) => {
    if (method === 'GET' && url.includes('/manifests/')) response.writeHead(412).end()
  })
  assert.equal(await b.pull(image, credentials), 'failed')
  // Without public.duringOutage, a declaration would not help.
  const failure = b.view.status().problemDetails.find(({ images }) => images?.includes(image.name))
  for (const fix of [failure?.fix, (await b.view.explain(image.name)).fix])
    assert.match(fix ?? '', /^check the policies(?!.*outage)/i)
})

describe('a public image', () => {
  const reasonOn = async (node: TestNode, image: PushedImage) =>
    (await node.view.listImages({ search: image.name })).items[0]?.withoutRegistry?.reason
  const isReported = ({ name }: PushedImage) =>
    a.view
      .status()
      .problemDetails?.some(({ code, message }) => code === 'IMAGE_WITHDRAWN' && message.includes(name))
  const byDigest = (image: PushedImage) => ({
    ...image,
    name: image.name.replace(/:1$/, `@${image.root.digest}`),
  })

  async function seedDenied(status: number): Promise<PushedImage> {
    const image = await cluster.seed(a)
    await becomes(() => reasonOn(b, image), 'public')
    registry.denials.set(image.repository, status)
    return image
  }

  it('fails by digest too once a pull has met a block, until the registry serves it again', async () => {
    const image = await seedDenied(412)
    assert.deepEqual([await b.pull(image), await b.pull(byDigest(image))], ['failed', 'failed'])
    await becomes(() => isReported(image), true)
    registry.denials.clear()
    assert.equal(await b.pull(byDigest(image)), 'peers')
    await becomes(() => reasonOn(a, image), 'public')
  })

  it('is explained as blocked, and then starts only in a declared outage', async () => {
    const image = await seedDenied(412)
    assert.equal(JSON.parse((await b.cli('explain', image.name, '--output=json')).output).outcome, 'fails')
    assert.equal(await b.pull(byDigest(image)), 'failed')
    await b.run('outage', registry.host)
    assert.equal(await b.pull(byDigest(image)), 'peers')
    await b.run('outage', registry.host, '--end')
    await becomes(() => reasonOn(a, image), 'blocked')
  })

  it('is not served under a tag that the registry blocks, even without private', async (t) => {
    t.after(() => cluster.reload({}))
    const image = await seedDenied(451)
    await cluster.reload({ private: [], 'public.repositories': [registry.host] })
    assert.deepEqual([await b.pull(image), await b.pull(byDigest(image))], ['failed', 'peers'])
  })
})

it('a build that the registry has replaced, but does not serve, goes only to a pod without the policy Always', async (t) => {
  t.after(() => cluster.reload({}))
  await cluster.reload({ private: 'credentials', resolveTags: 'current' })
  const old = await cluster.seed(a)
  await becomes(
    async () => (await b.view.listImages({ search: old.name })).items[0]?.withoutRegistry?.pullable,
    true,
  )
  const next = await registry.push(`${old.repository}:1`)
  using _outage = cluster.outage()
  using _quota = registry.intercept(({ url = '' }) => {
    registry.state = url.includes(next.root.digest) ? 'down' : 'up'
  })
  const pullWith = async (imagePullPolicy: string) => {
    const containers = [{ name: 'main', image: old.name, imagePullPolicy }]
    const pod = { metadata: { namespace: 'shop', name: 'web' }, spec: { nodeName: b.name, containers } }
    cluster.api.pods.add(pod)
    return await b.pull(old).finally(() => cluster.api.pods.delete(pod))
  }
  assert.deepEqual([await pullWith('Always'), await pullWith('Always')], ['failed', 'failed'])
  await becomes(() => /imagePullPolicy/.test(problemText(b.view.status(), 'PULL_FAILING')), true)
  assert.equal(await pullWith('IfNotPresent'), 'peers')
  await becomes(() => b.problems().includes('OLD_BUILD_SERVED'), true)
  b.containerd.remove(old.name)
  assert.deepEqual([await pullWith('Always'), await pullWith('Always')], ['failed', 'failed'])
  await b.run('outage', registry.host, '--for=1h')
  assert.equal(await pullWith('Always').finally(() => b.run('outage', registry.host, '--end')), 'peers')
  b.containerd.remove(old.name)
})

it('a pull that neither the cluster nor the registry can serve is reported', async () => {
  const image = await registry.push()
  using _ = cluster.outage()
  assert.equal(await b.pull(image), 'failed')
  await becomes(
    async () => [upstreamOf(b)?.state, upstreamOf(b)?.failingPulls.includes(image.name)],
    ['down', true],
  )
})

describe('with a third node', () => {
  before(() => c.restart({ bootstrap: [] }))

  reloadsOnThird('bootstrap', 'makes it join', {
    cases: [
      [[], 1],
      [[`${a.address}:${ports.p2p}`], 3],
    ],
    observe: () => c.view.status().members.alive,
    waits: true,
  })

  reloads('disputedTags', 'serves the build of the majority', {
    with: { private: [], resolveTags: true },
    cases: [
      ['refuse', 404],
      ['majority', 200],
    ],
    async observe() {
      const old = await cluster.seed(a)
      await c.pull(old)
      const moved = await registry.push(`${old.repository}:1`)
      await b.containerd.pull(moved.name, { hosts: [plainHost(registry.url)] })
      await becomes(() => a.view.where(old.name).disputed.map(({ holders }) => holders), [2, 1])
      return a.statusOf(a.layerUrl(old).replace(/blobs.*\?/, 'manifests/1?'), { method: 'HEAD' })
    },
  })
})
