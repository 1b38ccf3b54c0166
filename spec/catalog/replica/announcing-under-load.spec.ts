import assert from 'node:assert/strict'
import { it } from 'node:test'
import { encodeDelta } from '../../../lib/catalog/replica/delta.ts'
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

it('batches layers during a flight, but announces a tag without delay', async () => {
  const time = new ManualTime()
  const node = makeNode({ clock: time.clock, timers: time.timers, isInFlight: () => true })
  await node.catalog.start()
  await node.catalog.applyStoreChange({ type: 'snapshot', images: [], blobs: [] })
  await time.pass(5_000)
  const deltas = () => node.published.filter(({ change }) => change !== undefined).length
  const blobOf = (name: string) => ({
    digest: digestOf(name),
    sizeBytes: 1,
    sources: [registry.split(':')[0] ?? ''],
    children: undefined,
  })
  const before = deltas()
  for (let layer = 0; layer < 10; layer++) {
    await node.catalog.applyStoreChange({ type: 'blob-put', blob: blobOf(`layer ${layer}`) })
    await time.pass(400)
  }
  assert.equal(deltas() - before, 2)
  const image = { namespace: 'k8s.io', name: `${registry}/app:1`, target: digestOf('manifest') }
  await node.catalog.applyStoreChange({ type: 'image-put', image, blobs: [blobOf('manifest')] })
  await time.pass(400)
  assert.equal(deltas() - before, 3)
  await node.catalog.stop()
})
