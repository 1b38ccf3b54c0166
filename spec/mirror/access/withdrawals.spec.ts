import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { stepIntervalMs } from '../../../lib/mirror/access/held-images.ts'
import { withdrawalProblems } from '../../../lib/mirror/access/withdrawal-problems.ts'
import { eventually } from '../../support/eventually.ts'
import { digestOf, layerOf, nameOf, type Reply, startWorld, storeImage } from './access-world.ts'
import { dayMs, hourMs, image, refusal, startCluster } from './public-cluster.ts'

describe('a withdrawal', () => {
  for (const reply of ['registry 401', 'registry 404', 'registry 412'] as const)
    it(`after a brief "${reply}" ends a minute later, without a pull`, async () => {
      await using world = await startCluster()
      await world.after(dayMs, reply)
      assert.equal(world.second.withdrawals.list().length, 1)
      await world.after(10_000, 200)
      await world.after(50_000)
      assert.deepEqual([world.reasons(), world.second.withdrawals.list()], [['public'], []])
    })

  for (const denial of ['registry 401', 'registry 412'] as const)
    for (const [deniedMs, failure, failedMs] of [
      [0, 503, 85_000],
      [0, 429, 85_000],
      [0, 'reset', 600_000],
      [600_000, 503, 0],
    ] as const)
      it(`ends in the healthy minute after ${deniedMs} ms of "${denial}" and ${failedMs} ms of "${failure}"`, async () => {
        await using world = await startWorld(200)
        const { checks, isKnownOpen } = await world.start({ holds: ['app:1'] })
        await world.run(1_000)
        world.later(denial)
        await checks.tagChecked(nameOf('1'), refusal)
        await world.run(deniedMs)
        world.state.script = failure
        await world.run(failedMs)
        assert.equal(isKnownOpen('1'), false)
        world.state.script = 200
        await world.run(60_000)
        assert.equal(isKnownOpen('1'), true)
      })

  it('that a pull has found ends within minutes, also if the first holder sends no check', async () => {
    await using world = await startCluster()
    world.first.checks.step = async () => {}
    world.later('registry 401')
    await world.first.checks.tagChecked(nameOf('1'), refusal)
    assert.deepEqual(world.reasons(), ['private'])
    world.state.script = 200
    await world.run(180_000)
    assert.deepEqual(world.reasons(), ['public'])
  })

  for (const [reply, expected] of [
    ['registry 404', [7, 5, 1]],
    ['registry 401', [120, 5, 1]],
  ] as const)
    it(`by "${reply}" gets ${expected} checks in its first hour, the rest of that day and the next day`, async () => {
      await using world = await startCluster()
      await world.after(dayMs, reply)
      const counts = []
      for (const [steps, stepMs] of [
        [4 * 60, 15_000],
        [3 * 23, hourMs / 3],
        [3 * 24, hourMs / 3],
      ] as const) {
        world.state.requests.length = 0
        for (let step = 0; step < steps; step++) {
          world.state.ms += stepMs - stepIntervalMs
          await world.run(stepIntervalMs)
        }
        counts.push(world.state.requests.filter((name) => name === 'app:1').length)
      }
      assert.deepEqual(counts, expected)
    })

  for (const [reply, count] of [
    ['registry 404', 2],
    ['registry 401', 30],
  ] as const)
    it(`by "${reply}" costs a failing registry at most ${count} checks in ten minutes, for any number of images`, async () => {
      await using world = await startWorld(200)
      await world.start({ holds: ['a:1', 'b:1', 'c:1'] })
      await world.run(5_000)
      world.later(reply).ms += dayMs
      await world.run(5_000)
      Object.assign(world.state, { script: 503, requests: [] })
      await world.run(600_000)
      assert.ok(
        world.state.requests.length > 0 && world.state.requests.length <= count,
        `${world.state.requests}`,
      )
    })

  it('that returns after a success is checked soon again', async () => {
    await using world = await startCluster()
    await world.after(dayMs, 'registry 401')
    await world.after(dayMs, 200)
    await world.after(15_000)
    await world.after(dayMs, 'registry 401')
    await world.after(60_000, 200)
    assert.deepEqual(world.reasons(), ['public'])
  })

  it('that a node without the image has found lasts after that node has left, and through restarts', async () => {
    await using world = await startCluster()
    world.later('registry 412')
    await world.other.checks.tagChecked(nameOf('1'), refusal)
    assert.deepEqual(world.reasons(), ['blocked'])
    await world.after(0, 503)
    const restarted = await world.restartAlone(world.second, ['app:1'])
    for (const node of [restarted, await world.start()]) assert.equal(await node.isOpen(), false)
  })

  it('ends with the success of a node whose clock is behind, also for a holder that returns later', async () => {
    await using world = await startCluster()
    await world.after(dayMs, 'registry 401')
    const [absent] = world.state.nodes.splice(1, 1)
    world.state.script = 200
    await world.other.checks.recheckClosed(nameOf(digestOf('1')))
    await world.after(0, 503)
    world.state.nodes.splice(1, 1, absent ?? assert.fail())
    await world.after(0)
    assert.deepEqual([await world.first.isOpen(), await world.second.isOpen()], [true, true])
  })

  it('is not ended by a success that was requested before it', async () => {
    await using world = await startCluster()
    await world.after(dayMs, 'registry 401')
    const response = Promise.withResolvers<void>()
    Object.assign(world.state, { script: 200, delay: response.promise, requests: [] })
    const rechecks = [1, 2].map(() => world.other.checks.recheckClosed(nameOf('1')))
    await eventually(() => world.state.requests.length > 0)
    world.first.withdrawals.record(image, 'blocked')
    response.resolve()
    await Promise.all(rechecks)
    assert.deepEqual([world.reasons(), world.state.requests.length], [['blocked'], 1])
  })

  it('is found after the block of a tag, but not after a refusal such as a login page', async () => {
    await using world = await startCluster()
    world.later('registry 412')
    const page = { state: 'refused', hasCredentials: false } as const
    await world.other.checks.tagChecked(nameOf('1'), page)
    assert.deepEqual(world.reasons(), ['public'])
    await world.other.checks.tagChecked(nameOf('1'), { ...page, isBlocked: true })
    assert.deepEqual(world.reasons(), ['blocked'])
  })

  for (const [title, before, reason] of [
    ['has served the image', 200, 'private'],
    ['precedes the host that has served it', 404, 'public'],
  ] as const)
    for (const isHolder of [true, false])
      it(`${reason === 'private' ? 'follows' : 'does not follow'} the refusal of an endpoint that ${title}, on ${isHolder ? 'a holder' : 'another node'}`, async () => {
        await using world = await startWorld((_, host) => (host === 0 ? before : 200))
        world.state.hostCount = 2
        const [holder, other] = [await world.start({ holds: ['app:1'] }), await world.start()]
        await world.run(2_000)
        world.later((_, host): Reply => (host === 0 ? 401 : 'reset'))
        await (isHolder ? holder : other).checks.tagChecked(nameOf('1'), refusal)
        assert.equal(other.images.accessOfName(nameOf('1')).reason, reason)
      })

  it('does not end when the registry deletes the build and serves another under its tag', async () => {
    await using world = await startWorld(200)
    const { held, withdrawals } = await world.start({ holds: ['app:2'] })
    await world.run(1_000)
    const moved = { ...image, digest: digestOf('2') }
    held.storeChanged({
      type: 'image-put',
      image: { ...storeImage('app:1'), target: moved.digest },
      blobs: [],
    })
    held.storeChanged({ type: 'image-deleted', ...storeImage('app:2') })
    withdrawals.record(moved, 'blocked')
    world.later((name): Reply => (name === 'app:1' ? 200 : 'registry 404'))
    await world.run(1_000)
    assert.deepEqual(
      [withdrawals.stateOf(moved), world.state.requests.at(-1)],
      ['blocked', `app:${moved.digest}`],
    )
  })

  it('is not relaxed by a 404 or a refusal', async () => {
    await using world = await startCluster()
    for (const reply of ['registry 412', 'registry 404', 'registry 401'] as const) {
      await world.after(dayMs, reply)
      assert.deepEqual(world.reasons(), ['blocked'])
    }
  })

  it('does not apply while an outage is declared', async () => {
    await using world = await startCluster()
    await world.after(dayMs, 'registry 412')
    for (const isDeclared of [true, false]) {
      world.state.isDeclared = isDeclared
      assert.deepEqual(world.reasons(), [isDeclared ? 'public' : 'blocked'])
    }
  })

  it("covers the platforms of an index, and keeps the image's layers from a client without a certificate", async () => {
    await using world = await startCluster()
    const platform = {
      digest: digestOf('platform'),
      sizeBytes: 1,
      sources: ['a.io'],
      repositories: ['a.io/app'],
      children: [],
    }
    const index = { ...platform, digest: image.digest, children: [platform.digest] }
    world.first.held.storeChanged({ type: 'image-put', image: storeImage('app:1'), blobs: [index, platform] })
    const areOpen = async () => [
      await world.other.isOpen(platform.digest),
      await world.first.images.isOpenToAnyClient(nameOf(layerOf('1'))),
    ]
    assert.deepEqual(await areOpen(), [true, true])
    await world.after(dayMs, 'registry 451')
    assert.deepEqual(await areOpen(), [false, false])
    await world.after(dayMs, 200)
    assert.deepEqual(await areOpen(), [true, true])
  })

  for (const [reply, ofSecond] of [
    ['registry 401', 'private'],
    ['registry 412', 'public'],
  ] as const)
    it(`after "${reply}" leaves the repository's other image ${ofSecond}`, async () => {
      await using world = await startCluster(['app:1', 'app:2'])
      world.later(reply)
      await world.other.checks.tagChecked(nameOf('1'), refusal)
      await world.settled()
      assert.deepEqual(world.reasons('2'), [ofSecond])
    })

  it('keeps a registry from counting as air-gapped', async () => {
    await using world = await startCluster()
    await world.after(dayMs, 'registry 401')
    world.state.hostCount = 0
    assert.equal(await world.other.isOpen(), false)
  })

  it('of a deleted tag is reported after its first pull, although the manifest remains', async () => {
    await using world = await startCluster()
    world.later((name): Reply => (name === 'app:1' ? 'registry 404' : 200))
    const missing = { state: 'missing', hasCredentials: false, refusedBy: 'registry' } as const
    for (let pull = 0; pull < 2; pull++) await world.other.checks.tagChecked(nameOf('1'), missing)
    const [report, ...others] = withdrawalProblems(world.other.withdrawals.list())
    assert.match(report?.message ?? '', /serves a\.io\/app:1, which the registry no longer has/)
    assert.deepEqual([others, world.reasons(), world.state.requests], [[], ['public'], ['app:1']])
  })

  it('of a deleted tag ends when a pull finds the tag served again', async () => {
    await using world = await startCluster()
    await world.after(dayMs, 'registry 404')
    world.state.script = 200
    await world.other.checks.tagChecked(nameOf('1'), { state: 'served', digest: image.digest })
    await eventually(() => world.first.withdrawals.list().length === 0)
  })

  it('ends with the last copy, but not while a restarted node is learning the holders', async () => {
    await using world = await startCluster()
    world.later('registry 412')
    await world.other.checks.tagChecked(nameOf('1'), refusal)
    const { withdrawals } = await world.restartAlone(world.other)
    world.state.isHeld = false
    await world.after(0)
    assert.deepEqual([withdrawals.stateOf(image), withdrawals.list()], ['blocked', []])
    await world.after(300_000)
    assert.equal(withdrawals.stateOf(image), 'served')
  })
})
