import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import type { StoreImage } from '../../../lib/base/core/content-store.ts'
import {
  PrivateRepositories,
  privateRepositoriesFile,
} from '../../../lib/mirror/access/private-repositories.ts'
import type { AccessVerdict } from '../../../lib/mirror/access/verdict.ts'
import { announcementsOf, fakeAnnouncing, fakeDigest, recordingLog } from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const app = { registry: 'a.io', repository: 'app' }
const refused = { isPublic: false, isVerified: true, atMs: 10, source: 'host' }
const stored = (tag: string, more: Partial<StoreImage> = {}): StoreImage => ({
  namespace: 'k8s.io',
  name: `a.io/app:${tag}`,
  target: fakeDigest(tag),
  ...more,
})

const saved = (tag: string) => ({ ...app, digest: fakeDigest(tag), isPresumed: false, atMs: refused.atMs })

async function setUp(t: TestContext) {
  const folder = await tempFolder('private-repositories')
  t.after(() => folder[Symbol.asyncDispose]())
  const [verdicts, imports] = [new Map<string, AccessVerdict>(), new Set<string>()]
  const announced = new Map<string, ReturnType<typeof announcementsOf>>()

  async function start(images: readonly StoreImage[] = [], node = 'a') {
    const own = announcementsOf(node)
    let isListed = false
    announced.set(node, own)
    const repositories = new PrivateRepositories({
      catalog: fakeAnnouncing(own, () => [...announced.values()]),
      evidence: { verdict: ({ reference }) => verdicts.get(reference) },
      holds: ({ digest }) => isListed && images.some(({ target }) => target === digest),
      isImport: ({ digest }) => imports.has(digest),
      file: privateRepositoriesFile(node === 'a' ? folder.path : join(folder.path, node), recordingLog()),
    })
    await repositories.load()
    repositories.storeChanged({ type: 'snapshot', images, blobs: [] })
    isListed = true
    return {
      repositories,
      isPrivate: () => repositories.review().then(() => repositories.has(app)),
      arrives(image: StoreImage, verdict?: AccessVerdict) {
        const blobs = image.imported
          ? [{ digest: image.target, sizeBytes: 1, children: [], sources: [] }]
          : []
        repositories.storeChanged({ type: 'image-put', image, blobs })
        if (verdict) verdicts.set(image.target, verdict)
      },
    }
  }
  return { start, verdicts, imports, dir: folder.path }
}

it('a pulled image that the registry refuses makes its repository private on every node, and outlasts a restart', async (t) => {
  const { start, verdicts } = await setUp(t)
  const [node, peer] = [await start(), await start([], 'b')]
  node.arrives(stored('1'))
  assert.equal(await node.isPrivate(), false)
  verdicts.set(fakeDigest('1'), refused)
  assert.deepEqual([await node.isPrivate(), await peer.isPrivate()], [true, true])
  assert.equal(peer.repositories.has({ ...app, repository: 'other' }), false)
  verdicts.clear()
  await start()
  assert.equal(await peer.isPrivate(), true)
})

for (const [what, more, verdict] of [
  ['a 404', {}, { ...refused, source: undefined }],
  ['a public image', {}, { ...refused, isPublic: true }],
  ['a provisional grant', {}, { ...refused, isPublic: true, standing: 'provisional' }],
  ['the refusal of an import', { imported: true }, refused],
  ['the refusal of a removed import', { isImportEnded: true }, refused],
  ['the refusal of a kept copy', { kept: {} as never }, refused],
] as const)
  it(`${what} is no sign of a private repository`, async (t) => {
    const node = await (await setUp(t)).start()
    node.arrives(stored('1', more), verdict)
    assert.equal(await node.isPrivate(), false)
  })

it("a copy of a peer's build is no sign either, even after the build has gone and the node has restarted", async (t) => {
  const { start, imports } = await setUp(t)
  const node = await start()
  imports.add(fakeDigest('1'))
  node.arrives(stored('1'), refused)
  imports.clear()
  assert.equal(await node.isPrivate(), false)
  const restarted = await start([stored('1')])
  restarted.arrives(stored('1', { name: 'a.io/app:another-tag' }))
  assert.equal(await restarted.isPrivate(), false)
  restarted.arrives(stored('2'), refused)
  assert.equal(await restarted.isPrivate(), true)
})

it('an image that still awaits its verdict counts after a restart', async (t) => {
  const { start, verdicts } = await setUp(t)
  const node = await start([stored('1')])
  assert.equal(await node.isPrivate(), false)
  const restarted = await start()
  verdicts.set(fakeDigest('1'), refused)
  assert.equal(await restarted.isPrivate(), true)
})

it('a copy that has inherited an import on its arrival is no sign', async (t) => {
  const { start, imports } = await setUp(t)
  const node = await start()
  node.arrives(stored('1'), refused)
  imports.add(fakeDigest('1'))
  assert.equal(await node.isPrivate(), false)
})

it('an image from before the first start counts until it turns out to be an import, unlike an observed pull', async (t) => {
  const { start, verdicts, imports } = await setUp(t)
  verdicts.set(fakeDigest('1'), refused)
  const node = await start([stored('1')])
  assert.equal(await node.isPrivate(), true)
  imports.add(fakeDigest('1'))
  assert.equal(await node.isPrivate(), false)
  node.arrives(stored('2'), refused)
  await node.isPrivate()
  imports.add(fakeDigest('2'))
  assert.equal(await node.isPrivate(), true)
})

it("a peer's import does not end the presumption from another image", async (t) => {
  const { start, verdicts, imports } = await setUp(t)
  const tags = ['1', '2', '3']
  for (const tag of tags) verdicts.set(fakeDigest(tag), refused)
  const node = await start(tags.map((tag) => stored(tag)))
  await node.isPrivate()
  for (const tag of ['1', '3']) imports.add(fakeDigest(tag))
  assert.equal(await node.isPrivate(), true)
})

it('an observed pull confirms the presumption', async (t) => {
  const { start, verdicts, imports } = await setUp(t)
  verdicts.set(fakeDigest('1'), refused)
  const node = await start([stored('1')])
  node.arrives(stored('2'), refused)
  await node.isPrivate()
  imports.add(fakeDigest('1'))
  assert.equal(await node.isPrivate(), true)
})

it('only a later anonymous response of an endpoint makes the repository public again', async (t) => {
  const node = await (await setUp(t)).start()
  node.arrives(stored('1'), refused)
  const served = { ...refused, isPublic: true, atMs: 11 }
  node.arrives(stored('older'), { ...served, atMs: 9 })
  node.arrives(stored('copied'), { ...served, standing: 'provisional' })
  assert.equal(await node.isPrivate(), true)
  node.arrives(stored('2'), served)
  assert.equal(await node.isPrivate(), false)
})

it('keeps one image for a repository once a pull has been observed, and writes only changes', async (t) => {
  const { start, verdicts, dir } = await setUp(t)
  const file = join(dir, 'private-repositories')
  verdicts.set(fakeDigest('1'), refused)
  const node = await start([stored('1')])
  for (const tag of ['2', '3']) node.arrives(stored(tag), refused)
  await node.isPrivate()
  assert.deepEqual(JSON.parse(await readFile(file, 'utf8')).images, [saved('2')])
  await rm(file)
  await node.isPrivate()
  assert.equal(existsSync(file), false)
})

it('an import that ends one of several presumptions is forgotten', async (t) => {
  const { start, verdicts, imports } = await setUp(t)
  for (const tag of ['1', '2']) verdicts.set(fakeDigest(tag), refused)
  const node = await start([stored('1'), stored('2')])
  for (const tag of ['1', '2']) {
    assert.equal(await node.isPrivate(), true)
    imports.clear()
    imports.add(fakeDigest(tag))
  }
  assert.equal(await node.isPrivate(), false)
})

it('a malformed file is discarded', async (t) => {
  const { start, dir } = await setUp(t)
  const isLoaded = async (document: object) => {
    await writeFile(join(dir, 'private-repositories'), JSON.stringify({ version: 1, ...document }))
    return (await start()).isPrivate()
  }
  const valid = saved('1')
  assert.equal(await isLoaded({ images: [valid] }), true)
  const faults = [{ repository: 1 }, { digest: 1 }, { digest: 'x' }, { isPresumed: 1 }, { atMs: 'x' }]
  for (const image of [null, ...faults.map((fault) => ({ ...valid, ...fault }))])
    assert.equal(await isLoaded({ images: [valid, image] }), false, JSON.stringify(image))
  for (const document of [{ version: 2, images: [valid] }, { images: valid }])
    assert.equal(await isLoaded(document), false)
})
