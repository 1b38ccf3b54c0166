import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { elapse } from '../../support/elapse.ts'
import { digestOf, nameOf, type Reply, startWorld } from './access-world.ts'

describe('the public settings', () => {
  it('imports: opens an import on any node without naming it to the registry', async () => {
    await using world = await startWorld(401, { imports: true })
    const [importer, other] = [await world.start(), await world.start()]
    importer.add('app:1', { imported: true })
    assert.deepEqual([await other.isOpen('2'), await other.isOpen('1')], [false, true])
    other.add('app:1')
    assert.equal(await (await world.restartAlone(other, ['app:1'])).isOpen(), true)
    await world.run(60_000)
    assert.deepEqual(world.state.requests, [])
  })

  it('repositories: opens matching names without a request', async () => {
    await using world = await startWorld(404, { repositories: ['a.io/app'] })
    const { images, isOpen } = await world.start()
    assert.deepEqual([await isOpen(), await images.isOpen(nameOf('1', 'apple'))], [true, false])
    assert.deepEqual(world.state.requests, [])
  })

  it('duringOutage: opens nothing before a proof of the outage, and sends no request for a pull', async () => {
    await using world = await startWorld(503, { duringOutage: true })
    assert.equal(await (await world.start()).isOpen(), false)
    assert.deepEqual(world.state.requests, [])
  })
})

describe('an outage', () => {
  const image = { ...nameOf('1'), digest: digestOf('1') }

  it('is not confirmed while the registry responds behind a failing or unresponsive cache', async () => {
    const isConfirmedBehind = async (cache: Reply) => {
      await using world = await startWorld((_, host) => (host === 0 ? cache : 401))
      world.state.hostCount = 2
      return await (await world.start()).images.confirmOutage(image)
    }
    const results = await Promise.all((['hang', 'reset', 503] as const).map(isConfirmedBehind))
    assert.deepEqual(results, [false, false, false])
  })

  it('is not confirmed if a peer reaches the registry slowly, or sends no report', async () => {
    await using world = await startWorld(401)
    const holder = await world.start()
    const cutOff = await world.start({ isCutOff: true })
    world.state.delay = elapse(1500, "the registry's latency")
    assert.equal(await cutOff.images.confirmOutage(image), false)
    world.later(401)
    holder.images.report = () => Promise.reject(new Error('unreachable'))
    assert.equal(await cutOff.images.confirmOutage(image), false)
  })

  it('is confirmed by a distant peer if the registry drops all packets', async () => {
    await using world = await startWorld('hang')
    const { images } = await world.start()
    const report = images.report.bind(images)
    images.report = (query) => elapse(600, "the peer's latency").then(() => report(query))
    assert.equal(await (await world.start()).images.confirmOutage(image), true)
  })
})
