import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Grants } from '../../../lib/mirror/access/grants.ts'
import { stepIntervalMs } from '../../../lib/mirror/access/held-images.ts'
import { digestOf, startWorld, storeImage } from './access-world.ts'
import { startGranting } from './granting-nodes.ts'

describe('background classification of held images', () => {
  it('classifies one manifest per step, newest first, including images without a tag', async () => {
    await using world = await startWorld((image) => (image === 'other:2' ? 401 : 200))
    const holds = ['app:1', `app@${digestOf('1')}`, 'other:2', `pinned@${digestOf('x')}`]
    const { isPublic } = await world.start({ holds })
    await world.run(stepIntervalMs)
    assert.equal(world.state.requests.length, 1)
    await world.run(600_000)
    assert.deepEqual(world.state.requests, [`pinned:${digestOf('x')}`, 'other:2', 'app:1'])
    assert.deepEqual(holds.map(isPublic), [true, true, false, true])
  })

  it('classifies a new image at the next step', async () => {
    await using world = await startWorld(200)
    const { held, isPublic } = await world.start({ holds: ['app:1', 'app:2', 'app:3'] })
    await world.run(stepIntervalMs)
    held.storeChanged({ type: 'image-put', image: storeImage('app:new'), blobs: [] })
    await world.run(stepIntervalMs)
    assert.equal(isPublic('app:new'), true)
  })

  it('scans less often on a node with very many names, and still classifies a new image within seconds', async (t) => {
    const { grants } = (await startGranting(t)).node
    const images = Array.from({ length: 12_000 }, (_, tag) => ({
      ...storeImage('app:1'),
      name: `a.io/app:${tag}`,
    }))
    assert.equal(grants.scanSlowdown, 1)
    grants.storeChanged({ type: 'snapshot', images, blobs: [] })
    const { scanSlowdown } = grants
    t.mock.getter(Grants.prototype, 'scanSlowdown', () => scanSlowdown)
    await using world = await startWorld(200)
    const { held, isPublic } = await world.start({ holds: ['app:1'] })
    await world.run(stepIntervalMs)
    held.storeChanged({ type: 'image-put', image: storeImage('app:new'), blobs: [] })
    await world.run(stepIntervalMs)
    assert.equal(isPublic('app:new'), undefined)
    await world.run(stepIntervalMs)
    assert.equal(isPublic('app:new'), true)
  })

  it('queries the registry once per image, however many nodes hold it', async () => {
    await using world = await startWorld(200)
    const holds = ['one:1', 'two:1']
    const nodes = []
    for (let index = 0; index < 5; index++) nodes.push(await world.start({ holds }))
    await world.run(60_000)
    assert.deepEqual(world.state.requests.sort(), holds)
    assert.ok(nodes.every(({ isPublic }) => holds.every(isPublic)))
  })

  it('takes over from a leader that obtains no verdict', async () => {
    await using world = await startWorld(200)
    await world.start()
    const { isPublic } = await world.start({ holds: ['app:1'] })
    await world.run(20_000)
    assert.equal(isPublic('app:1'), true)
  })

  it('backs off from a registry that is rate-limiting', async () => {
    await using world = await startWorld(429)
    await world.start({ holds: Array.from({ length: 50 }, (_, index) => `app-${index}:1`) })
    await world.run(3_600_000)
    assert.equal(world.state.requests.length, 9)
  })

  it('sends a rate-limiting registry only a few more requests for new builds', async () => {
    await using world = await startWorld(429)
    const holds = Array.from({ length: 50 }, (_, index) => `app-${index}:1`)
    const { held } = await world.start({ holds })
    const images = holds.map((image) => ({ ...storeImage(image), updatedMs: 0 }))
    held.storeChanged({ type: 'snapshot', images, blobs: [] })
    await world.run(3_600_000)
    assert.equal(world.state.requests.length, 15)
  })

  it('classifies the other images if one keeps failing', async () => {
    await using world = await startWorld((image) => (image === 'b:1' ? 500 : 200))
    const { isPublic } = await world.start({ holds: ['a:1', 'b:1'] })
    await world.run(60_000)
    assert.equal(isPublic('a:1'), true)
  })

  it('reports a registry that it cannot query about a pulled image', async () => {
    await using world = await startWorld('reset')
    const { unverified } = await world.start({ holds: ['app:1'] })
    await world.run(stepIntervalMs)
    assert.deepEqual(unverified(), ['a.io'])
  })

  it('names no excluded, deleted, imported or locally tagged image to the registry', async () => {
    await using world = await startWorld(200)
    const { held, evidence, add } = await world.start({
      holds: ['app:excluded', 'app:deleted', 'app:built', 'retagged:1'],
    })
    held.storeChanged({ type: 'image-deleted', ...storeImage('app:deleted') })
    evidence.addReached('a.io')
    add('app:built', { imported: true })
    await world.run(60_000)
    assert.deepEqual(world.state.requests, [])
  })

  it("names no peer's local build to the registry", async () => {
    await using world = await startWorld(401, { imports: true })
    const builder = await world.start()
    const blobs = [{ digest: digestOf('1'), sizeBytes: 1, sources: [], children: [] }]
    builder.held.storeChanged({ type: 'image-put', image: storeImage('app:1'), blobs })
    await world.start({ holds: ['app:1'] })
    await world.run(60_000)
    assert.deepEqual(world.state.requests, [])
  })

  it('replaces the verdicts of earlier releases soon after a long outage', async () => {
    await using world = await startWorld('reset')
    const holds = ['held:1', 'gateway:1']
    const verdicts = [
      ['a.io/held', true, 0],
      ['a.io/gateway', false, 0],
    ]
    const { isPublic } = await world.start({ holds, files: { 'public-images': { version: 1, verdicts } } })
    await world.run(3_600_000)
    assert.deepEqual(holds.map(isPublic), [true, false])
    world.state.script = (image) => (image === 'gateway:1' ? 200 : 401)
    await world.run(80_000)
    assert.deepEqual(holds.map(isPublic), [false, true])
  })
})
