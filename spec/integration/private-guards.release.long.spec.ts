import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { sleepingImage } from '../support/kube/images.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { digestOnDisk, type LabNode, registry } from './containerd-lab.ts'
import { fillTo, runBriefly, waitKept } from './keep-lab.ts'
import { type RepositoryRules, secrets } from './login-registry.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import {
  type GuardsLab,
  goneRegistry,
  isPulled,
  localRegistry,
  privateRules,
  shop,
  startGuardsLab,
} from './private-guards-lab.ts'
import { reports, sees } from './private-nodes.ts'
import { shows } from './private-steps.ts'

describe('private images beside a containerd without Starling', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  let world: GuardsLab
  before(async () => {
    world = await startGuardsLab(undo)
  })
  after(() => undo.disposeAsync())

  const pulls = async (node: LabNode, name: string, secret: PullSecret = secrets.valid) =>
    isPulled(await world.pull(node, name, secret))

  describe('the reports of a failing pull', () => {
    const failureOf = (node: LabNode, name: string) =>
      world.until(`${name} is failing for a pod`, async () => {
        const { problemDetails } = await node.starling.ops<StatusView>('status')
        return problemDetails.find(({ images, pods }) => pods && images?.includes(name))
      })

    for (const scheme of ['Basic', 'Bearer'] as const)
      it(`name a pull secret that does not exist, with ${scheme} authentication`, async () => {
        const { name } = await world.push(`missing/${scheme.toLowerCase()}`, { ...privateRules, scheme })
        using pod = world.schedule(world.first, name, { ...shop, secrets: { typo: undefined } })
        assert.equal(await pod.start(), false)
        assert.match(
          (await failureOf(world.first, name))?.fix ?? '',
          /create it if it does not exist.*shop\/typo/,
        )
      })

    for (const method of ['HEAD', 'GET'])
      it(`list a pull that waits for its ${method} of a manifest, although its node has a kept copy`, async (t) => {
        const { second } = world
        const { name, set } = await world.runInShop(`hanging/${method.toLowerCase()}`)
        const response = Promise.withResolvers<void>()
        t.after(() => response.resolve())
        set({ hangs: { method, until: response.promise } })
        using pod = world.schedule(second, name, shop)
        const started = pod.start()
        const waiting = async () => {
          const { upstreams } = await second.starling.ops<StatusView>('status')
          return upstreams.flatMap(({ waitingPulls = [] }) => waitingPulls)
        }
        await eventually(async () => (await waiting()).includes(name), { timeoutMs: 25_000, intervalMs: 500 })
        response.resolve()
        assert.ok(await started)
        await world.until('no pull waits', async () => (await waiting()).length === 0)
      })

    it('promise no start while the registry limits only the manifest, and name a fix that works', async () => {
      const { second, control } = world
      const { name, set } = await world.runInShop('manifest/app')
      set({ quota: 429, hasQuotaForAll: true })
      using pod = world.schedule(second, name, shop)
      assert.deepEqual([await pulls(control, name), await pod.start()], [false, false])
      // Containerd shows only the mirror's response, which knows the cause from the second attempt on.
      assert.equal(await pod.start(), false)
      assert.ok(pod.status().includes(`424 ${registry} does not serve the manifest`), pod.status())
      await shows(second, name, 'manifest-unserved')
      const { outcome, fix } = await world.explain(second, name)
      assert.equal(outcome, 'fails')
      for (const text of [fix, (await failureOf(second, name))?.fix])
        assert.ok(text?.includes(`outage ${registry}`), text)
      await second.starling.cli('outage', registry)
      try {
        await shows(second, name, 'namespaces')
        assert.ok(await pod.start())
      } finally {
        set({})
        await second.starling.cli('outage', registry, '--end')
      }
    })
  })

  describe('a standalone host', () => {
    it('gets none in an outage or under a rate limit, like a containerd without Starling', async () => {
      const { host, control } = world
      const image = await world.runInShop('host/app')
      await shows(host, image.name, 'private')
      const byDigest = `${registry}/${image.repository}@${image.root.digest}`
      for (const rules of [{ failsAt: 'challenge' }, { limits: 'all' }] as const) {
        image.set(rules)
        for (const name of [image.name, byDigest])
          for (const node of [host, control]) assert.equal(await pulls(node, name, secrets.expired), false)
      }
    })

    it('gets an import at its first pull, although the registry refuses that name', async () => {
      const { host, control, first, lab } = world
      const name = `${registry}/host/imported:dev`
      await lab.import(0, name, await sleepingImage('imported'))
      await sees(host, name, first)
      await shows(host, name, 'public-import')
      const results = [await pulls(host, name, secrets.expired), await pulls(control, name, secrets.expired)]
      assert.deepEqual(results, [true, false])
    })
  })

  describe('an air gap that began before the installation', () => {
    /** Leaves an image on the first node as a pull from a registry that Starling has never reached would. */
    async function pulledEarlier(repository: string) {
      const { first, control } = world
      const image = await world.push(repository)
      const name = `${goneRegistry}/${repository}:1`
      await first.starling.stop()
      assert.ok(await pulls(first, image.name))
      const { ctr } = first.containerd
      for (const digest of image.blobs.keys()) {
        const label = 'containerd.io/distribution.source'
        await ctr(
          'content',
          'label',
          digest,
          `${label}.upstream.test=`,
          `${label}.${goneRegistry}=${repository}`,
        )
      }
      await ctr('images', 'tag', image.name, name)
      await ctr('images', 'rm', image.name, `${registry}/${repository}@${image.root.digest}`)
      assert.equal(await pulls(control, name), false)
      return name
    }

    for (const isRetagged of [false, true])
      it(`serves a ${isRetagged ? 'retagged' : 'pulled'} image to the namespace that has run it, and names the setting for others`, async () => {
        const { first, second, host } = world
        const pulled = await pulledEarlier(`gap/${isRetagged}`)
        const name = isRetagged ? `${localRegistry}/app:1` : pulled
        if (isRetagged) await first.containerd.ctr('images', 'tag', pulled, name)
        await first.starling.start()
        await undo.use(world.schedule(first, name, shop)).run()
        await shows(second, name, 'namespaces')

        using stranger = world.schedule(second, name, { namespace: 'other' })
        assert.equal(await stranger.start(), false)
        const { problemDetails = [] } = await second.starling.ops<StatusView>('status')
        assert.match(
          problemDetails.find(({ message }) => message.includes(name))?.message ?? '',
          /public\.repositories/,
        )
        stranger[Symbol.dispose]()
        assert.equal((await world.explain(second, name)).outcome, 'credentials-required')
        assert.equal(await world.starts(second, name, shop), true)
        // A host's client may have its own way to a registry that has never responded, so the failure proves no outage there.
        assert.equal(await pulls(host, name), false)
      })
  })

  describe("a registry's refusal", () => {
    it("affects neither the namespace's other secrets, nor a pod whose second secret works", async () => {
      const { first, second } = world
      const image = await world.runInShop('refused/other')
      const both = { ...shop, secrets: { old: secrets.expired, pull: secrets.valid } }
      assert.equal(
        await world.starts(second, image.name, { ...shop, secrets: { typo: secrets.foreign } }),
        false,
      )
      for (const node of [first, second]) {
        assert.ok(await undo.use(world.schedule(node, image.name, both)).start())
        await world.until('both sets of secrets work in an outage', async () => {
          image.set({ failsAt: 'challenge' })
          const results = [
            await world.starts(node, image.name, shop),
            await world.starts(node, image.name, both),
          ]
          image.set({})
          return results.every(Boolean)
        })
      }
    })

    for (const [title, rules] of [
      ['a rate limit for every client', { limits: 'all' }],
      ['a rate limit for one account', { limits: 'valid' }],
      ['a server error after the login', { limits: 'valid', limitStatus: 503 }],
    ] as const)
      it(`is not assumed from ${title}`, async () => {
        const image = await world.runInShop(`limited/${Object.values(rules).join('-')}`)
        using pod = world.schedule(world.second, image.name, shop)
        image.set(rules)
        assert.equal(await pod.start(), false)
        const status = pod.status()
        // Under a limit, the attempts of one pod's secrets share Starling's own request.
        if (rules.limits === 'all') await elapse(3_000, "the kubelet's back-off")
        image.set({ failsAt: 'challenge' })
        assert.ok(await pod.start(), `${status}, and then ${pod.status()}`)
      })
  })

  describe('a registry that counts only downloads of manifests', () => {
    const downloadsOf = ({ repository }: { repository: string }) =>
      world.upstream.downloads.filter((one) => one === repository).length

    /** An image that the first node holds, and whose download the registry has forgotten. */
    async function pulledEarlier(repository: string, rules?: RepositoryRules) {
      const { first, second } = world
      const image = await world.push(repository, rules)
      assert.ok(await pulls(first, image.name))
      await shows(second, image.name, rules?.admits === 'anyone' ? 'public' : 'private')
      world.upstream.downloads.length = 0
      return image
    }

    for (const admits of ['valid', 'anyone'] as const)
      for (const by of ['tag', 'digest'])
        it(`gets ${admits === 'valid' ? 'one for each pull of a private' : 'none for a pull of a public'} image by ${by}`, async () => {
          const { second, host, control } = world
          const image = await pulledEarlier(`downloads/${admits}-${by}`, { ...privateRules, admits })
          const name = by === 'tag' ? image.name : `${registry}/${image.repository}@${image.root.digest}`
          for (const node of [second, host, control]) assert.ok(await pulls(node, name))
          assert.equal(downloadsOf(image), admits === 'valid' ? 3 : 1)
        })

    for (const quota of [412, 429, 503, 404, 401])
      it(`fails a private pull, as without a mirror, if it responds ${quota} to that download`, async () => {
        const image = await pulledEarlier(`downloads/fails-${quota}`)
        image.set({ quota, hasQuotaForAll: true })
        const results = [await pulls(world.second, image.name), await pulls(world.control, image.name)]
        assert.deepEqual(results, [false, false])
        image.set({})
        assert.ok(await pulls(world.second, image.name))
        assert.equal(downloadsOf(image), 1)
      })
  })

  it('lends no layer to another tenant of the same organization', async () => {
    const { first, second, control } = world
    const victim = await world.push('org/team/app')
    assert.ok(await pulls(first, victim.name))
    await shows(second, victim.name, 'private')
    const results = []
    for (const repository of ['org/dev/x', 'org/team/x']) {
      const forged = await buildImage({ seed: repository, base: victim, layers: [{ sizeBytes: 100 }] })
      const blobs = new Map([...forged.blobs].filter(([digest]) => !victim.blobs.has(digest)))
      const { name } = await world.push(repository, undefined, { ...forged, blobs })
      results.push([await pulls(second, name), await pulls(control, name)])
    }
    assert.deepEqual(results, [
      [false, false],
      [true, false],
    ])
  })

  it('downloads twelve private images of one owner, on three bases, at most 1.1 times', async (t) => {
    const { first, second, host, upstream } = world
    const layers = (...sizes: number[]) => sizes.map((sizeBytes) => ({ sizeBytes }))
    const bases = await Array.fromAsync([1, 2, 3], (size) =>
      buildImage({ seed: `base ${size}`, layers: layers(size * 1e6, 5e5) }),
    )
    const images = await Array.fromAsync({ length: 12 }, async (_, index) => {
      const base = bases[index % 3] as PlatformImage
      const image = await buildImage({ seed: `app ${index}`, base, layers: layers(2e5, 1e4) })
      return world.push(`org/apps/app-${index}`, privateRules, image)
    })
    const blobs = new Map(images.flatMap((image) => [...image.blobs]))
    const sizeBytes = blobs.values().reduce((sum, { descriptor }) => sum + descriptor.size, 0)
    upstream.sent.bytes = 0
    await Promise.all(
      [first, second, host].map(async (node, index) => {
        for (const { name } of [...images, ...images].slice(4 * index, 4 * index + 8))
          assert.ok(await pulls(node, name))
      }),
    )
    const copies = upstream.sent.bytes / sizeBytes
    t.diagnostic(`${copies.toFixed(3)} copies`)
    assert.ok(copies <= 1.1, `${copies} copies`)
  })

  it('deletes the last private copy if its node lacks the space to mask it, and no other node has any', async () => {
    const { first, second, lab } = world
    await using _second = await fillTo(lab.diskOf(1), 85)
    const large = await buildImage({
      seed: 'large',
      layers: [{ sizeBytes: 100 * 2 ** 20 }],
      entrypoint: ['/none'],
    })
    const image = await world.push('full/app', privateRules, large)
    const layer = image.layers[0]?.digest ?? assert.fail()
    assert.ok(await pulls(first, image.name))
    await runBriefly(first, image.name)
    await waitKept(second.starling, image, 1)
    await first.starling.stop()
    using cri = openCri(first.containerd.socket)
    await cri.removeImage(image.name)
    await first.containerd.collect()
    await using _first = await fillTo(lab.diskOf(0), 81.5)
    assert.equal(await digestOnDisk(first.containerd, layer), layer)
    await first.starling.start()
    const isGone = async () => (await digestOnDisk(first.containerd, layer)) === undefined
    await eventually(isGone, { timeoutMs: 240_000, intervalMs: 500 })
    await world.until('the loss is reported', () => reports(first, 'LAST_COPY_LOST', image.repository))
  })
})
