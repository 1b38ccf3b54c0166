import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { eventually } from '../../support/eventually.ts'
import { fc } from '../../support/fast-check.ts'
import { digestOf, layerOf, nameOf, type Reply, startWorld as start } from './access-world.ts'

async function startWorld(...options: Parameters<typeof start>) {
  const world = await start(...options)
  world.state.private = 'auto'
  return world
}

/** Replies to tag `2` and its manifest, and serves everything else. */
const second = (reply: Reply) => (image: string) =>
  image === 'app:2' || image.endsWith(digestOf('2')) ? reply : 200

describe('private: auto', () => {
  it('queries the registry once a minute, even for concurrent pulls', async () => {
    await using world = await startWorld(200)
    const { isOpen } = await world.start()
    assert.deepEqual(await Promise.all([isOpen(), isOpen()]), [true, true])
    world.state.ms = 59_000
    assert.deepEqual([await isOpen(), world.state.requests.length], [true, 1])
    world.later(401)
    assert.deepEqual([await isOpen(), world.state.requests.length], [false, 2])
  })

  it('does not keep a pull waiting for a slow registry, and uses the verdict as soon as it arrives', async () => {
    await using world = await startWorld(200)
    const { unverified, isOpen } = await world.start()
    const response = Promise.withResolvers<void>()
    world.state.delay = response.promise
    assert.equal(await isOpen(), false)
    response.resolve()
    await eventually(() => unverified().length === 0)
    assert.deepEqual([await isOpen(), world.state.requests.length], [true, 1])
  })

  it('opens nothing while the hosts are unknown, whatever the earlier evidence', async () => {
    await using world = await startWorld(200)
    const { isKnownOpen, isOpen, unverified } = await world.start({ holds: ['app:1'] })
    await isOpen()
    world.later(200).hostCount = undefined
    assert.deepEqual([await isOpen(), isKnownOpen('1'), unverified()], [false, false, []])
    world.later(200).hostCount = 1
    assert.deepEqual([await isOpen(), isKnownOpen('1')], [true, true])
  })

  it('opens the old manifest of a moved tag only if the registry has served that manifest', async () => {
    await using world = await startWorld(404)
    const { images } = await world.start()
    const results = []
    for (const script of [second(404), 503, 200, second(404), second(500), 503]) {
      world.later(script)
      results.push(await images.isOpen(nameOf('1', 'moved')))
    }
    assert.deepEqual(results, [false, false, true, true, false, true])
  })

  it('treats images of an unreachable registry as private, and reports it until the registry responds', async () => {
    await using world = await startWorld('reset')
    const { images, unverified, isOpen } = await world.start()
    assert.equal(await isOpen(), false)
    await images.recheckUnverified()
    assert.deepEqual([unverified(), world.state.requests.length], [['a.io'], 1])
    world.later(200)
    await images.recheckUnverified()
    assert.deepEqual([unverified(), await isOpen()], [[], true])
  })

  for (const outage of ['reset', 'ingress', 429, 503] as const)
    it(`keeps only the public image open after ${outage}, on new and restarted nodes`, async () => {
      await using world = await startWorld(second(401))
      const first = await world.start()
      assert.deepEqual([await first.isOpen('2'), await first.isOpen('1')], [false, true])
      world.later(outage)
      const references = ['1', digestOf('1'), '2', digestOf('2'), digestOf('never requested')]
      const joined = await world.start()
      for (const next of [() => first, () => joined, () => world.restartAlone(joined)])
        assert.deepEqual(await Promise.all(references.map((await next()).isOpen)), [
          true,
          true,
          false,
          false,
          false,
        ])
    })

  for (const refusal of [401, 404, 412])
    it(`prefers a newer ${refusal} to an older public verdict, despite clock skew`, async () => {
      await using world = await startWorld(200)
      const stale = await world.start({ skewMs: 300_000 })
      await stale.isOpen()
      const partitioned = world.state.nodes.splice(0)
      const informed = await world.start()
      world.later(refusal)
      assert.equal(await informed.isOpen(), false)
      world.later('reset').nodes.push(...partitioned)
      for (const { isOpen } of [await world.start(), informed, stale]) assert.equal(await isOpen(), false)
    })

  it('announces a refusal to the holders, and checks the other tags of the repository', async () => {
    await using world = await startWorld(200)
    const holder = await world.start()
    await Promise.all(['1', '2'].map(holder.isOpen))
    world.later(401)
    const other = await world.start()
    await other.isOpen()
    assert.equal(holder.isPublic('app:1'), false)
    await eventually(() => holder.isPublic('app:2') === false)
  })

  it("takes a 404 from the image's source for a refusal, and one from another host for nothing", async () => {
    for (const source of [0, 1]) {
      await using world = await startWorld((_, host) => (host === source ? 200 : 404))
      world.state.hostCount = 2
      await (await world.start()).isOpen()
      world.later((_, host) => (host === source ? 'reset' : 404))
      assert.equal(await (await world.start()).isOpen(), true)
      world.later((_, host) => (host === source ? 404 : 'reset'))
      assert.equal(await (await world.start()).isOpen(), false)
    }
  })

  it('does not take a refusal for an outage while it waits for the next host', async () => {
    const isOpenAfter = async (before: Reply, after: Reply) => {
      await using world = await startWorld((_, host) => (host === 0 ? before : 200))
      world.state.hostCount = 2
      const { isOpen } = await world.start()
      await isOpen()
      world.later((_, host) => (host === 0 ? after : 'hang'))
      return await isOpen()
    }
    const results = await Promise.all([isOpenAfter(200, 401), isOpenAfter(200, 404), isOpenAfter(404, 404)])
    assert.deepEqual(results, [false, false, true])
  })

  for (const tag of ['typo', '2', 'alias'])
    it(`keeps an image public after a 404 for the tag ${tag}`, async () => {
      await using world = await startWorld(200)
      const { isOpen } = await world.start()
      await isOpen()
      world.later((image) => (image === `app:${tag}` ? 404 : second(404)(image)))
      assert.equal(await isOpen(tag), false)
      world.later(503)
      assert.deepEqual([await isOpen(), await isOpen(tag)], [true, false])
    })

  it('judges a layer by the image that contains it', async () => {
    await using world = await startWorld((image) => (image.endsWith(layerOf('2')) ? 404 : second(401)(image)))
    const holder = await world.start({ holds: ['app:1', 'app:2'] })
    await world.run(2_000)
    assert.deepEqual(
      ['1', '2'].map((tag) => holder.isKnownOpen(tag)),
      [true, false],
    )
    for (const { isOpen, images } of [holder, await world.start()])
      for (const test of [isOpen, (digest: string) => images.isOpenToAnyClient(nameOf(digest))])
        assert.deepEqual([await test(layerOf('1')), await test(layerOf('2'))], [true, false])
    assert.ok(!world.state.requests.includes(`app:${layerOf('1')}`))
  })

  it('opens only the imports of a registry that has never responded, even after the importing node has left', async () => {
    await using world = await startWorld('reset')
    const [importer, other] = [await world.start(), await world.start()]
    importer.add('app:1', { imported: true })
    assert.deepEqual(await Promise.all(['1', '2'].map(other.isOpen)), [true, false])
    assert.equal(await other.images.isOpen(nameOf('1', 'disputed')), false)
    assert.deepEqual(other.images.absent(), ['a.io'])
    assert.deepEqual(
      ['1', '2'].map((tag) => importer.isKnownOpen(tag)),
      [true, false],
    )
    other.add('app:1')
    assert.equal(await (await world.restartAlone(other, ['app:1'])).isOpen(), true)
  })

  it('keeps an imported image private if a peer has ever reached its registry', async () => {
    await using world = await startWorld('reset')
    await world.start({
      files: { registries: { version: 1, registries: ['a.io'] }, 'public-images': 'damaged' },
    })
    const { add, isOpen } = await world.start()
    add('app:1', { imported: true })
    assert.equal(await isOpen(), false)
  })

  it('opens a registry only while containerd has no upstream endpoint for it', async () => {
    await using world = await startWorld('reset')
    const { images, isOpen } = await world.start()
    world.state.hostCount = 0
    assert.equal(await isOpen(), true)
    world.later('reset').hostCount = 1
    assert.deepEqual([await isOpen(), images.isOpenRepository('a.io', 'app')], [false, false])
  })

  it('looks up an unknown repository in the background', async () => {
    await using world = await startWorld(200)
    const { images } = await world.start()
    assert.equal(images.isOpenRepository('a.io', 'app'), false)
    await eventually(() => images.isOpenRepository('a.io', 'app'))
  })

  it('never serves an image after its refusal, until the registry serves it again', async () => {
    const refusals: Reply[] = [302, 400, 401, 403, 412, 451]
    const reply = fc.oneof(fc.constantFrom<Reply>(200, 200, 404), fc.constantFrom(...refusals), {
      weight: 2,
      arbitrary: fc.constantFrom<Reply>('reset', 'ingress', 407, 408, 429, 500, 503),
    })
    const step = fc.record({
      node: fc.nat(2),
      tag: fc.constantFrom('1', '2'),
      isByDigest: fc.boolean(),
      replies: fc.tuple(reply, reply),
    })
    let servedInOutage = 0
    const property = fc.asyncProperty(fc.array(step, { minLength: 8, maxLength: 20 }), async (steps) => {
      await using world = await startWorld(503)
      world.state.hostCount = 2
      const nodes = await Promise.all([0, 300_000, -300_000].map((skewMs) => world.start({ skewMs })))
      /** The host that last served each image, unless it has been refused since. */
      const sources = new Map<string, number>()
      for (const { node, tag, isByDigest, replies } of steps) {
        const isOtherTag = (image: string) => /^app:\w+$/.test(image) && image !== `app:${tag}`
        world.later((image, host) => (isOtherTag(image) ? 503 : (replies[host] ?? 503)))
        const isHidden = replies[sources.get(tag) ?? 0] === 404
        if (replies.includes(200)) sources.set(tag, replies.indexOf(200))
        else if (isHidden || replies.some((one) => refusals.includes(one))) sources.delete(tag)
        const isOpen = await nodes[node]?.isOpen(isByDigest ? digestOf(tag) : tag)
        assert.ok(!isOpen || sources.has(tag))
        if (isOpen && !replies.includes(200)) servedInOutage++
        await world.settled()
      }
    })
    await fc.assert(property, { seed: 1, numRuns: 40 })
    assert.ok(servedInOutage > 10)
  })
})

describe('the stored evidence of earlier releases', () => {
  const saved = (isPublic: boolean, atMs = 0) => ({
    'public-images': { version: 1, verdicts: [['a.io/app', isPublic, atMs, true]] },
  })

  it('covers the images that were held at the upgrade, and only in an outage that no pod can provoke', async () => {
    await using world = await startWorld('reset')
    const upgraded = await world.start({ files: saved(true), holds: ['app:1'] })
    const { isOpen, isKnownOpen } = await world.restartAlone(upgraded, ['app:1', 'app:2'])
    assert.deepEqual([await isOpen('1'), await isOpen('2'), isKnownOpen('1')], [true, false, false])
    world.later(429)
    assert.equal(await isOpen(), false)
  })

  it('keeps a newer refusal of the repository in effect', async () => {
    await using world = await startWorld('reset')
    const holder = await world.start({ files: saved(true), holds: ['app:1'] })
    await world.start({ files: saved(false, 1_000) })
    world.later('reset')
    assert.equal(await holder.isOpen(), false)
  })

  it('loses against a verified refusal, even an older one', async () => {
    await using world = await startWorld(401)
    const informed = await world.start()
    await informed.isOpen()
    await world.start({ files: saved(true, world.later('reset').ms), holds: ['app:1'] })
    for (const { isOpen } of [informed, await world.start()]) assert.equal(await isOpen(), false)
  })

  it('keeps imports open in an air gap, except for images that K3s has pulled', async () => {
    await using world = await startWorld('reset', { imports: true })
    const imported = ['1', '2'].map((tag) => `a.io@${digestOf(tag)}`)
    const files = { 'public-images': { version: 1, imported } }
    const { isOpen } = await world.start({ files, holds: ['app:1', 'app:2'], pinned: ['app:2'] })
    assert.deepEqual([await isOpen('1'), await isOpen('2')], [true, false])
    world.later(401)
    assert.equal(await isOpen('1'), false)
  })
})
