import assert from 'node:assert/strict'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { StoreChange } from '../../../../lib/base/core/content-store.ts'
import { StarlingError } from '../../../../lib/base/core/errors.ts'
import type { Logger } from '../../../../lib/base/core/ports.ts'
import { createEpochFile } from '../../../../lib/cluster/catalog/epoch.ts'
import { encodeDelta } from '../../../../lib/cluster/catalog/replica/delta.ts'
import { errorWith } from '../../../support/errors.ts'
import { eventually } from '../../../support/eventually.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { makeNode, quiet } from './catalog-node.ts'
import { digestOf, makeIdentity, registry, TestOrigin, tagPair } from './support.ts'

function imagePut(name: string, content: string): StoreChange {
  const digest = digestOf(content)
  return {
    type: 'image-put',
    image: { namespace: 'k8s.io', name, target: digest },
    blobs: [{ digest, sizeBytes: 1, sources: [], children: [] }],
  }
}

describe('validation of broadcast messages', () => {
  it('counts each outcome and rejects only messages that a correct node never sends', async () => {
    const node = makeNode()
    await node.catalog.start()
    const origin = new TestOrigin()
    const first = origin.step({ add: [digestOf('a')] })
    assert.equal(node.outcome(encodeDelta(first)), 'unknown-origin ignore')
    node.catalog.setOriginState(origin.peerId, 'live')
    const second = origin.step({ add: [digestOf('b')] })
    const third = origin.step({ add: [digestOf('c')] })
    assert.equal(node.outcome(encodeDelta(first)), 'applied accept')
    assert.equal(node.outcome(encodeDelta(first)), 'duplicate accept')
    assert.equal(node.outcome(encodeDelta(third)), 'gap accept')
    assert.equal(node.outcome(encodeDelta(second)), 'applied accept')
    assert.equal(node.outcome(encodeDelta(third)), 'applied accept')
    assert.equal(node.outcome(encodeDelta(first)), 'reordered accept')
    const other = new TestOrigin()
    node.catalog.setOriginState(other.peerId, 'live')
    assert.equal(node.outcome(encodeDelta({ ...first, origin: other.identity.publicKey })), 'forged reject')
    assert.equal(
      node.outcome(encodeDelta({ ...first, checkpoint: { ...first.checkpoint, sequence: 9 } })),
      'forged reject',
    )
    assert.equal(node.outcome(new Uint8Array(70_000)), 'too-large reject')
    assert.equal(node.outcome(Uint8Array.of(1, 255, 255)), 'malformed reject')
    assert.equal(node.outcome(encodeDelta({ ...first, registry: 'other.example' })), 'wrong-topic reject')
    assert.equal(node.outcome(Uint8Array.of(2, 1)), 'reserved ignore')
    assert.equal(node.outcome(encodeDelta(first), 'not.mirrored'), 'not-mirrored ignore')
    const lie = origin.step({ add: [digestOf('d')] })
    const change = { ...lie.change!, addDigests: new Uint8Array(32) }
    assert.equal(node.outcome(encodeDelta({ ...lie, change })), 'wrong-set-hash ignore')
    assert.equal(node.outcome(encodeDelta(lie)), 'applied accept')
    await node.catalog.stop()
  })

  it('ignores an unattested origin regardless of the relay', async () => {
    const node = makeNode({ isAttested: () => false })
    await node.catalog.start()
    const origin = new TestOrigin()
    node.catalog.setOriginState(origin.peerId, 'live')
    assert.equal(node.outcome(encodeDelta(origin.step({}))), 'unknown-origin ignore')
    await node.catalog.stop()
  })

  it('tracks a down origin without selecting it, and drops a removed one', async () => {
    const node = makeNode()
    await node.catalog.start()
    const origin = new TestOrigin()
    node.catalog.setOriginState(origin.peerId, 'down')
    node.receive(encodeDelta(origin.step({ add: [digestOf('a')] })))
    assert.equal(node.catalog.findHolders(registry, digestOf('a'), 1).holders, 0)
    assert.equal(node.catalog.digestCountOf(origin.peerId), 1)
    node.catalog.setOriginState(origin.peerId, 'live')
    assert.deepEqual(node.catalog.findHolders(registry, digestOf('a'), 1).peers, [origin.peerId])
    node.catalog.setOriginState(origin.peerId, 'removed')
    assert.equal(node.catalog.findHolders(registry, digestOf('a'), 1).holders, 0)
    assert.equal(node.catalog.digestCountOf(origin.peerId), 0)
    await node.catalog.stop()
  })

  it('raises the epoch on receiving a newer checkpoint signed by this node', async () => {
    const identity = makeIdentity()
    const node = makeNode(identity)
    await node.catalog.start()
    await node.catalog.applyStoreChange(imagePut(`${registry}/app:1`, 'a'))
    await eventually(() => node.published.length === 1)
    const twin = new TestOrigin(identity)
    twin.epoch = 40
    assert.equal(node.outcome(encodeDelta(twin.step({ add: [digestOf('z')] }))), 'own accept')
    const raised = await eventually(() => node.published[1])
    assert.equal(raised.checkpoint.epoch, 41)
    assert.equal(raised.checkpoint.sequence, 1)
    assert.equal(node.catalog.findHolders(registry, digestOf('z'), 1).holders, 0)
    await node.catalog.stop()
  })
})

describe('catalog announcements', () => {
  it('wait for the store listing, then start with a full delta followed by batches', async () => {
    const node = makeNode()
    await node.catalog.start()
    await node.catalog.applyStoreChange({ type: 'snapshot', images: [], blobs: [] })
    const [first] = await eventually(() => (node.published.length === 1 ? node.published : undefined))
    assert.equal(first?.checkpoint.sequence, 1)
    assert.equal(first?.checkpoint.count, 0)
    const startedMs = performance.now()
    for (let image = 0; image < 20; image += 1) {
      await node.catalog.applyStoreChange(imagePut(`${registry}/app:${image}`, `c${image}`))
    }
    await eventually(() => node.published.at(-1)?.checkpoint.count === 40)
    const most = 3 + Math.floor((performance.now() - startedMs) / 100)
    assert.ok(node.published.length <= most, `${node.published.length} messages for 20 changes`)
    await node.catalog.stop()
  })

  it('cover only mirrored registries and omit excluded tags', async () => {
    const node = makeNode()
    await node.catalog.start()
    await node.catalog.applyStoreChange(imagePut('elsewhere.example/app:1', 'a'))
    await node.catalog.applyStoreChange(imagePut(`${registry}/app:latest`, 'b'))
    const delta = await eventually(() => node.published.at(-1))
    assert.equal(delta.checkpoint.count, 2)
    assert.deepEqual(
      delta.change?.addTags.map(({ tag }) => tag),
      ['_starling.latest'],
    )
    assert.deepEqual([...node.topics], [registry])
    assert.deepEqual(node.catalog.findTag(registry, 'app', 'latest'), { state: 'unknown' })
    assert.equal(node.catalog.registryOf('app'), registry)
    assert.ok(node.catalog.hasLocal(registry, digestOf('b')))
    assert.ok(!node.catalog.hasLocal(registry, digestOf('a')))
    await node.catalog.stop()
  })

  it('a registry that is dropped and mirrored again gets a new epoch, so that no sequence is used twice', async () => {
    const node = makeNode()
    await node.catalog.start()
    await node.catalog.applyStoreChange(imagePut(`${registry}/app:1`, 'a'))
    await eventually(() => node.published.length === 1)
    node.catalog.setMirrors({ names: [], wildcard: false })
    assert.deepEqual([...node.topics], [])
    assert.deepEqual(node.catalog.summaries(), [])
    node.catalog.setMirrors({ names: [registry], wildcard: false })
    const again = await eventually(() => node.published[1])
    assert.equal(again.checkpoint.epoch, 2)
    assert.equal(again.checkpoint.sequence, 1)
    assert.equal(again.checkpoint.count, 2)
    await node.catalog.stop()
  })

  it('can be started again after saving the epoch failed', async () => {
    let full = true
    const node = makeNode({
      epochs: {
        load: async () => 0,
        save: async () => {
          if (full) throw new StarlingError('DISK_FULL', 'no space')
        },
      },
    })
    await assert.rejects(node.catalog.start(), { code: 'DISK_FULL' })
    full = false
    await node.catalog.start()
    await node.catalog.applyStoreChange(imagePut(`${registry}/app:1`, 'a'))
    await eventually(() => node.published.length === 1)
    await node.catalog.stop()
  })
})

describe('checkpoints that peers hold from a previous run', () => {
  for (const [what, kept, warnings] of [
    ['cause no warning if the epoch was persisted', 5, 0],
    ['cause a warning if this node has lost its epoch', 0, 1],
  ] as const) {
    it(what, async () => {
      const identity = makeIdentity()
      const before = new TestOrigin(identity)
      before.epoch = 5
      const earlier = before.step({ add: [digestOf('a')] })
      const warned: string[] = []
      const logger: Logger = {
        ...quiet,
        child: () => logger,
        warn: (_, message) => void warned.push(message),
      }
      const epochs = { load: async () => kept, save: async () => {} }
      const node = makeNode({ ...identity, logger, epochs })
      await node.catalog.start()
      assert.equal(node.outcome(encodeDelta(earlier)), 'own accept')
      await node.catalog.applyStoreChange(imagePut(`${registry}/app:1`, 'a'))
      await eventually(() => node.published.length > 0)
      assert.ok((node.published[0]?.checkpoint.epoch ?? 0) > 5)
      assert.equal(warned.length, warnings, warned.join())
      await node.catalog.stop()
    })
  }
})

describe('catalog queries', () => {
  it('a wildcard mirrors the registries of live members, even if it is configured later', () => {
    const node = makeNode({ mirrors: { names: [], wildcard: false } })
    const [member, gone] = [new TestOrigin().peerId, new TestOrigin().peerId]
    node.catalog.setOriginState(member, 'live', ['a.example'])
    node.catalog.setOriginState(gone, 'down', ['gone.example'])
    assert.deepEqual(node.catalog.registries(), [])
    node.catalog.setMirrors({ names: [], wildcard: true })
    assert.deepEqual(node.catalog.registries(), ['a.example'])
    node.catalog.setOriginState(member, 'live', ['a.example', 'b.example'])
    assert.deepEqual(node.catalog.registries(), ['a.example', 'b.example'])
  })

  it('lists the registries that exceed the wildcard limit', async () => {
    const node = makeNode({ mirrors: { names: [], wildcard: true } })
    await node.catalog.start()
    for (let index = 0; index < 258; index += 1)
      await node.catalog.applyStoreChange(imagePut(`r${index}.test/app:1`, `a${index}`))
    assert.deepEqual(node.catalog.leftOut(), ['r256.test', 'r257.test'])
    node.catalog.setMirrors({ names: ['r257.test'], wildcard: true })
    assert.ok(node.catalog.registries().includes('r257.test'))
    assert.deepEqual(node.catalog.leftOut(), ['r256.test'])
    await node.catalog.stop()
  })

  it('summaries, tags and repositories count live nodes and this one', async () => {
    const node = makeNode({ mirrors: { names: [registry, 'docker.io'], wildcard: false } })
    const changes: string[] = []
    node.catalog.onChanged((name) => changes.push(name))
    await node.catalog.start()
    await node.catalog.applyStoreChange(imagePut(`${registry}/app:1`, 'a'))
    await eventually(() => node.published.length >= 1 && node.catalog.allTags().length === 1)
    const origin = new TestOrigin()
    node.catalog.setOriginState(origin.peerId, 'live')
    const pairs = [tagPair('app', '1', digestOf('b')), tagPair('lib/x', '2', digestOf('b'))]
    node.receive(encodeDelta(origin.step({ add: [digestOf('b')], tag: pairs })))
    assert.deepEqual(node.catalog.repositories(registry), ['app', 'lib/x'])
    assert.deepEqual(node.catalog.tags(registry, 'lib/x'), ['2'])
    assert.equal(node.catalog.findTag(registry, 'app', '1').state, 'disputed')
    assert.equal(node.catalog.registryOf('lib/x'), registry)
    assert.equal(node.catalog.registryOf('nothing/here'), undefined)
    await node.catalog.applyStoreChange(imagePut('docker.io/lib/x:1', 'q'))
    assert.equal(node.catalog.registryOf('lib/x'), 'ambiguous')
    const summary = await eventually(() =>
      node.catalog.summaries().find((entry) => entry.registry === registry && entry.tags === 2),
    )
    assert.deepEqual(summary, {
      registry,
      origins: 2,
      localDigests: 1,
      localTags: 1,
      localImages: 1,
      digests: 2,
      tags: 2,
      disputedTags: 1,
    })
    const tags = node.catalog.allTags().filter((tag) => tag.registry === registry)
    assert.equal(tags.length, 3)
    assert.deepEqual(tags.at(-1)?.holders, [origin.peerId])
    assert.ok(changes.includes(registry))
    await node.catalog.stop()
  })
})

describe('the epoch file', () => {
  it('returns the saved epoch, or 0 if it is missing or corrupt', async () => {
    await using folder = await tempFolder()
    const dir = folder.path
    const file = createEpochFile(dir, quiet)
    assert.equal(await file.load(), 0)
    await file.save(7)
    assert.equal(await file.load(), 7)
    assert.equal(await readFile(join(dir, 'catalog-epoch'), 'utf8'), '7\n')
    for (const damage of ['', 'x', '-1', '1'.repeat(500), '7\u0000']) {
      await writeFile(join(dir, 'catalog-epoch'), damage)
      assert.equal(await file.load(), 0)
    }
  })

  it('is named in read and write errors', async () => {
    await using folder = await tempFolder()
    const dir = folder.path
    await mkdir(join(dir, 'catalog-epoch'))
    const file = createEpochFile(dir, quiet)
    await assert.rejects(file.load(), errorWith({ systemCode: 'EISDIR', values: ['catalog-epoch', 'read'] }))
    await assert.rejects(
      file.save(1),
      errorWith({ systemCode: 'EISDIR', values: ['catalog-epoch', 'written'] }),
    )
    await rm(dir, { recursive: true })
    await writeFile(dir, '')
    await assert.rejects(createEpochFile(dir, quiet).save(1), { code: 'CONFIG_INVALID' })
    await rm(dir)
  })
})
