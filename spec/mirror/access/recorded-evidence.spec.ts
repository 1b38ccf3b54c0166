import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Evidence } from '../../../lib/mirror/access/evidence.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { readReleased, releasesWith } from '../../support/released-fixtures.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { digestOf, nameOf, startWorld } from './access-world.ts'

/** Each image has its own repository. The node no longer holds `gone`, which was public. */
const names = ['public', 'private', 'imported', 'gone']
const holds = names.map((name) => `${name}:${name}`)
const imageOf = (name: string) => ({ ...nameOf(name, name), digest: digestOf(name) })
/** This version recorded neither the image that was served, nor the proof of an import. */
const byRepository = '848043de'

for (const release of releasesWith('evidence'))
  describe(`the recorded evidence of ${release}`, () => {
    const files = readReleased<Record<string, unknown>>(release, 'evidence')

    it('opens completely in an outage, and applies only to the images that the node held', async () => {
      await using world = await startWorld(503, { imports: true })
      const upgraded = await world.start({ files, holds: holds.slice(0, -1) })
      const { evidence, images } = await world.restartAlone(upgraded, holds)
      const verdicts = names.map((name) => evidence.verdictOfImage(imageOf(name))?.isPublic)
      assert.deepEqual(verdicts, [true, false, undefined, undefined])
      const isProved = release !== byRepository
      assert.equal(evidence.importOf(imageOf('imported'))?.proof, isProved ? 'confirmed' : 'presumed')
      const areOpen = names.map((name) => images.accessOf(imageOf(name)).isOpen)
      assert.deepEqual(areOpen, [isProved, false, isProved, false])
    })

    it('is checked again once the registry responds', async () => {
      await using world = await startWorld((image) => (image.startsWith('public:') ? 200 : 401))
      const { images } = await world.start({ files, holds: holds.slice(0, 2) })
      await world.run(60_000)
      const areOpen = names.slice(0, 2).map((name) => images.accessOf(imageOf(name)).isOpen)
      assert.deepEqual(areOpen, [true, false])
    })
  })

it('evidence that waits for the first listing of the store is not overwritten', async () => {
  await using folder = await tempFolder('evidence')
  const file = join(folder.path, 'public-images')
  const text = JSON.stringify(
    readReleased<Record<string, unknown>>(byRepository, 'evidence')['public-images'],
  )
  await writeFile(file, text)
  const evidence = new Evidence(folder.path, recordingLog())
  await evidence.load()
  evidence.addImported(imageOf('new'))
  await evidence.save()
  assert.equal(await readFile(file, 'utf8'), text)
  evidence.migrate([])
  await evidence.save()
  assert.equal(JSON.parse(await readFile(file, 'utf8')).importedNames.length, 1)
})
