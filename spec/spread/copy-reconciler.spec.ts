import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { StarlingError } from '../../lib/core/errors.ts'
import { CopyReconciler } from '../../lib/spread/copy-reconciler.ts'
import { recordingLog } from '../support/fake-cluster.ts'
import { makeTestAuthority, type TestAuthority } from '../support/test-trust.ts'
import { digest, type FakeNode, fakeNodes, setState } from './fake-nodes.ts'

const tagged = 'registry.test/app:2'
const minute = 60_000

describe('a server with keep', () => {
  let authority: TestAuthority
  before(async () => {
    authority = await makeTestAuthority()
  })

  /** The first node is the server, and the third has the image. */
  function start(count: number, copies: number, name = tagged) {
    const nodes = fakeNodes(count, authority)
    const [first, , third] = nodes as [FakeNode, FakeNode, FakeNode]
    makeServer(first)
    third.images.set(name, digest)
    const holders = () =>
      nodes.filter(({ images, member }) => images.get(name) === digest && member.state === 'alive')
    let nowMs = 0
    const reconciler = new CopyReconciler({
      members: () => nodes.map((node) => ({ ...node.member, self: node === first })),
      images: () => [
        { name, digest, copies, holders: new Set(holders().map(({ member }) => member.record.peerId)) },
      ],
      sizeOf: async () => 1000,
      order: first.service.order,
      clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
      log: recordingLog(),
    })
    reconciler.use({ rules: [], budgetBytes: 10_000 })
    return {
      nodes,
      reconciler,
      names: () => holders().map((node) => node.name),
      /** Advances the clock, runs a check and returns whether it started an order. */
      after(minutes: number) {
        nowMs += minutes * minute
        return reconciler.check()
      },
      async stop() {
        await reconciler.stop()
        await Promise.all(nodes.map(({ service }) => service.stop()))
      },
    }
  }
  function makeServer(node: FakeNode): void {
    node.member = { ...node.member, record: { ...node.member.record, role: 'server' } }
  }

  it('replicates after the grace period, and again when a holder leaves', async () => {
    const { nodes, reconciler, names, after, stop } = start(6, 2)
    assert.deepEqual([await after(0), await after(4)], [false, false])
    assert.deepEqual(reconciler.view(), { by: 'node-1', short: 1 })
    assert.equal(await after(1), true)
    assert.deepEqual(names(), ['node-2', 'node-3'])
    assert.equal(await after(60), false)
    assert.deepEqual(reconciler.view(), { by: 'node-1', short: 0 })
    setState(nodes[1] as FakeNode, 'dead')
    assert.deepEqual([await after(0), await after(5)], [false, true])
    assert.deepEqual(names(), ['node-3', 'node-4'])
    await stop()
  })

  it('replicates an image that is named only by its digest', async () => {
    const { names, after, stop } = start(3, 2, `registry.test/app@${digest}`)
    assert.deepEqual([await after(0), await after(5), names().length], [false, true, 2])
    await stop()
  })

  it('backs off and reports the reason when no node can pull the image', async () => {
    const { nodes, reconciler, names, after, stop } = start(3, 2)
    for (const node of nodes.filter(({ images }) => images.size === 0)) {
      node.onPull = async () => {
        throw new StarlingError('NOT_FOUND', 'no such platform')
      }
    }
    const ordered = []
    for (const minutes of [0, 5, 9, 1, 19]) ordered.push(await after(minutes))
    assert.deepEqual(ordered, [false, true, false, true, false])
    assert.match(
      reconciler.problems().join('\n'),
      new RegExp(`^${tagged} .*1 of the 2 .*: no such platform$`),
    )
    for (const node of nodes) node.onPull = async () => {}
    await after(1)
    assert.equal(names().length, 2)
    await after(1)
    assert.deepEqual(reconciler.problems(), [])
    await stop()
  })

  it('defers to the server with a smaller peer ID and reports its name', async () => {
    const { nodes, reconciler, names, after, stop } = start(6, 2)
    const [first, ...others] = nodes as [FakeNode, ...FakeNode[]]
    const other = others.find(({ member }) => member.record.peerId < first.member.record.peerId)
    assert(other)
    makeServer(other)
    assert.deepEqual([await after(0), await after(60)], [false, false])
    assert.deepEqual([reconciler.view(), names()], [{ by: other.name }, ['node-3']])
    await stop()
  })

  it('cancels the running order when keep is removed from the configuration', async () => {
    const { nodes, reconciler, after, stop } = start(4, 2)
    const begun = Promise.withResolvers<void>()
    for (const node of nodes) {
      node.onPull = async (_name, signal) => {
        begun.resolve()
        await delay(60_000, undefined, { signal })
      }
    }
    await after(0)
    const ordered = after(5)
    await begun.promise
    reconciler.use(undefined)
    assert.equal(await ordered, true)
    assert.deepEqual(
      nodes.flatMap(({ service }) => service.view().fetching),
      [],
    )
    assert.deepEqual([reconciler.view(), reconciler.problems()], [undefined, []])
    await stop()
  })
})
