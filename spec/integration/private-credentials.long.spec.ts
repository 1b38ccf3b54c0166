import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { after, before, beforeEach, describe, it } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import { forgedImage } from '../mirror/access/histories/contents.ts'
import { modes } from '../mirror/access/histories/model.ts'
import { startRealWorld } from '../mirror/access/histories/real-world.ts'
import { describeFinding, runHistory } from '../mirror/access/histories/run.ts'
import { simulationSeed } from '../sim/random.ts'
import { createContainer, waitAllKept } from '../support/containers.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings } from '../support/installed.ts'
import { codeBlocks } from '../support/manual.ts'
import { buildImage, buildIndex, hostPlatform, manifestBlob, type TestImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { beyondGate } from '../support/scope.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { digestOnDisk, ingestedBytes, type LabNode, madeUp, registry, skipLab } from './containerd-lab.ts'
import {
  pull,
  pullWithRetry,
  setPrivate,
  startDowngradingRegistry,
  startFailingRegistry,
  startTokenRegistry,
} from './private-lab.ts'
import { imageOf, outlook, reports, sees } from './private-nodes.ts'
import { shows, startDownload } from './private-steps.ts'

describe('access to private images with real containerd', { skip: skipLab }, () => {
  let world: Awaited<ReturnType<typeof startRealWorld>>
  let [first, second, third] = [] as unknown as [LabNode, LabNode, LabNode]
  before(async () => {
    world = await startRealWorld(installedSettings.private, undefined, installedSettings)
    ;[first, second, third] = world.lab.nodes as [LabNode, LabNode, LabNode]
  })
  beforeEach(async () => {
    await world.setMode('credentials')
    world.setRegistry('up')
  })
  after(() => world?.[Symbol.asyncDispose]())

  const route = ({ host }: { host: string }, nodes = world.lab.nodes) => {
    for (const { starling } of nodes) world.lab.proxy.redirect(starling.name, host)
  }

  async function push(repository: string, image?: TestImage, tag = '1'): Promise<string> {
    await world.lab.upstream.store(repository, tag, image ?? (await imageOf(repository + tag)))
    return `${registry}/${repository}:${tag}`
  }

  // A history needs empty nodes, so these run first.
  for (const [index, mode] of modes.entries())
    it(`follows the manual's rules through a generated history in the mode ${mode}`, {
      skip: mode !== 'credentials' && beyondGate,
    }, async () => {
      const seed = simulationSeed(1) + index
      await world.setMode(mode)
      const finding = await runHistory(world, seed, 16)
      if (finding !== undefined) assert.fail(describeFinding(mode, seed, finding))
    })

  for (const [between, from, to] of [
    ['private repositories of one owner', 'team/cart', 'team/mail'],
    ['public repositories', 'open/cart', 'open/mail'],
  ] as const)
    it(`shares a layer in flight between ${between}`, { skip: beyondGate }, async () => {
      const { base, layer, finish } = await startDownload(world.lab, from)
      const name = await push(to, await buildImage({ seed: 'mail', base, layers: [{ sizeBytes: 1000 }] }))
      const pulling = pull(second, name, pullSecret)
      await eventually(async () => (await ingestedBytes(second.containerd, layer)) > 0, { timeoutMs: 30_000 })
      await Promise.all([finish(), pulling])
      assert.deepEqual(
        world.lab.upstream.requests().filter(({ path }) => path === `/v2/${to}/blobs/${layer}`),
        [],
      )
    })

  it('lends a private layer to an unvalidated manifest only in a private repository of its owner', async () => {
    const platform = await imageOf('payroll')
    const name = await push('open/staff/payroll', platform)
    await pull(first, name, pullSecret)
    await sees(second, name, first)
    const results = []
    for (const repository of ['dev/forged', 'open/forged', 'open/staff/forged']) {
      const content = await forgedImage({ platform }, 'top', repository)
      results.push(await world.forge(1, { registry, repository, tag: '1', content }))
    }
    assert.deepEqual(results, [false, false, true])
  })

  it('makes an image public after a brief refusal, once another node pulls it anonymously', async () => {
    const name = await push('open/briefly-refused')
    world.setRegistry('locked')
    await pull(first, name, pullSecret)
    await shows(second, name, 'private')
    world.setRegistry('up')
    await pull(second, name)
    await shows(third, name, 'public')
    world.setRegistry('failing')
    await pull(third, name)
  })

  it('shares a mirrored name for a public image of a registry that is not mirrored', async () => {
    const dir = join(first.starling.dir, 'certs.d', 'outside.test')
    await mkdir(dir)
    await writeFile(join(dir, 'hosts.toml'), `server = "https://${registry}"\n[host]\n`)
    const [original, name] = ['outside.test/open/outside:1', `${madeUp}/outside:1`]
    await push('open/outside')
    await pull(first, original)
    await first.containerd.ctr('images', 'tag', original, name)
    await shows(second, name, 'public-import')
    await pull(second, name)
  })

  it('reports held images that their registry lacks, with a fix that works', {
    skip: beyondGate,
  }, async () => {
    const [deleted, imported] = [await push('open/deleted'), await push('team/imported')]
    await first.starling.stop()
    await world.lab.import(0, imported, await imageOf('team/imported1'))
    // The second pull replaces the record of the import, as a pull from another mirror does.
    for (const name of [deleted, imported]) await pull(first, name, pullSecret)
    await using emptied = await startTokenRegistry(world.lab, {
      intercept: async (path) => (path.includes('open/deleted') ? 404 : undefined),
    })
    route(emptied)
    await first.starling.start()
    for (const [name, upstream, outcome] of [
      [deleted, 'missing', 'fails'],
      [imported, 'refused', 'credentials-required'],
    ] as const) {
      await shows(second, name, 'private')
      await assert.rejects(pull(second, name))
      const listed = (await world.images(1)).find(({ reference }) => reference === name)?.withoutRegistry
      const explained = await second.starling.ops<ExplainView>(`explain/${name}`)
      const fix = listed?.fix ?? assert.fail()
      assert.deepEqual(
        [listed?.upstream, explained.outcome, explained.fix?.includes(fix)],
        [upstream, outcome, true],
      )
      const archive = join(first.starling.dir, 'image.tar')
      const blocks = codeBlocks('docs/guides/private-images.md', 'sh')
      const commands = blocks.find((block) => block.includes('images export')) ?? ''
      for (const [, command = ''] of commands
        .replace(/registry\.example\S+/, name)
        .matchAll(/ctr -n k8s\.io (.+)/g))
        await first.containerd.ctr(...command.trim().replace('image.tar', archive).split(' '))
      await shows(second, name, 'public-import')
      await pullWithRetry(second, name)
    }
  })

  it('explains a held image that counts as private, with the step at fault and a fix', {
    skip: beyondGate,
  }, async () => {
    const name = await push('team/explained')
    await pull(first, name, pullSecret)
    await shows(second, name, 'private')
    const explain = async (query = name) => {
      const { outcome, steps, verdict, fix } = await second.starling.ops<ExplainView>(`explain/${query}`)
      assert.ok(verdict.split(' ').length <= 20, verdict)
      return { outcome, faults: steps.filter(({ state }) => state !== 'good').map(({ code }) => code), fix }
    }
    assert.deepEqual(await explain(await push('open/unheld')), {
      outcome: 'registry',
      faults: [],
      fix: undefined,
    })
    for (const way of ['redirect', 'realm'] as const) {
      using downgrading = await startDowngradingRegistry(world.lab, way)
      route(downgrading)
      const { faults, fix } = await explain()
      assert.deepEqual([faults, fix?.includes(`http://${downgrading.host}`)], [['private'], true], way)
    }
    world.setRegistry('failing')
    const { outcome, faults, fix } = await explain()
    assert.deepEqual([outcome, faults, fix?.includes('import')], ['fails', ['private', 'unreachable'], false])
  })

  // The containers stay, so the later tests run beside their copies. `explain` reports this outage for up to a minute.
  it('keeps the images in use, and serves only the public one in an outage', async () => {
    const [open, closed] = [await push('open/running'), await push('team/running')]
    for (const name of [open, closed]) {
      await pull(first, name, pullSecret)
      await createContainer(first.containerd, name)
    }
    await waitAllKept(first.starling, [open, closed])
    for (const node of [second, third]) await shows(node, open, 'public')
    world.setRegistry('failing')
    for (const node of [second, third]) {
      await pull(node, open)
      await assert.rejects(pull(node, closed))
    }
  })

  for (const nested of ['manifest', 'index'])
    it(`shares no layer with a nested ${nested} whose parent the node has already stored`, async () => {
      const base = await buildImage({ seed: `vault ${nested}`, layers: [{ sizeBytes: 1000 }] })
      const layer = base.layers[0]?.digest ?? assert.fail()
      const vault = await push(`team/vault-${nested}`, base)
      await pull(first, vault, pullSecret)
      await sees(second, vault, first)
      const image = await buildImage({ seed: `inner ${nested}`, base, layers: [] })
      const inner = nested === 'index' ? await buildIndex([{ image, platform: hostPlatform() }]) : image
      const outer = await manifestBlob({ config: image.config, layers: [inner.root] })
      const { digest } = outer.descriptor
      const blobs = new Map(inner.blobs).set(digest, outer)
      blobs.delete(layer)
      const name = await push(`team/outer-${nested}`, { root: outer.descriptor, blobs })
      const ingest = ['-a', second.containerd.socket, '-n', 'k8s.io', 'content', 'ingest', digest]
      await runOrFail('ctr', ingest, { input: await text(outer.bytes()) })
      const outcome = await pull(second, name, pullSecret).then(
        () => 'pulled',
        () => 'failed',
      )
      assert.deepEqual([outcome, await digestOnDisk(second.containerd, layer)], ['failed', undefined])
      assert.ok(
        world.lab.upstream.requests().some(({ path }) => path === `/v2/team/outer-${nested}/blobs/${layer}`),
      )
    })

  it('lets no request under a public name take over a private download, with a list', async () => {
    await world.setMode('list')
    const { base, layer, finish } = await startDownload(world.lab, 'team/secret')
    const trap = await buildImage({ seed: 'trap', base, layers: [], env: ['TRAP=1'] })
    const name = await push('open/trap', {
      ...trap,
      blobs: new Map([...trap.blobs].filter(([digest]) => digest !== layer)),
    })
    await assert.rejects(pull(first, `${registry}/open/trap@${layer}`))
    await assert.rejects(pull(second, name))
    await finish()
  })

  it("serves a public image although a firewall's web page blocks its registry, or that has lost it", {
    skip: beyondGate,
  }, async () => {
    const name = await push('open/lasting')
    await pull(first, name)
    await Promise.all([second, third].map((node) => shows(node, name, 'public')))
    using blocking = await startFailingRegistry(world.lab, 403, /^/, { 'content-type': 'text/html' })
    using emptied = await startFailingRegistry(world.lab, 404, /manifests|blobs/)
    for (const failure of [blocking, emptied]) {
      route(failure)
      await pullWithRetry(second, name)
      assert.equal(await outlook(third, name), 'public')
    }
  })

  it("shares root's name for a public image and an unpinned import of K3s, but no name for a private image", async () => {
    const [open, closed, imported] = [
      await push('open/renamed'),
      await push('team/renamed'),
      `${madeUp}/k3s:1`,
    ]
    await first.starling.stop()
    for (const [name, as] of [
      [open, 'open'],
      [closed, 'closed'],
    ] as const) {
      await first.containerd.pull(name, '--user', `${pullSecret.username}:${pullSecret.password}`)
      await first.containerd.ctr('images', 'tag', name, `${madeUp}/${as}:1`)
      await first.containerd.ctr('images', 'rm', name)
    }
    const image = await imageOf(imported)
    await world.lab.import(0, imported, image)
    for (const digest of image.blobs.keys())
      await first.containerd.ctr(
        'content',
        'label',
        digest,
        `containerd.io/distribution.source.${madeUp}=k3s`,
      )
    await first.starling.start()
    for (const name of [imported, `${madeUp}/open:1`]) {
      await shows(second, name, 'public-import')
      await pull(second, name)
    }
    await assert.rejects(pull(second, `${madeUp}/closed:1`))
    assert.ok(!(await reports(first, 'PRIVATE_UNVERIFIED', madeUp)))
  })

  it('provokes fewer than five refusals when a node starts with many private tags', {
    skip: beyondGate,
  }, async () => {
    const names = await Promise.all(
      Array.from({ length: 15 }, (_, tag) => push('team/many', undefined, `${tag}`)),
    )
    await third.starling.stop()
    for (const name of names) await pull(third, name, pullSecret)
    await using counted = await startTokenRegistry(world.lab)
    route(counted, [third])
    await third.starling.start()
    for (const name of names) await shows(third, name, 'private')
    assert.ok(counted.requests().filter((request) => request.endsWith('401')).length < 5)
  })

  it('serves a private image with public.duringOutage if the token service fails, but not if only one node is cut off', async () => {
    const name = await push('team/scaled')
    await world.setMode('list')
    for (const { starling } of world.lab.nodes)
      await setPrivate(starling, 'credentials', { public: { duringOutage: true } })
    await pull(first, name, pullSecret)
    await shows(second, name, 'public-during-outage')
    await using distant = await startTokenRegistry(world.lab, { intercept: () => elapse(500, 'latency') })
    world.setRegistry('unreachable')
    route(distant, [first, third])
    await assert.rejects(pull(second, name))
    await using failing = await startTokenRegistry(world.lab, {
      intercept: async (path) => (path === '/token' ? 503 : undefined),
    })
    route(failing)
    await pull(second, name)
    await world.setMode('list')
  })
})
