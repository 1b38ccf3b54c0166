import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { CatalogMark } from '../../../lib/base/core/cluster.ts'
import type { StoreImage } from '../../../lib/base/core/content-store.ts'
import { stagedTagPrefix } from '../../../lib/base/core/import-record.ts'
import { localImages } from '../../../lib/mirror/access/imported-images.ts'
import { Statements } from '../../../lib/mirror/access/statements.ts'
import { fakeMember } from '../../support/fake-cluster.ts'
import { keptCopy } from '../../support/fixtures.ts'
import { digestOf, nameOf, startWorld, storeImage } from './access-world.ts'

const image = { ...nameOf('1'), digest: digestOf('1') }

for (const [reply, isOutage] of [
  ['reset', true],
  [200, false],
  [401, false],
  [429, false],
] as const)
  it(`a registry's ${reply} ${isOutage ? 'confirms an' : 'confirms no'} outage`, async () => {
    await using world = await startWorld(reply)
    assert.equal(await (await world.start()).images.confirmOutage(image), isOutage)
  })

it('a node that alone is cut off confirms no outage', async () => {
  await using world = await startWorld(401)
  await world.start()
  assert.equal(await (await world.start({ isCutOff: true })).images.confirmOutage(image), false)
})

for (const mode of ['credentials', ['a.io']] as const)
  it(`with private: ${mode}, an outage opens nothing to a client without a certificate`, async () => {
    await using world = await startWorld(401, { duringOutage: true })
    world.state.private = mode
    const { images } = await world.start({ holds: ['app:1'] })
    await world.run(1_000)
    world.later('reset')
    assert.deepEqual(
      [await images.confirmOutage(image), await images.isOpenToAnyClient(nameOf('1'))],
      [true, false],
    )
  })

it('one private build closes its repository, and makes a disputed tag depend on the build', async () => {
  await using world = await startWorld((name) => (name.endsWith(':1') ? 200 : 401))
  // The newest image is checked first, and a refusal postpones the rest of its repository.
  const { images } = await world.start({ holds: ['app:2', 'app:1', 'disputed:2', 'disputed:1'] })
  await world.run(20_000)
  assert.equal(images.isOpenRepository('a.io', 'app'), false)
  assert.equal(images.accessOfName(nameOf('1', 'disputed')).isOpen, false)
  assert.equal(images.dependsOnBuild(nameOf('1', 'disputed')), true)
})

it('an air gap ends with a new endpoint, with unreadable hosts, and with any refusal', async () => {
  await using world = await startWorld(401)
  const { images, isOpen } = await world.start({ holds: ['app:1'] })
  for (const hostCount of [0, 1, 0, undefined, 0]) {
    world.state.hostCount = hostCount
    assert.equal(await isOpen(), hostCount === 0)
  }
  images.refusedBy('a.io')
  assert.equal(await isOpen(), false)
})

for (const [title, fields, isOpen] of [
  ['a staged import', { name: `a.io/app:${stagedTagPrefix}1@${image.digest}` }, false],
  ["an import's pin", { name: `a.io/app:1@${image.digest}` }, true],
  ['the pin of an ended import', { name: `a.io/app:1@${image.digest}`, isImportEnded: true }, false],
  ['an import that is kept for its use', { kept: keptCopy({ isImport: true }) }, false],
  [
    "such a copy's main name",
    { name: `a.io/app:1@${image.digest}`, kept: keptCopy({ isImport: true }) },
    false,
  ],
  ['an import that a rule keeps', { kept: keptCopy({ isImport: true, reason: 'rule' }) }, true],
  ['a pulled image that a rule keeps', { kept: keptCopy({ reason: 'rule' }) }, false],
] as const)
  it(`${title} has ${isOpen ? 'a' : 'no'} grant`, async () => {
    await using world = await startWorld(401, { imports: true })
    const { held, isKnownOpen } = await world.start()
    const blobs = [{ digest: image.digest, sizeBytes: 1, sources: [], children: [] }]
    held.storeChanged({
      type: 'image-put',
      image: { ...storeImage('app:1'), imported: true, ...fields },
      blobs,
    })
    assert.equal(isKnownOpen('1'), isOpen)
  })

it('neither a later tag of an imported manifest nor a renamed private image inherits the import', async () => {
  await using world = await startWorld(401, { imports: true })
  const { add, remove, isKnownOpen } = await world.start()
  add('app:1', { imported: true })
  add('app:alias')
  add('app:2', {}, 'a.io/secret')
  remove('app:1')
  assert.deepEqual([isKnownOpen('1'), isKnownOpen('2')], [false, false])
})

it('the anonymous response to an abandoned pull grants nothing an hour later', async () => {
  await using world = await startWorld(200)
  const { add, checkPull, isKnownOpen } = await world.start()
  for (const tag of ['1', '2']) await checkPull(tag).isPrivate()
  await world.settled()
  add('app:1')
  world.later(401).ms += 3_600_000
  add('app:2')
  assert.deepEqual([isKnownOpen('1'), isKnownOpen('2')], [true, false])
})

for (const [held, reply, isPrivate] of [
  ['app:2', 401, true],
  ['app:2', 404, false],
  ['other:2', 401, false],
] as const)
  it(`an earlier ${reply} for ${held} ${isPrivate ? 'shows' : 'does not show'} that a pull of app:1 had credentials`, async () => {
    await using world = await startWorld(reply)
    const { checkPull } = await world.start({ holds: [held] })
    await world.run(1_000)
    world.later('reset')
    assert.equal(await checkPull().isPrivate(), isPrivate)
  })

it('peers learn which registries withhold images, and which tags are imports', () => {
  let announced: readonly CatalogMark[] = []
  const markedPeers = ({ registry, text }: CatalogMark) =>
    announced.flatMap((one) =>
      one.registry === registry && one.text === text ? fakeMember('peer').record.peerId : [],
    )
  const statements = new Statements({
    setMarks(marks) {
      announced = marks
    },
    markedPeers,
  })
  assert.equal(statements.excludesTag(image), false)
  const namesOf = (marks: Partial<StoreImage>) => [
    ...localImages({ type: 'image-put', image: { ...storeImage('app:1'), ...marks }, blobs: [] }),
  ]
  statements.announce(['a.io'], namesOf({ importer: 'k3s' }))
  assert.deepEqual(
    ['a.io', 'b.io'].map((registry) => statements.hasWithheldFromPeer(registry)),
    [true, false],
  )
  assert.deepEqual(
    ['1', 'alias'].map((reference) => statements.excludesTag({ ...image, reference })),
    [false, true],
  )
})
