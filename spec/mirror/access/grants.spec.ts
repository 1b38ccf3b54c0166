import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { digestOf, layerOf, nameOf, type Script, startWorld, storeImage } from './access-world.ts'

const startCredentials = (script: Script, imports = true) => startWorld(script, { imports })

describe('private: credentials', () => {
  it('sends no request to resolve a pull, and only the daily check for an image with a grant', async () => {
    await using world = await startCredentials(200)
    const { isOpen } = await world.start({ holds: ['app:1'] })
    assert.deepEqual([await isOpen(), world.state.requests], [false, []])
    await world.run(1_000)
    world.later(200).ms += 2 * 86_400_000
    await world.run(60_000)
    assert.deepEqual([await isOpen(), world.state.requests], [true, ['app:1', 'app:1']])
  })

  it('keeps a grant whose holder left during the pull, until the image is removed', async () => {
    await using world = await startCredentials(401)
    const [importer, other] = [await world.start(), await world.start()]
    importer.add('app:1', { imported: true })
    assert.equal(await other.isOpen(), true)
    importer.remove('app:1')
    world.later(401)
    other.add('app:1')
    assert.equal(await other.isOpen(), true)
    other.remove('app:1')
    other.add('app:1')
    assert.equal(await other.isOpen(), false)
  })

  it('gives no grant to a pull with credentials after a failed pull through an import that is gone', async () => {
    await using world = await startCredentials(401)
    const [importer, other] = [await world.start(), await world.start()]
    importer.add('app:1', { imported: true })
    assert.equal(await other.isOpen(), true)
    importer.remove('app:1')
    world.later(401)
    assert.equal(await other.isOpen('unheld'), false)
    other.add(`app@${digestOf('1')}`)
    assert.equal(other.isKnownOpen('1'), false)
  })

  it('ends the grant of an import with its name, although the node holds the image under another tag', async () => {
    await using world = await startCredentials(401)
    const { add, remove, isOpen } = await world.start({ holds: ['app:1'] })
    add('app:alias', { imported: true })
    remove('app:alias')
    assert.equal(await isOpen(), false)
  })

  it('shares no import if public.imports is false', async () => {
    await using world = await startCredentials('reset', false)
    const { add, images } = await world.start()
    add('app:1', { imported: true })
    assert.deepEqual(await images.decide(nameOf('1')), { isOpen: false, reason: 'import-not-shared' })
  })

  for (const labelled of [digestOf('1'), layerOf('1')])
    it(`ends the grant of a build once a push labels its ${labelled === layerOf('1') ? 'top layer' : 'manifest'}`, async () => {
      await using world = await startCredentials(401)
      const { held, isOpen, isKnownOpen } = await world.start()
      const manifest = { digest: digestOf('1'), sizeBytes: 1, sources: [], children: [layerOf('1')] }
      held.storeChanged({ type: 'image-put', image: storeImage('app:1'), blobs: [manifest] })
      assert.equal(isKnownOpen('1'), true)
      held.storeChanged({
        type: 'blob-put',
        blob: { ...manifest, digest: labelled, sources: ['a.io'], repositories: ['a.io/app'] },
      })
      assert.equal(await isOpen(), false)
    })

  const manifest = { digest: digestOf('1'), sizeBytes: 1, sources: [], children: [layerOf('1')] }
  const top = { ...manifest, digest: layerOf('1'), children: undefined }
  const labels = { sources: ['a.io'], repositories: ['a.io/app'] }
  const inDocker = { ...labels, isUnsourcedInDocker: true } as const
  for (const [namespace, pulled] of [
    ['k8s.io', [{ ...manifest, ...labels }, top]],
    ['moby', [manifest, top].map((blob) => ({ ...blob, ...inDocker }))],
  ] as const)
    it(`shares a build in ${namespace} after pulls by its own kubelet and a peer, but not after its push`, async () => {
      await using world = await startCredentials(401)
      const [builder, peer] = [await world.start(), await world.start()]
      const image = storeImage('app:1')
      builder.held.storeChanged({ type: 'image-put', image: { ...image, namespace }, blobs: [manifest, top] })
      assert.equal(await builder.isOpen(), true)
      builder.held.storeChanged({ type: 'image-put', image, blobs: pulled })
      assert.equal(await peer.isOpen(), true)
      peer.add('app:1')
      builder.held.storeChanged({ type: 'blob-put', blob: { ...top, ...labels } })
      world.later(401)
      assert.deepEqual([await builder.isOpen(), await peer.isOpen()], [false, false])
    })

  for (const [reply, isPrivate, isServed] of [
    [200, false, true],
    [401, true, false],
    [404, true, false],
    [429, false, false],
    ['reset', false, false],
  ] as const)
    it(`lets a pull borrow ${isPrivate ? '' : 'no '}private layers after the response ${reply}`, async () => {
      await using world = await startCredentials(reply)
      const check = (await world.start()).checkPull()
      assert.deepEqual([await check.isPrivate(), check.isServed()], [isPrivate, isServed])
    })

  it('does not make a pull wait for a registry that has refused its repository', async () => {
    await using world = await startCredentials(401)
    const holder = await world.start({ holds: ['app:1'] })
    await world.run(1_000)
    world.state.script = 'hang'
    for (const check of [holder.checkPull('2'), (await world.start()).checkPull('1')])
      assert.equal(await check.isPrivate(), true)
  })

  it('finds a public image among twelve private repositories within 13 seconds', async () => {
    await using world = await startCredentials((image) => (image === 'app:1' ? 200 : 401))
    const holds = ['app:1', ...Array.from({ length: 12 }, (_, index) => `private-${index}:2`)]
    const { isOpen } = await world.start({ holds })
    await world.run(13_000)
    assert.equal(await isOpen(), true)
  })

  it('serves a layer of a public image to a client without a certificate, but never resolves it as an image', async () => {
    await using world = await startCredentials((image) => (image === 'app:1' ? 200 : 401))
    const holder = await world.start({ holds: ['app:2', 'app:1'] })
    await world.run(2_000)
    for (const { images, isOpen } of [holder, await world.start()]) {
      const results = await Promise.all(
        ['1', '2'].map((tag) => images.isOpenToAnyClient(nameOf(layerOf(tag)))),
      )
      assert.deepEqual([...results, await isOpen(layerOf('1'))], [true, false, false])
    }
  })

  it('provokes one refusal in a quarter of an hour for a repository, however many tags, nodes and restarts there are', async () => {
    await using world = await startCredentials(401)
    const holds = Array.from({ length: 15 }, (_, index) => `app:${index}`)
    const leader = await world.start({ holds })
    for (const own of [holds, holds.toReversed()]) await world.start({ holds: own })
    await world.run(600_000)
    await world.restartAlone(leader, holds)
    await world.run(300_000)
    assert.equal(world.state.requests.length, 1)
  })

  it('finds a public tag beside a refused one after that pause', async () => {
    await using world = await startCredentials((image) => (image === 'app:1' ? 200 : 401))
    const { isOpen } = await world.start({ holds: ['app:1', 'app:2'] })
    await world.run(1_000_000)
    assert.deepEqual(
      [await isOpen('1'), await isOpen('2'), world.state.requests],
      [true, false, ['app:2', 'app:1']],
    )
  })

  it('lets another holder request an image if the registry blocks the first', async () => {
    await using world = await startCredentials(403)
    const blocked = await world.start({ holds: ['app:1'] })
    await world.run(1_000)
    world.state.script = 200
    await world.start({ holds: ['app:1'] })
    await world.run(1_000)
    assert.equal(await blocked.isOpen(), true)
  })
})

describe('the stored evidence of version 0.5.0', () => {
  const verdict = (tag: string, isPublic: boolean) => [`a.io/app ${digestOf(tag)}`, isPublic, 0, true, 'f00']
  const imported = ['copied', 'refused', 'gone'].map((tag) => `a.io@${digestOf(tag)}`)
  const files = {
    'public-images': {
      version: 1,
      manifests: [verdict('public', true), verdict('refused', false), verdict('gone', true)],
      imported,
      confirmedImports: imported,
      isMigrated: true,
    },
  }

  it('becomes grants for the held images, except for an import that may be a private image under another name', async () => {
    await using world = await startCredentials(503)
    const tags = ['public', 'copied', 'refused', 'gone']
    const holds = tags.map((tag) => `app:${tag}`)
    const upgraded = await world.start({ files, holds: holds.slice(0, -1) })
    const { isKnownOpen, dir } = await world.restartAlone(upgraded, holds)
    assert.deepEqual(tags.map(isKnownOpen), [true, true, false, false])
    const saved = JSON.parse(await readFile(join(dir, 'public-images'), 'utf8'))
    assert.deepEqual(
      [saved.version, saved.importedNames[0]],
      [1, [`a.io/app copied ${digestOf('copied')}`, 'confirmed', null]],
      'a rollback can read it',
    )
  })
})
