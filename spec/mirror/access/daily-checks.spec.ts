import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { buildImage, buildIndex, hostPlatform } from '../../support/oci-image.ts'
import { digestOf, nameOf, type Reply, startWorld, storeImage } from './access-world.ts'
import { dayMs, hourMs, image, refusal, startCluster } from './public-cluster.ts'

describe('the daily check of a public image', () => {
  for (const [reply, reason, state] of [
    ['registry 401', 'private', 'refused'],
    ['registry 403', 'private', 'refused'],
    [401, 'private', 'refused'],
    [403, 'private', 'refused'],
    ['registry 412', 'blocked', 'blocked'],
    ['registry 451', 'blocked', 'blocked'],
    ['registry 404', 'public', 'deleted'],
    ['registry 410', 'public', 'deleted'],
  ] as const)
    it(`finds it ${state} after the response "${reply}", until the next success`, async () => {
      await using world = await startCluster()
      await world.after(dayMs, reply)
      assert.deepEqual(world.reasons(), [reason])
      for (const { withdrawals } of [world.first, world.second])
        assert.deepEqual(withdrawals.list(), [{ image, state }])
      await world.after(dayMs, 503)
      assert.deepEqual(world.reasons(), [reason], 'an outage changes nothing')
      await world.after(hourMs, 200)
      assert.deepEqual([world.reasons(), world.second.withdrawals.list()], [['public'], []])
    })

  for (const reply of [412, 451, 'registry 429', 'registry 400', 'ingress', 'reset'] as const)
    it(`ignores the response "${reply}"`, async () => {
      await using world = await startCluster()
      await world.after(dayMs, reply)
      assert.deepEqual([world.reasons(), world.first.withdrawals.list()], [['public'], []])
    })

  it('costs one HEAD request a day, however many nodes hold the image or restart', async () => {
    await using world = await startCluster(['app:1', `app@${digestOf('1')}`])
    for (let count = 0; count < 8; count++) await world.start({ holds: ['app:1'] })
    await world.run(20_000)
    for (let hour = 0; hour < 60; hour++) await world.after(hourMs)
    await world.restart(world.first, ['app:1'])
    await world.after(2 * hourMs)
    assert.deepEqual([world.state.requests, [...world.state.methods]], [['app:1', 'app:1'], ['HEAD']])
  })

  it('stays daily after the clocks were briefly 30 days ahead', async () => {
    await using world = await startCluster()
    world.state.skewMs = 30 * dayMs
    await world.after(dayMs)
    await world.after(15_000)
    Object.assign(world.state, { skewMs: 0, requests: [] })
    for (let hour = 0; hour < 60; hour++) await world.after(hourMs)
    assert.deepEqual(world.state.requests, ['app:1', 'app:1'])
  })

  it('passes to the next holder if the first one sends none', async () => {
    await using world = await startCluster()
    world.first.checks.step = async () => {}
    await world.after(dayMs, 'registry 412')
    assert.deepEqual(world.reasons(), ['public'])
    await world.after(hourMs)
    assert.deepEqual([world.reasons(), world.state.requests], [['blocked'], ['app:1', `app:${image.digest}`]])
  })

  it('pauses at a rate limit, and is not held up by one image that keeps failing', async () => {
    await using world = await startCluster(['a:1', 'b:2'])
    await world.after(dayMs, (name) => (name === 'b:2' ? 429 : 200))
    await world.after(120_000)
    assert.deepEqual(world.state.requests, ['b:2'])
    await world.after(240_000)
    assert.deepEqual(world.state.requests, ['b:2', 'a:1', 'b:2'])
  })

  it('resumes as soon as the registry serves a pull', async () => {
    await using world = await startCluster()
    await world.after(dayMs, 503)
    world.state.script = 'registry 412'
    await world.first.checks.tagChecked(nameOf('2'), { state: 'served', digest: digestOf('2') })
    await world.after(15_000)
    assert.deepEqual(world.reasons(), ['blocked'])
  })

  it('skips private, imported and excluded images', async () => {
    await using world = await startWorld((name) => (name === 'secret:2' ? 'registry 401' : 200))
    const node = await world.start({ holds: ['secret:2', 'app:excluded'] })
    node.add('built:1', { imported: true })
    await world.run(5_000)
    Object.assign(world.state, { ms: 2 * dayMs, requests: [] })
    await node.checks.step()
    await node.checks.tagChecked(nameOf('2'), refusal)
    assert.deepEqual([world.state.requests, node.withdrawals.list()], [[], []])
  })

  for (const [ofTag, ofBuild, state] of [
    [200, 'registry 404', undefined],
    [200, 'registry 412', 'blocked'],
    ['registry 412', 200, undefined],
    ['registry 404', 200, 'deleted'],
  ] as const)
    it(`finds a build ${state ?? 'unchanged'} if its moved tag gets "${ofTag}" and it gets "${ofBuild}"`, async () => {
      await using world = await startWorld(200)
      const { held, withdrawals } = await world.start({ holds: ['app:2'] })
      await world.run(1_000)
      const moved = { ...storeImage('app:1'), target: digestOf('2') }
      held.storeChanged({ type: 'image-put', image: moved, blobs: [] })
      held.storeChanged({ type: 'image-deleted', ...storeImage('app:2') })
      world.later((name): Reply => (name === 'app:1' ? ofTag : ofBuild)).ms += dayMs
      await world.run(1_000)
      assert.equal(withdrawals.list()[0]?.state, state)
    })
})

describe('the daily check of a public index', () => {
  async function startIndex() {
    const own = await buildImage({ seed: 'own', layers: [] })
    const foreign = await buildImage({ seed: 'foreign', layers: [] })
    const index = await buildIndex([
      { image: foreign, platform: { os: 'plan9', architecture: 'mips' } },
      { image: own, platform: hostPlatform() },
    ])
    const name = nameOf(index.root.digest)
    const world = await startCluster([`app@${name.reference}`])
    for (const [digest, blob] of index.blobs) world.state.bodies.set(digest, await buffer(blob.bytes()))
    const [root, platform] = [`app:${name.reference}`, `app:${own.root.digest}`]
    return Object.assign(world, {
      name,
      root,
      platform,
      reason: () => world.other.images.accessOfName(name).reason,
      forPlatform: (reply: Reply) => (requested: string) => (requested === platform ? reply : 200),
    })
  }

  it("downloads it and this machine's manifest, but only while it is in use", async () => {
    await using world = await startIndex()
    await world.after(dayMs)
    assert.deepEqual([world.state.requests.splice(0), [...world.state.methods]], [[world.root], ['HEAD']])
    world.state.isInUse = true
    await world.after(dayMs)
    assert.deepEqual(world.state.requests, [world.root, world.root, world.platform])
  })

  it('finds a block of that manifest, which lasts until the manifest itself is served', async () => {
    await using world = await startIndex()
    world.state.isInUse = true
    await world.after(dayMs, world.forPlatform('registry 412'))
    assert.equal(world.reason(), 'blocked')
    world.state.isInUse = false
    for (const [reply, reason] of [
      ['registry 412', 'blocked'],
      [503, 'blocked'],
      [200, 'public'],
    ] as const) {
      world.state.script = world.forPlatform(reply)
      await world.other.checks.recheckClosed(world.name)
      assert.equal(world.reason(), reason, `after ${reply}`)
    }
  })

  for (const reply of [429, 503, 'registry 404'] as const)
    it(`is complete although the download gets "${reply}"`, async () => {
      await using world = await startIndex()
      world.state.isInUse = true
      await world.after(dayMs, world.forPlatform(reply))
      await world.after(2 * hourMs)
      assert.deepEqual([world.reason(), world.state.requests.length], ['public', 3])
    })
})
