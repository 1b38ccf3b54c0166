import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type {
  ClusterActivityView,
  ExplainView,
  HistoryView,
  TransfersView,
} from '../../lib/base/core/activity-view.ts'
import { imageSizeBytes, pullThrough } from '../support/cluster/pull.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { waitHolders } from '../support/cluster/views.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'

const name = 'registry.test/team/app:1'
const layers = [{ sizeBytes: 300_000 }, { sizeBytes: 5000 }]
let image: PlatformImage
let cluster: Cluster

const sum = ({ slots }: HistoryView, what: 'here' | 'neighbours' | 'given') =>
  slots.reduce((total, slot) => total + slot[what], 0)

const given = async () => sum(await cluster.node(0).ops<HistoryView>('history'), 'given')

describe('activity reports for a pull between nodes', () => {
  before(async () => {
    image = await buildImage({ seed: 'shared', layers })
    cluster = await createCluster({ nodes: 2 })
    await putImage(cluster.node(0), name, image)
    await waitHolders([cluster.node(1)], name, [cluster.node(0)], 10_000)
  })
  after(() => cluster?.dispose())

  it('list the transfer on both nodes, with its source and its client', async () => {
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
    // Before that, the node has read the manifest and the configuration to learn the build's platform.
    const lookupBytes = 2 * image.root.size + image.config.size
    await eventually(async () => (await given()) === neighbours + lookupBytes)
  })

  it('sum up the activity of the whole cluster on one node', async () => {
    const { asked, answered, nodes, given: all } = await cluster.node(0).ops<ClusterActivityView>('activity')
    assert.deepEqual([asked, answered, nodes.map(({ name }) => name)], [2, 2, ['node-1', 'node-2']])
    assert.equal(all, await given())
  })

  // This test is last, because `explain` requests the manifest, which the tests above would count.
  it('explain a pull in advance, even if only a peer has the manifest', async () => {
    const next = 'registry.test/team/app:2'
    await putImage(cluster.node(0), next, await buildImage({ seed: 'next', layers }))
    await eventually(async () => (await cluster.node(1).ops<ExplainView>(`explain/${next}`)).code === 'peers')
    const { content, steps } = await cluster.node(1).ops<ExplainView>(`explain/${next}`)
    assert.deepEqual(
      content.map(({ kind, here, holders }) => [kind, here, ...holders]),
      ['manifest', 'config', 'layer', 'layer'].map((kind) => [kind, false, 'node-1']),
    )
    assert.match(steps.find(({ step }) => step === 'order')?.text ?? '', /^node-1 is tried first/)
  })
})
