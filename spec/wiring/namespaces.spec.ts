// Which namespaces get a private build in an outage.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import { maxKeptUsers } from '../../lib/base/core/kept-image.ts'
import type { PullVerdict } from '../../lib/base/core/rehearsal.ts'
import { causesOf } from '../../lib/node/ops/page/causes.js'
import { createCluster } from './harness/cluster.ts'
import { becomes } from './harness/features.ts'
import type { TestNode } from './harness/node.ts'
import { credentials, type PushedImage } from './harness/registry.ts'

const cluster = await createCluster()
// A role in a flight would delay the kept copies.
const settings = { flights: false, 'keepUsed.enabled': true, 'public.duringOutage': 'namespaces' }
const a = await cluster.start('a', settings)
const b = await cluster.start('b', settings)

/** Returns the digest of the configuration that a new pod gets. */
async function pullIn(node: TestNode, namespace: string, image: PushedImage): Promise<string> {
  using _pod = node.schedule(image, namespace)
  return await node.containerd.pull(image.name, { credentials }).catch(() => 'failed')
}

for (const [cause, status, login] of [
  ['a pull with a rotated secret', undefined, 'user:revoked'],
  ['a pull of a deleted tag', 404, credentials],
] as const)
  it(`a namespace starts its private image in an outage that follows ${cause}`, async () => {
    const image = await cluster.seed(a, 'private/*:1')
    using running = a.schedule(image, 'shop')
    running.start()
    await becomes(
      async () => (await b.view.listImages({ search: image.name })).items[0]?.withoutRegistry?.reason,
      'namespaces',
    )
    {
      using _pod = b.schedule(image, 'shop')
      if (status) cluster.registry.denials.set(image.repository, status)
      assert.equal(await b.pull(image, login), 'failed')
      cluster.registry.denials.delete(image.repository)
    }
    using _ = cluster.outage()
    for (const node of [b, a]) assert.equal(await pullIn(node, 'shop', image), image.config.digest)
  })

it("a namespace with only an older build does not move a node's tag back", async () => {
  using pods = new DisposableStack()
  async function run(node: TestNode, namespace: string, image: PushedImage): Promise<void> {
    assert.equal(await pullIn(node, namespace, image), image.config.digest)
    pods.use(node.schedule(image, namespace)).start()
    using _ = cluster.outage()
    await becomes(() => pullIn(node, namespace, image), image.config.digest)
  }
  const old = await cluster.registry.push('private/moving:1')
  await run(a, 'test', old)
  const next = await cluster.registry.push('private/moving:1')
  await run(b, 'prod', next)
  using _ = cluster.outage()
  assert.deepEqual(
    [await pullIn(b, 'test', old), await pullIn(b, 'prod', next), await pullIn(a, 'test', old)],
    ['failed', next.config.digest, old.config.digest],
  )
})

/** Runs a private image in a namespace on node `a`, until node `b` knows of that. */
async function runIn(namespace: string, image: PushedImage) {
  assert.equal(await pullIn(a, namespace, image), image.config.digest)
  const running = a.schedule(image, namespace).start()
  const pulled = {
    registry: cluster.registry.host,
    repository: image.repository,
    reference: image.root.digest,
  }
  const rows = async () => (await b.view.listImages({ search: pulled.repository })).items
  await becomes(
    async () => (await rows()).find((row) => row.digest === pulled.reference)?.withoutRegistry?.reason,
    'namespaces',
  )
  return running
}

it('an outage does not undo a rollback that a node has pulled without downloading anything', async () => {
  using pods = new DisposableStack()
  const good = await cluster.registry.push('private/rolled-back:1', { seed: 'good' })
  pods.use(await runIn('shop', good))
  const bad = await cluster.registry.push('private/rolled-back:1', { seed: 'bad' })
  assert.equal(await pullIn(b, 'shop', bad), bad.config.digest)
  pods.use(b.schedule(bad, 'shop')).start()
  const reasonOnA = async ({ root }: PushedImage) =>
    (await a.view.listImages({ search: good.name })).items.find(({ digest }) => digest === root.digest)
      ?.withoutRegistry?.reason
  await becomes(() => reasonOnA(bad), 'namespaces')
  await cluster.registry.push('private/rolled-back:1', { seed: 'good' })
  assert.equal(await pullIn(a, 'shop', good), good.config.digest)
  await becomes(() => reasonOnA(bad), 'older-build')
  using _ = cluster.outage()
  assert.equal(await pullIn(a, 'shop', good), good.config.digest)
  await becomes(() => pullIn(b, 'shop', good), good.config.digest)
})

it("a new namespace does not inherit the record of an earlier one's name", async () => {
  const image = await cluster.registry.push('private/*:1')
  ;(await runIn('reused', image))[Symbol.dispose]()
  using _ = cluster.outage()
  assert.equal(await pullIn(b, 'reused', image), image.config.digest)
  cluster.api.namespaces.set('reused', new Date(Date.now() + 1000))
  for (const node of [a, b]) assert.equal(await pullIn(node, 'reused', image), 'failed')
})

it('a pod whose Secret is missing gets no private image in an outage, and the reports name that cause', async () => {
  const image = await cluster.registry.push('private/*:1')
  using _running = await runIn('shop', image)
  using _ = cluster.outage()
  using _pod = b.schedule(image, 'shop')
  assert.equal(await b.pull(image), 'failed')
  await becomes(
    async () => /probably missing.*shop\/secret/.test((await b.cli('status')).output.replace(/\s+/g, ' ')),
    true,
  )
  assert.match((await b.view.explain(image.name)).fix ?? '', /shop\/secret/)
  assert.equal(await b.containerd.pull(image.name, { credentials: 'user:never-shown' }), image.config.digest)
  assert.doesNotMatch(JSON.stringify([b.log.lines, b.view.status()]), /never-shown/)
})

it('peers serve the manifest of an authorized pull if its download fails for every client', async () => {
  const image = await cluster.seed(a, 'private/*:1')
  using _ = cluster.registry.intercept(({ method, url = '' }, response) => {
    if (method === 'GET' && url.includes(`${image.repository}/manifests/`)) response.writeHead(503).end()
  })
  assert.equal(await b.pull(image, 'user:revoked'), 'failed')
  assert.equal(await b.containerd.pull(image.name, { credentials }), image.config.digest)
})

it('pods that fail for one reason on several nodes share one entry, whose fix names each pod or secret', async () => {
  using pods = new DisposableStack()
  const failureOf = async ({ name }: PushedImage) =>
    causesOf(await a.view.cluster(), String)
      .flatMap(({ failures }) => failures)
      .find(({ images }) => images.includes(name))

  const fresh = await cluster.registry.push('private/*:1')
  for (const node of [a, b]) {
    pods.use(node.schedule(fresh, `on-${node.name}`))
    assert.equal(await node.pull(fresh), 'failed')
  }
  await becomes(async () => (await failureOf(fresh))?.pods.length, 2)
  assert.match((await failureOf(fresh))?.fix ?? '', /does not exist.*on-a\/secret.*on-b\/secret/)

  const images = await Array.fromAsync([1, 2, 3], () => cluster.seed(a, 'private/*:1'))
  for (const image of images) pods.use(a.schedule(image, 'shop')).start()
  using _ = cluster.outage()
  for (const image of images) await becomes(() => pullIn(b, 'shop', image), image.config.digest)
  const blocking: string[] = []
  for (const [index, image] of images.entries()) {
    const node = index === 0 ? a : b
    blocking.push(`guest/${pods.use(node.schedule(image, 'guest')).name}`)
    assert.equal(await pullIn(node, 'shop', image), 'failed')
  }
  await becomes(async () => (await failureOf(images[0]!))?.images.length, 3)
  const { reason = '', fix = '' } = (await failureOf(images[0]!)) ?? {}
  for (const pod of blocking) assert.ok(fix.includes(pod), fix)
  for (const flags of [[], ['--cluster']])
    assert.equal((await b.cli('status', ...flags)).output.replace(/\s+/g, ' ').split(reason).length, 2)
})

for (const status of [429, 503])
  it(`no report promises a private image whose manifest gets a ${status} only after the login, until an outage is declared`, async (t) => {
    const { registry } = cluster
    const image = await cluster.seed(a, 'private/*:1')
    using running = a.schedule(image, 'shop')
    running.start()
    const outlook = async () => (await b.view.listImages({ search: image.name })).items[0]?.withoutRegistry
    await becomes(async () => (await outlook())?.reason, 'namespaces')
    using _ = registry.intercept(({ method, url = '', headers }, response) => {
      if (method === 'GET' && url.includes('/manifests/') && headers.authorization)
        response.writeHead(status).end()
    })
    using pod = b.schedule(image, 'shop')
    for (const error of [/404/, /424/])
      await assert.rejects(b.containerd.pull(image.name, { credentials }), error)
    pod.fail(image.name)

    const { pullable, remedy } = (await outlook()) ?? {}
    const { outcome, fix } = await b.view.explain(image.name)
    const counted = (await b.view.outage?.())?.notReady.find(({ reference }) => reference === image.name)
    const failure = b.view.status().problemDetails.find(({ images }) => images?.includes(image.name))
    assert.deepEqual([pullable, outcome], [false, 'fails'])
    for (const text of [remedy, fix, counted?.fix, failure?.fix])
      assert.match(text ?? '', /outage registry\.test/)

    t.after(() => b.run('outage', registry.host, '--end'))
    await b.run('outage', registry.host)
    assert.equal((await outlook())?.pullable, true)
    assert.notEqual((await b.view.explain(image.name)).outcome, 'fails')
    assert.equal(await b.pull(image, credentials), 'peers')
  })

it('explain advises adding the registry to a name that has none, unless Docker Hub is mirrored', async () => {
  const fixFor = async (name: string) => (await b.view.explain(name)).fix ?? ''
  assert.match(await fixFor('team/model:2'), /begin the name with its registry/)
  assert.doesNotMatch(await fixFor('docker.io/team/model:2'), /begin the name/)
})

it('config check, the log and status warn that public.duringOutage: true needs resolveTags: current', async (t) => {
  t.after(() => b.reload({}))
  const warning = /duringOutage: true has no effect for registry\.test/
  for (const [resolveTags, warns] of [
    [{ '*': 'current', 'other.test': true }, false],
    [true, true],
  ] as const) {
    await b.reload({ 'public.duringOutage': true, resolveTags })
    const reports = [await b.run('config', 'check'), JSON.stringify(b.log.lines), await b.run('status')]
    assert.deepEqual(
      reports.map((text) => warning.test(text.replace(/\s+/g, ' '))),
      [warns, warns, warns],
    )
  }
})

it('each namespace with a pod on a node keeps its record, however many run the build', async () => {
  using pods = new DisposableStack()
  const image = await cluster.seed(a, 'private/*:1')
  const namespaces = Array.from({ length: maxKeptUsers + 5 }, (_, index) => `team-${index}`)
  for (const namespace of namespaces) pods.use(a.schedule(image, namespace)).start()
  using _ = cluster.outage()
  await becomes(() => pullIn(a, 'team-0', image), image.config.digest)
  assert.equal(await pullIn(a, 'other', image), 'failed')
})

it('a rehearsal passes a private image only for the namespace that has run it', async () => {
  const image = await cluster.seed(a, 'private/*:1')
  using running = a.schedule(image, 'shop')
  running.start()
  const pod = { image: image.name, pullSecrets: ['secret'], hasCredentials: true }
  const pulls = ['shop', 'guest'].map((namespace) => ({ ...pod, namespace }))
  await becomes(async () => {
    const ops = createOpsClient(b.at('ops.sock'))
    const { verdicts } = await ops.admin<{ verdicts: PullVerdict[] }>('rehearse-pulls', { pulls })
    return verdicts.map(({ obstacle, blockedBy }) => obstacle?.code ?? blockedBy)
  }, [[1], 'private'])
})
