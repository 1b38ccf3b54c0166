import assert from 'node:assert/strict'
import { it } from 'node:test'
import { encodeDelta } from '../../../../lib/cluster/catalog/replica/delta.ts'
import { makeNode } from './catalog-node.ts'
import { ManualTime } from './manual-time.ts'
import { digestOf, registry, TestOrigin } from './support.ts'

it('batches changes and skips the reminder only under high load', async () => {
  const time = new ManualTime()
  const node = makeNode({ clock: time.clock, timers: time.timers })
  const other = new TestOrigin()
  await node.catalog.start()
  node.catalog.setOriginState(other.peerId, 'live')
  await node.catalog.applyStoreChange({ type: 'snapshot', images: [], blobs: [] })
  await time.pass(5_000)
  let heard = 0
  const flood = () => {
    // Two messages per 10 ms step.
    for (let message = 0; message < 2; message++)
      node.receive(encodeDelta(other.step({ add: heard++ === 0 ? [digestOf('flood')] : [] })))
  }
  const pull = async (image: string, each?: () => void) => {
    for (const content of ['a', 'b', 'c']) {
      await node.catalog.applyStoreChange({
        type: 'image-put',
        image: {
          namespace: 'k8s.io',
          name: `${registry}/${image}:${content}`,
          target: digestOf(image + content),
        },
        blobs: [{ digest: digestOf(image + content), sizeBytes: 1, sources: [], children: [] }],
      })
      await time.pass(150, each)
    }
  }
  const messagesOf = async (work: () => Promise<void>) => {
    const before = node.published.length
    await work()
    return node.published.slice(before).map(({ change }) => (change === undefined ? 'checkpoint' : 'delta'))
  }
  assert.deepEqual(
    await messagesOf(async () => {
      await pull('calm')
      await time.pass(5_000)
    }),
    ['delta', 'delta', 'delta', 'checkpoint'],
  )
  assert.deepEqual(
    await messagesOf(async () => {
      await time.pass(3_000, flood)
      await pull('busy', flood)
      await time.pass(4_000, flood)
    }),
    ['delta'],
  )
  assert.equal(node.counts.get('starling_catalog_reminders_left_out_total'), 1)
  assert.equal(node.catalog.findHolders(registry, digestOf('flood'), 1).holders, 1)
  await node.catalog.stop()
})

/** A node that receives a layer every 400 ms for 12 s, and then completes the image. */
async function rollOut(hasEnoughHolders: boolean) {
  const time = new ManualTime()
  let isPulling = false
  const flights = { hasRoles: () => isPulling, hasEnoughHolders: () => hasEnoughHolders }
  const node = makeNode({ clock: time.clock, timers: time.timers, flights })
  await node.catalog.start()
  await node.catalog.applyStoreChange({ type: 'snapshot', images: [], blobs: [] })
  await time.pass(15_100 - (time.clock.monotonicMs() % 15_000))
  const blobOf = (name: string) => ({
    digest: digestOf(name),
    sizeBytes: 1,
    sources: [registry.split(':')[0] ?? ''],
    children: undefined,
  })
  const messagesWithin = async (durationMs: number) => {
    await time.pass(durationMs)
    return node.published.splice(0).map(({ change }) => (change === undefined ? 'reminder' : 'delta'))
  }
  await messagesWithin(0)
  isPulling = true
  for (let layer = 0; layer < 30; layer++) {
    await node.catalog.applyStoreChange({ type: 'blob-put', blob: blobOf(`layer ${layer}`) })
    await time.pass(400)
  }
  const forLayers = await messagesWithin(400)
  const image = { namespace: 'k8s.io', name: `${registry}/app:1`, target: digestOf('manifest') }
  await node.catalog.applyStoreChange({ type: 'image-put', image, blobs: [blobOf('manifest')] })
  const forTag = await messagesWithin(400)
  isPulling = false
  const afterwards = await messagesWithin(5000)
  await node.catalog.stop()
  return { forLayers, forTag, afterwards }
}

it('batches layers during a flight, but announces a tag without delay', async () => {
  assert.deepEqual(await rollOut(false), {
    forLayers: ['delta', 'delta', 'delta', 'delta'],
    forTag: ['delta'],
    afterwards: ['reminder'],
  })
})

it('postpones layers that already have enough holders', async () => {
  assert.deepEqual(await rollOut(true), { forLayers: [], forTag: ['delta'], afterwards: ['reminder'] })
})

it('batches a series of images that peers announce too, but delays no single image, new name or removal', async () => {
  const time = new ManualTime()
  const flights = { hasRoles: () => false, hasEnoughHolders: () => true }
  const node = makeNode({ clock: time.clock, timers: time.timers, flights })
  const other = new TestOrigin()
  const known = ['1', '2', '3', '4'].map((tag) => ({ repository: 'app', tag, digest: digestOf(tag) }))
  await node.catalog.start()
  node.catalog.setOriginState(other.peerId, 'live')
  node.receive(encodeDelta(other.step({ add: known.map(({ digest }) => digest), tag: known })))
  await node.catalog.applyStoreChange({ type: 'snapshot', images: [], blobs: [] })
  const tagsWithin = async (durationMs: number) => {
    await time.pass(durationMs)
    return node.published.splice(0).map(({ change }) => change?.addTags.map(({ tag }) => tag).join())
  }
  const nameOf = (tag: string) => ({ namespace: 'k8s.io', name: `${registry}/app:${tag}` })
  const pull = async (tag: string, target = digestOf(tag)) => {
    const blobs = [{ digest: target, sizeBytes: 1, sources: [], children: undefined }]
    await node.catalog.applyStoreChange({ type: 'image-put', image: { ...nameOf(tag), target }, blobs })
    return tagsWithin(200)
  }
  await tagsWithin(9100 - (time.clock.monotonicMs() % 3000))
  assert.deepEqual([await pull('1'), await pull('2'), await pull('3')], [['1'], [], []])
  assert.deepEqual(await tagsWithin(2500), ['2,3'])
  assert.deepEqual(await pull('4', digestOf('1')), ['4'])
  await node.catalog.applyStoreChange({ type: 'image-deleted', ...nameOf('2') })
  assert.deepEqual(await tagsWithin(200), [''])
  assert.deepEqual(await pull('2'), ['2'])
  await node.catalog.stop()
})
