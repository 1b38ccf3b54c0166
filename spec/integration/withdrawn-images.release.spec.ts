import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse } from 'yaml'
import { elapse } from '../support/elapse.ts'
import { buildImage } from '../support/oci-image.ts'
import { type LabNode, registry } from './containerd-lab.ts'
import { waitKept } from './keep-lab.ts'
import { secrets } from './login-registry.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { type GuardsLab, isPulled, startGuardsLab } from './private-guards-lab.ts'
import { reports } from './private-nodes.ts'
import { shows } from './private-steps.ts'

const openRules = { scheme: 'Bearer', admits: 'anyone', refusal: 401 } as const
const layerBytes = 100_000
/** Their secret has no access to a private repository. */
const shop = { namespace: 'shop', secrets: { pull: secrets.foreign } }
const stranger = { ...shop, namespace: 'other' }

describe('withdrawn public images beside a containerd without Starling', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  let world: GuardsLab
  let nodes: LabNode[]
  before(async () => {
    world = await startGuardsLab(undo)
    nodes = [world.first, world.second, world.host]
  })
  after(() => undo.disposeAsync())

  const pulls = async (...pull: Parameters<GuardsLab['pull']>) => isPulled(await world.pull(...pull))
  const isReported = (name: string) =>
    world.until(`${name} is reported`, () => reports(world.first, 'IMAGE_WITHDRAWN', name))

  /** A public image that `shop` runs on the first node. */
  async function runInShop(repository: string) {
    const built = await buildImage({
      seed: repository,
      layers: [{ sizeBytes: layerBytes }],
      entrypoint: ['/none'],
    })
    const image = await world.push(repository, openRules, built)
    assert.ok(await undo.use(world.schedule(world.first, image.name, shop)).start())
    await waitKept(world.second.starling, image, 2)
    for (const node of nodes) await shows(node, image.name, 'public')
    const byDigest = `${registry}/${repository}@${image.root.digest}`
    return { ...image, byDigest, names: [image.name, byDigest] }
  }

  async function restartAll(whileStopped = async () => {}): Promise<void> {
    await Promise.all(nodes.map(({ starling }) => starling.stop()))
    await whileStopped()
    await Promise.all(nodes.map(({ starling }) => starling.start()))
  }

  it('a refused one needs credentials, except in its namespace', async () => {
    const { second, host, control, upstream } = world
    const image = await runInShop('team/closed')
    image.set({ admits: 'valid' })
    for (const name of image.names) {
      assert.equal(await pulls(control, name), false)
      assert.equal(await pulls(second, name), false)
      assert.equal(await world.starts(second, name, stranger), false)
      assert.equal((await world.explain(second, name)).outcome, 'credentials-required')
    }
    await isReported(image.name)

    assert.equal((await world.explain(host, image.name)).outcome, 'credentials-required')
    for (const name of image.names) assert.equal(await pulls(host, name), false)
    assert.ok(await world.starts(second, image.byDigest, shop))
    {
      using pod = world.schedule(second, image.name, shop)
      assert.equal(await pod.start(), false, 'the pod may have a further secret')
      await elapse(10_000, "the kubelet's back-off")
      assert.ok(await pod.start())
    }

    image.set({ failsAt: 'challenge' })
    assert.equal(await world.starts(second, image.name, stranger), false)
    image.set({})
    for (const node of [control, second]) assert.ok(await pulls(node, image.byDigest))
    for (const node of nodes) await shows(node, image.name, 'public')
    assert.ok(!(await reports(world.first, 'IMAGE_WITHDRAWN', image.name)))

    const other = await runInShop('team/authorized')
    other.set({ admits: 'valid' })
    assert.equal((await world.explain(second, other.name)).outcome, 'credentials-required')
    const sentBytes = upstream.sent.bytes
    assert.equal(await world.pull(second, other.name, secrets.valid), other.config.digest)
    assert.ok(upstream.sent.bytes - sentBytes < layerBytes, 'the layer has come from the cluster')
  })

  it('a blocked one starts nowhere, even after restarts and in an outage, until one is declared', async () => {
    const { first, second, host, control } = world
    const image = await runInShop('open/vulnerable')
    async function assertNowhere(): Promise<void> {
      for (const name of image.names) {
        for (const node of [control, second, host])
          assert.equal(await pulls(node, name, secrets.valid), false)
        assert.equal(await world.starts(second, name, shop), false)
        assert.equal((await world.explain(host, name)).outcome, 'fails')
      }
    }
    image.set({ admits: 'none', refusal: 412 })
    await assertNowhere()
    await isReported(image.name)
    assert.match(await world.pull(second, image.name), /blocks the image|412/)

    image.set({ failsAt: 'challenge' })
    await restartAll()
    for (const node of nodes) await shows(node, image.name, 'blocked')
    await assertNowhere()
    await waitKept(second.starling, image, 2)
    assert.equal((await first.starling.cli('outage', registry, '--for=1h')).code, 0)
    await shows(second, image.name, 'public')
    assert.ok(await world.starts(second, image.name, stranger))
    assert.equal((await first.starling.cli('outage', registry, '--end')).code, 0)
    await shows(host, image.name, 'blocked')
  })

  it('a brief 404 or 401 is forgotten within a minute, without a pull', async () => {
    const [missing, refused] = [await runInShop('open/missing'), await runInShop('team/refused')]
    missing.set({ admits: 'none', refusal: 404 })
    refused.set({ admits: 'valid' })
    await pulls(world.host, missing.name)
    await elapse(10_000, "the kubelet's back-off")
    assert.ok(await pulls(world.host, missing.name))
    assert.equal(await pulls(world.second, refused.name), false)
    await isReported(refused.name)
    assert.ok(
      await reports(world.host, 'IMAGE_WITHDRAWN', `${missing.name}, which the registry no longer has`),
    )
    for (const image of [missing, refused]) image.set({})
    for (const node of nodes) {
      for (const { name } of [missing, refused])
        await world.until(`${name} is forgotten`, async () => !(await reports(node, 'IMAGE_WITHDRAWN', name)))
      await shows(node, refused.name, 'public')
    }
  })

  it('the daily check finds one before any pull', async () => {
    const { host, control } = world
    const [blocked, deleted] = [await runInShop('open/illegal'), await runInShop('open/deleted')]
    blocked.set({ admits: 'none', refusal: 451 })
    deleted.set({ admits: 'none', refusal: 404 })
    await restartAll(async () => {
      // The host holds neither image, so it may have no verdict on disk.
      for (const node of [world.first, world.second]) {
        const { dataDir } = parse(await readFile(node.starling.configFile, 'utf8'))
        const file = join(dataDir, 'public-images')
        const saved = JSON.parse(await readFile(file, 'utf8'))
        for (const row of saved.manifests) row[2] -= 86_400_000
        await writeFile(file, JSON.stringify(saved))
      }
    })
    for (const { name } of [blocked, deleted]) await isReported(name)
    await shows(host, blocked.name, 'blocked')
    for (const node of [control, host]) assert.equal(await pulls(node, blocked.byDigest), false)
    assert.ok(await world.starts(world.second, deleted.byDigest, stranger))
  })
})
