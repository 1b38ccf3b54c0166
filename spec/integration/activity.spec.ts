import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import type {
  ClusterActivityView,
  ExplainView,
  HistoryView,
  TransfersView,
} from '../../lib/base/core/activity-view.ts'
import { imageSizeBytes, pullThrough } from '../support/cluster/pull.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'

const name = 'registry.test/team/app:1'
let image: PlatformImage
/** Bytes that the holder served before the pull, because `explain` requested the manifest. */
let givenBefore = 0
let cluster: Cluster

const sum = ({ slots }: HistoryView, what: 'here' | 'neighbours' | 'given') =>
  slots.reduce((total, slot) => total + slot[what], 0)

const given = async () => sum(await cluster.node(0).ops<HistoryView>('history'), 'given')

/** Workers report their transfers in batches, so the last one may still be missing. */
const settledGiven = () =>
  eventually(async () => {
    const bytes = await given()
    await delay(1000)
    return bytes > 0 && bytes === (await given()) ? bytes : undefined
  })

describe('activity reports for a pull between nodes', () => {
  before(async () => {
    image = await buildImage({ seed: 'shared', layers: [{ sizeBytes: 300_000 }, { sizeBytes: 5000 }] })
    cluster = await createCluster({ nodes: 2 })
    await putImage(cluster.node(0), name, image)
    await eventually(async () => (await cluster.node(1).ops<ExplainView>(`explain/${name}`)).code === 'peers')
  })
  after(() => cluster?.dispose())

  it('explain the pull in advance, even if only a peer has the manifest', async () => {
    const { content, steps } = await cluster.node(1).ops<ExplainView>(`explain/${name}`)
    assert.deepEqual(
      content.map(({ kind, here, holders }) => [kind, here, ...holders]),
      ['manifest', 'config', 'layer', 'layer'].map((kind) => [kind, false, 'node-1']),
    )
    assert.match(steps.find(({ step }) => step === 'order')?.text ?? '', /^node-1 is tried first/)
  })

  it('list the transfer on both nodes, with its source and its client', async () => {
    givenBefore = await settledGiven()
    assert.equal(await pullThrough(cluster.node(1), name, image), imageSizeBytes(image))
    const layer = image.layers[0]
    const find = async (node: number) => {
      const { recent } = await cluster.node(node).ops<TransfersView>('transfers')
      return recent.find(({ target }) => target === layer?.digest)
    }
    const taken = await eventually(() => find(1))
    assert.deepEqual(
      [taken.state, taken.source, taken.from, taken.client, taken.bytes, taken.sizeBytes],
      ['done', 'peer', ['node-1'], null, layer?.size, layer?.size],
    )
    const passed = await eventually(() => find(0))
    assert.deepEqual([passed.state, passed.client], ['done', 'node-2'])
  })

  it('count the bytes once on each node', async () => {
    const taken = await eventually(async () => {
      const history = await cluster.node(1).ops<HistoryView>('history')
      return sum(history, 'neighbours') + sum(history, 'here') >= imageSizeBytes(image) ? history : undefined
    })
    const [neighbours, here] = [sum(taken, 'neighbours'), sum(taken, 'here')]
    assert.equal(neighbours + here, imageSizeBytes(image))
    // The tag lookup also fetched the manifest. The same thread then has it in memory, but another requests it again.
    assert.ok([0, image.root.size].includes(here), `${here} bytes from here`)
    await eventually(async () => (await given()) - givenBefore === neighbours + image.root.size)
  })

  it('sum up the activity of the whole cluster on one node', async () => {
    const { asked, answered, nodes, given: all } = await cluster.node(0).ops<ClusterActivityView>('activity')
    assert.deepEqual([asked, answered, nodes.map(({ name }) => name)], [2, 2, ['node-1', 'node-2']])
    assert.equal(all, await given())
  })
})
