import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { digestOf, nameOf, type Reply, startWorld } from './access-world.ts'

/** Replies to tag `2` and its manifest, and serves everything else. */
const second = (reply: Reply) => (image: string) =>
  image === 'app:2' || image.endsWith(digestOf('2')) ? reply : 200

describe('the evidence that an image is public', () => {
  it('opens the old manifest of a moved tag only if the registry has served that manifest', async () => {
    for (const [reply, isOpen] of [
      [200, true],
      [401, false],
      [500, false],
    ] as const) {
      await using world = await startWorld(second(reply))
      const { images } = await world.start({ holds: ['moved:2'] })
      await images.verify({ ...nameOf('1', 'moved'), digest: digestOf('2') })
      assert.equal(await images.isOpen(nameOf('1', 'moved')), isOpen)
    }
  })

  it('is missing for an unreachable registry, which is reported until it responds', async () => {
    await using world = await startWorld('reset')
    const { images, unverified, isOpen } = await world.start({ holds: ['app:1'] })
    await world.run(1_000)
    await images.recheckUnverified()
    assert.deepEqual([await isOpen(), unverified(), world.state.requests.length], [false, ['a.io'], 1])
    world.later(200)
    await images.recheckUnverified()
    assert.deepEqual([unverified(), await isOpen()], [[], true])
  })

  for (const outage of ['reset', 'ingress', 429, 503] as const)
    it(`keeps only the public image open after ${outage}, on new and restarted nodes`, async () => {
      await using world = await startWorld(second(401))
      const holds = ['app:2', 'app:1']
      const first = await world.start({ holds })
      await world.run(2_000)
      world.later(outage)
      const references = ['1', digestOf('1'), '2', digestOf('2'), digestOf('never requested')]
      for (const next of [() => first, () => world.start(), () => world.restartAlone(first, holds)])
        assert.deepEqual(await Promise.all(references.map((await next()).isOpen)), [
          true,
          true,
          false,
          false,
          false,
        ])
    })
})

describe('the stored evidence of private: auto', () => {
  it('opens the served images that the node holds, and no others', async () => {
    await using world = await startWorld(503)
    const row = (tag: string, isPublic: boolean) => [
      `a.io/app ${digestOf(tag)}`,
      isPublic,
      0,
      true,
      null,
      false,
      'provisional',
    ]
    const manifests = [row('1', true), row('2', false), row('unheld', true)]
    const tags = [['a.io/app 1', true, 0, true, 'f00', false, 'current']]
    const files = { 'public-images': { version: 1, manifests, tags, isMigrated: true } }
    const { isOpen, isKnownOpen } = await world.start({ files, holds: ['app:1', 'app:2'] })
    await world.run(60_000)
    assert.deepEqual([await isOpen('1'), await isOpen('2'), isKnownOpen('unheld')], [true, false, false])
  })

  it("opens no image on a repository's verdict, until the registry has served that image", async () => {
    await using world = await startWorld('reset')
    const files = { 'public-images': { version: 1, verdicts: [['a.io/app', true, 0, true]] } }
    const { isOpen } = await world.start({ files, holds: ['app:1'] })
    assert.equal(await isOpen(), false)
    world.later(200)
    await world.run(1_000)
    assert.equal(await isOpen(), true)
  })

  const imported = ['1', '2'].map((tag) => `a.io@${digestOf(tag)}`)
  const files = { 'public-images': { version: 1, imported } }

  it('keeps imports open in an air gap, except for images that K3s has pulled', async () => {
    await using world = await startWorld('reset', { imports: true })
    const { isOpen, evidence } = await world.start({ files, holds: ['app:1', 'app:2'], pinned: ['app:2'] })
    assert.deepEqual([await isOpen('1'), await isOpen('2')], [true, false])
    evidence.addReached('a.io')
    assert.equal(await isOpen('1'), false)
  })

  it('keeps such an import private if a peer has ever reached its registry', async () => {
    await using world = await startWorld('reset', { imports: true })
    await world.start({
      files: { registries: { version: 1, registries: ['a.io'] }, 'public-images': 'damaged' },
    })
    const { isOpen } = await world.start({ files, holds: ['app:1'] })
    assert.equal(await isOpen(), false)
  })
})
