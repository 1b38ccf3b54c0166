import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { errorWith } from '../../support/errors.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { makeTestAuthority, type TestAuthority } from '../../support/test-trust.ts'
import { digest, type FakeNode, fakeNodes, setState } from './fake-nodes.ts'

const image = 'registry.test/app:2'

describe('an order to spread images', () => {
  let authority: TestAuthority
  before(async () => {
    authority = await makeTestAuthority()
  })
  const start = (count: number) => {
    const nodes = fakeNodes(count, authority)
    return { nodes, first: nodes[0] as FakeNode, second: nodes[1] as FakeNode, third: nodes[2] as FakeNode }
  }
  const stop = (nodes: readonly FakeNode[]) => Promise.all(nodes.map(({ service }) => service.stop()))
  const rows = (view: { nodes: readonly { name: string; state: string; reason: string | null }[] }) =>
    view.nodes.map(({ name, state, reason }) => [name, state, reason])

  it('pulls the same digest on every node and resolves the tag once', async () => {
    const { nodes, first } = start(4)
    const { state } = await first.ended((await first.order({ images: [image] })).id)
    assert.equal(state, 'done')
    for (const { images } of nodes) assert.equal(images.get(image), digest)
    const asked = nodes.flatMap(({ pulls }) => pulls)
    assert.deepEqual(asked.filter((name) => name === image).length, 1, asked.join())
    await stop(nodes)
  })

  it('pulls the build of an import that defines the tag, and fails on a node whose import differs', async () => {
    const { nodes, first, second } = start(2)
    for (const node of nodes) node.imported = digest
    const done = await first.ended((await first.order({ images: [image] })).id)
    assert.deepEqual([done.state, nodes.flatMap(({ pulls }) => pulls).includes(image)], ['done', false])
    assert.ok(done.images[0]?.warning)
    second.imported = fakeDigest('another platform')
    second.images.clear()
    const { state } = await first.ended(
      (await first.order({ images: [`${image}@${digest}`], assignTags: true })).id,
    )
    assert.deepEqual([state, second.images.size], ['failed', 0])
    await stop(nodes)
  })

  it('skips and reports private and unmirrored images, and fails the order', async () => {
    const { nodes, first } = start(2)
    const images = [image, 'registry.test/secret/app:1', 'other.test/app:1']
    const view = await first.ended((await first.order({ images })).id)
    assert.equal(view.state, 'failed')
    const reasons = view.images.map(({ reason }) => reason?.split(':')[0])
    assert.deepEqual(reasons, [undefined, 'the image is private', 'other.test is not mirrored'])
    const open = await first.ended((await first.order({ images: images.slice(1, 2), private: true })).id)
    assert.equal(open.state, 'done')
    await stop(nodes)
  })

  it('copies a private image from peers only with --private', async () => {
    const { nodes, first, second } = start(2)
    second.onPull = async () => {
      throw new StarlingError('STORE_UNAVAILABLE', 'denied')
    }
    const [open, secret] = [image, 'registry.test/secret/app:1']
    const { id } = await first.order({ images: [open] })
    await eventually(() => second.pulls.length > 2, { what: 'it has tried again' })
    assert.equal(second.images.size, 0)
    await first.service.admin['spread-stop']?.({ id })
    const { state } = await first.ended((await first.order({ images: [secret], private: true })).id)
    assert.deepEqual([state, second.images.get(secret)], ['done', digest])
    await stop(nodes)
  })

  for (const isCancelled of [true, false])
    it(`undoes a pull that outgrows its estimate, ${isCancelled ? 'while it runs' : 'after its end'}`, async () => {
      const { nodes, first } = start(1)
      first.onPull = async (_name, signal) => {
        first.freeBytes = 150 * 2 ** 20
        if (isCancelled) await eventually(() => signal.aborted)
      }
      const view = await first.ended((await first.order({ images: [`${image}@${digest}`] })).id)
      assert.match(String(rows(view)[0]), /failed.*more than 80% full.*--max-disk/)
      assert.deepEqual([first.pulls.length, first.images.size, first.freeBytes], [1, 0, 900 * 2 ** 20])
      await stop(nodes)
    })

  it('reports disabled pre-pulling, a full disk and a containerd error per node', async () => {
    const { nodes, first, second, third } = start(4)
    second.isAllowed = false
    third.freeBytes = 220 * 2 ** 20
    const fourth = nodes[3] as FakeNode
    fourth.onPull = async () => {
      throw new StarlingError('NOT_FOUND', 'no such platform')
    }
    const ended = first.order({ images: [`${image}@${digest}`] }).then(({ id }) => first.ended(id))
    // The disk check cancels this pull while it runs.
    third.onPull = async (_name, signal) => {
      await eventually(() => signal.aborted)
      signal.throwIfAborted()
    }
    const view = await ended
    assert.deepEqual(
      rows(view).map(([name, state, reason]) => [name, state, reason?.slice(0, 16)]),
      [
        ['node-1', 'done', undefined],
        ['node-2', 'failed', 'pre-pulling is d'],
        ['node-3', 'failed', 'the image needs '],
        ['node-4', 'failed', 'no such platform'],
      ],
    )
    assert.equal(third.images.size, 0)
    await stop(nodes)
  })

  it('can be cancelled on all nodes and resumed, and limits the rate only while it runs', async () => {
    const { nodes, first, second } = start(2)
    const begun = Promise.withResolvers<void>()
    const cut = Promise.withResolvers<boolean>()
    second.onPull = async (_name, signal) => {
      begun.resolve()
      cut.resolve(eventually(() => signal.aborted))
      await cut.promise
    }
    const { id } = await first.order({ images: [image], bytesPerSecond: 2 ** 20 })
    await begun.promise
    const view = (await first.service.admin['spread-stop']?.({ id })) as { state: string }
    assert.equal(view.state, 'stopped')
    await cut.promise
    assert.deepEqual(second.service.view().fetching, [])
    await eventually(() => second.rates.length === 2, { what: 'the rate is as configured' })
    assert.deepEqual(second.rates, [2 ** 20, undefined])
    second.onPull = async () => {}
    assert.equal((await first.ended((await first.order({ images: [image] })).id)).state, 'done')
    await stop(nodes)
  })

  it('includes nodes that join and lists nodes that are down', async () => {
    const { nodes, first, second, third } = start(3)
    setState(second, 'dead')
    setState(third, 'dead')
    const hold = Promise.withResolvers<void>()
    first.onPull = () => hold.promise
    const { id } = await first.order({ images: [image] })
    setState(third, 'alive')
    await eventually(() => third.pulls.length > 0, { what: 'the new node takes part' })
    hold.resolve()
    const view = await first.ended(id)
    assert.deepEqual([view.state, ...rows(view).map(([, state]) => state)], ['done', 'done', 'down', 'done'])
    await stop(nodes)
  })

  it('distributes copies across zones and counts existing holders', async () => {
    const { nodes, first, third } = start(6)
    third.images.set(image, digest)
    const view = await first.ended((await first.order({ images: [image], copies: 3 })).id)
    assert.equal(view.state, 'done')
    const zones = view.nodes.filter(({ state }) => state === 'done').map(({ name, zone }) => [name, zone])
    assert.deepEqual(zones, [
      ['node-1', 'a'],
      ['node-2', 'b'],
      ['node-3', 'a'],
    ])
    const away = await first.ended((await first.order({ images: [image], copies: 1, except: ['node-3'] })).id)
    assert.notEqual(away.nodes[0]?.name, 'node-3')
    await stop(nodes)
  })

  it('targets only the selected nodes and zones, and rejects an empty selection', async () => {
    const { nodes, first } = start(4)
    const view = await first.ended((await first.order({ images: [image], zones: ['b'] })).id)
    assert.deepEqual(
      rows(view).map(([name]) => name),
      ['node-2', 'node-4'],
    )
    await assert.rejects(
      first.order({ images: [image], nodes: ['node-9'] }),
      errorWith({ code: 'NOT_FOUND', values: ['starling peers'] }),
    )
    await stop(nodes)
  })
})
