import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { digestOf, nameOf, type Script, startWorld } from './access-world.ts'

const startCredentials = (script: Script) => startWorld(script, { imports: true })

const imageOf = (tag: string) => ({ ...nameOf(tag), digest: digestOf(tag) })

describe("an endpoint's grant", () => {
  it('ends with that endpoint on every holder, even in an outage', async () => {
    await using world = await startCredentials((_, host) => (host === 1 ? 200 : 401))
    world.state.hostCount = 2
    const nodes = [await world.start({ holds: ['app:1'] }), await world.start({ holds: ['app:1'] })]
    const areOpen = () => Promise.all(nodes.map(({ isOpen }) => isOpen()))
    await world.run(20_000)
    world.later(503)
    assert.deepEqual(await areOpen(), [true, true])
    world.later(503).hostCount = 1
    await world.run(1_000)
    assert.deepEqual(await areOpen(), [false, false])
    world.later(503).hostCount = 2
    await world.run(1_000)
    assert.deepEqual(await areOpen(), [true, true], 'the endpoint has returned')
  })

  for (const status of [404, 401])
    it(`returns with its dead endpoint after another one has responded ${status}, also after a restart`, async () => {
      await using world = await startCredentials((_, host) => (host === 1 ? 200 : 404))
      world.state.hostCount = 2
      const before = await world.start({ holds: ['app:1'] })
      await world.run(20_000)
      world.later(status).hostCount = 1
      await world.run(40_000)
      const { isOpen } = await world.restartAlone(before, ['app:1'])
      assert.equal(await isOpen(), false)
      world.later(503).hostCount = 2
      await world.run(20_000)
      assert.equal(await isOpen(), true)
    })

  it("ends root's name for the image too", async () => {
    await using world = await startCredentials((_, host) => (host === 1 ? 200 : 401))
    world.state.hostCount = 2
    const { add, images } = await world.start({ holds: ['app:1'] })
    await world.run(1_000)
    add('copy:1', {}, 'a.io/app')
    const reason = () => images.accessOf({ ...imageOf('1'), repository: 'copy' }).reason
    assert.equal(reason(), 'public-import')
    world.later(401).hostCount = 1
    await world.run(1_000)
    assert.equal(reason(), 'unverified')
  })

  it('is not adopted from a peer that has other endpoints', async () => {
    await using world = await startCredentials(200)
    const first = await world.start({ holds: ['app:1'] })
    const other = await world.start({ holds: ['app:1'], isCutOff: true })
    await world.run(20_000)
    assert.deepEqual([first.isPublic('app:1'), other.isPublic('app:1')], [true, undefined])
  })
})

describe("an import's grant", () => {
  it('outlasts a pull that erases its labels, but not a removal that leaves the name', async () => {
    await using world = await startCredentials(401)
    const { add, isKnownOpen } = await world.start()
    const results = [{ imported: true } as const, {}, { isImportEnded: true } as const, {}].map((marks) => {
      add('app:1', marks)
      return isKnownOpen('1')
    })
    assert.deepEqual(results, [true, true, false, false])
  })
})

describe('a registry without endpoints', () => {
  it('keeps its refused and unknown images private, and its served ones public', async () => {
    await using world = await startCredentials((image) => (image === 'app:1' ? 200 : 401))
    const holds = ['app:2', 'app:1']
    const before = await world.start({ holds })
    await world.run(2_000)
    world.later(503).hostCount = 0
    const { isOpen } = await world.restartAlone(before, [...holds, 'moved:1'])
    assert.deepEqual(
      [await isOpen('1'), await isOpen('2'), await isOpen(digestOf('3'))],
      [true, false, false],
    )
  })
})

describe('the stored evidence of version 0.7.0', () => {
  const key = (tag: string) => `a.io/app ${digestOf(tag)}`
  const stored = (document: object) => ({ 'public-images': { version: 1, isMigrated: true, ...document } })
  const holds = ['app:1', 'app:2']

  for (const source of ['5be6e100', null])
    it(`keeps a grant ${source ? 'of an unknown endpoint' : 'without a source'} until the registry responds`, async () => {
      await using world = await startCredentials(503)
      const files = stored({ manifests: ['1', '2'].map((tag) => [key(tag), true, 0, true, source, false]) })
      const upgraded = await world.start({ files, holds })
      await world.run(60_000)
      const { isKnownOpen } = await world.restartAlone(upgraded, holds)
      const areOpen = () => ['1', '2'].map(isKnownOpen)
      world.later((_, host) => (host === 0 ? 404 : 503)).hostCount = 2
      await world.run(2_000)
      assert.deepEqual(areOpen(), [true, true], "another host's 404 does not end an outage")
      world.later((image) => (image === 'app:1' ? 200 : 401))
      await world.run(60_000)
      assert.deepEqual(areOpen(), [true, false])
      world.later(401)
      await world.run(60_000)
      assert.deepEqual(areOpen(), [true, false])
    })

  it('keeps a grant of a present endpoint without a request, in a file that a rollback can read', async () => {
    await using world = await startCredentials(200)
    const first = await world.start({ holds: ['app:1'] })
    await world.run(1_000)
    await first.evidence.save()
    const { version, manifests } = JSON.parse(await readFile(join(first.dir, 'public-images'), 'utf8'))
    assert.deepEqual([version, ...manifests[0].slice(0, 2)], [1, key('1'), true])
    Object.assign(world.later(401), { nodes: [], requests: [] })
    const { isKnownOpen } = await world.start({
      holds: ['app:1'],
      files: stored({ manifests: [manifests[0].slice(0, 6)] }),
    })
    await world.run(60_000)
    assert.deepEqual([isKnownOpen('1'), world.state.requests], [true, []])
  })

  const imported = (reference: string, tag: string) => [`a.io/app ${reference} ${digestOf(tag)}`, 'confirmed']

  it('drops the import record of a name by digest whose tags were pulled', async () => {
    await using world = await startCredentials(503)
    const names = [imported(digestOf('1'), '1'), imported(digestOf('2'), '2'), imported('2', '2')]
    const { isKnownOpen } = await world.start({
      holds: [...holds, `app@${digestOf('1')}`, `app@${digestOf('2')}`],
      files: stored({ importedNames: names }),
    })
    assert.deepEqual(['1', '2'].map(isKnownOpen), [false, true])
  })

  it('drops the import record of an image that the registry has refused to another holder', async () => {
    await using world = await startCredentials(401)
    await world.start({ holds: ['app:1'] })
    await world.run(1_000)
    const { isKnownOpen } = await world.start({
      holds,
      files: stored({ importedNames: [imported('1', '1'), imported('2', '2')] }),
    })
    await world.run(70_000)
    assert.deepEqual([...['1', '2'].map(isKnownOpen), world.state.requests], [false, true, ['app:1']])
  })

  it('shows that a registry has refused images, after its endpoints were removed', async () => {
    await using world = await startCredentials(503)
    world.state.hostCount = 0
    const { isOpen } = await world.start({
      holds,
      files: stored({ manifests: [[key('1'), false, 0, true, 'f00']] }),
    })
    assert.equal(await isOpen('1'), false)
  })
})
