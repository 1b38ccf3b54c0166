import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import { alertRules, rulesFile } from '../node/ops/alerts/alert-rules.ts'
import { panels, readDashboard } from '../node/ops/alerts/dashboard.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { waitHolders } from '../support/cluster/views.ts'
import { type Cluster, createCluster, unchecked } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { type Prometheus, startPrometheus } from '../support/prometheus.ts'
import { skipWithout } from '../support/requirements.ts'

const healthPort = 5003
const repository = 'team/app'
const waits = { timeoutMs: 60_000, intervalMs: 500 }
const queries = new Map(
  panels(readDashboard()).map(({ title, targets }) => [title, targets.map(({ expr }) => expr)]),
)
const queryOf = (title: string, index = 0) => queries.get(title)?.[index] ?? assert.fail(title)
const [readyNodes, allNodes] = [queryOf('Ready nodes'), queryOf('Ready nodes', 1)]
const saved = queryOf('Registry traffic saved')

/** Sends the requests of a containerd pull. A miss stands for a download from the registry. */
async function pull(node: ClusterNode, tag: string, image: PlatformImage): Promise<void> {
  const paths = [
    `manifests/${tag}`,
    ...[image.config, ...image.layers].map(({ digest }) => `blobs/${digest}`),
  ]
  for (const path of paths) await node.fetch(`/v2/${repository}/${path}?ns=registry.test`)
}

describe('the alerts and the Grafana dashboard with Prometheus', { skip: skipWithout('prometheus') }, () => {
  let cluster: Cluster
  let prometheus: Prometheus
  const health = () => cluster.node(0).ops<ClusterHealthView>('cluster')
  const becomes = (expr: string, ...values: number[]) =>
    eventually(async () => {
      assert.deepEqual(await prometheus.now(expr), values, expr)
      return true
    }, waits)

  /** Lists the first nodes as Kubernetes would, with one target for each generation of their pods. */
  async function schedule(count: number, ...generations: string[]): Promise<void> {
    const nodes = cluster.nodes.slice(0, count)
    const expected = nodes.map(({ name, address }) => ({ name, addresses: [address] }))
    const targets = nodes.flatMap(({ name, address }) =>
      generations.map((generation) => ({
        targets: [`${address}:${healthPort}`],
        labels: { pod: `${name}-${generation}` },
      })),
    )
    await writeFile(join(cluster.dir, 'expected.json'), JSON.stringify(expected))
    await writeFile(join(cluster.dir, 'targets.json'), JSON.stringify(targets))
  }

  before(async () => {
    cluster = await createCluster({
      settings: unchecked,
      nodes: 3,
      bin: join(import.meta.dirname, '..', 'support', 'listed-node.ts'),
      configure: (config, { address }) => ({
        ...config,
        health: { listen: `${address}:${healthPort}`, metrics: true },
      }),
    })
    await schedule(3, 'old')
    prometheus = await startPrometheus(cluster.dir, `${cluster.network.addressOf(100)}:9090`, rulesFile, {
      file_sd_configs: [{ files: [join(cluster.dir, 'targets.json')], refresh_interval: '1s' }],
    })
    await becomes(readyNodes, 3)
  })
  after(async () => {
    await prometheus?.[Symbol.asyncDispose]()
    await cluster?.dispose()
  })

  it('have data in every panel after a pull', async () => {
    const [puller, holder] = [cluster.node(0), cluster.node(1)]
    const image = await buildImage({ seed: 'dashboard', layers: [{ sizeBytes: 300_000 }] })
    await putImage(holder, `registry.test/${repository}:1`, image)
    await waitHolders([puller], `registry.test/${repository}:1`, [holder], 20_000)
    await pull(puller, '1', image)
    // Simulate containerd's fallback to upstream after a miss.
    const other = await buildImage({ seed: 'other', layers: [{ sizeBytes: 100_000 }] })
    await pull(puller, 'new', other)
    await putImage(puller, `registry.test/${repository}:new`, other)
    await eventually(async () => {
      for (const expr of [...queries.values()].flat())
        assert((await prometheus.now(expr)).some(Number.isFinite), expr)
      const [bytes = 0] = await prometheus.now(saved)
      const [share = 0] = await prometheus.now(queryOf('Cache hit ratio'))
      assert(bytes >= 300_000 && share > 0.5 && share < 1, `${bytes} bytes, a share of ${share}`)
      return true
    }, waits)
  })

  it('count each node once while its pod is replaced', async () => {
    await schedule(3, 'old', 'new')
    await becomes('count(starling_ready)', 6)
    await becomes(readyNodes, 3)
    await becomes(`count(${queryOf('Problems by node')})`, 3)
    await becomes('ALERTS')
    await schedule(3, 'new')
  })

  it('report a pod that stopped and does not start again', async () => {
    await cluster.node(2).stop()
    // The rules' unit tests cover the delay.
    const missing = alertRules()
      .find(({ alert }) => alert === 'StarlingNodeMissing')
      ?.expr.replace(/> \d+$/, '> 0')
    const isReported = async () =>
      (await health()).health === 'unknown' && (await prometheus.now(missing ?? '')).length === 1
    await eventually(isReported, waits)
    await becomes('starling_problems_by_code{code="NODE_MISSING"}', 1, 1)
    await becomes(readyNodes, 2)
    await becomes(allNodes, 3)
  })

  it('report a killed node until a scale-down removes it', async () => {
    await cluster.node(1).kill()
    await becomes('ALERTS{alertname="StarlingNodeGone"}', 1)
    await schedule(1, 'new')
    // The removed nodes were the only holders of the image.
    const expected = {
      health: 'warning',
      lostImages: 1,
      counts: { healthy: 1, warning: 0, error: 0, unknown: 0 },
    }
    await eventually(async () => assert.partialDeepStrictEqual(await health(), expected) ?? true, waits)
    await becomes('ALERTS')
    await becomes(allNodes, 1)
    await becomes(queryOf('Problems'), 0)
  })

  it('never failed or counted a node twice', async () => {
    for (const expr of [...queries.values(), alertRules().map(({ expr }) => expr)].flat())
      await prometheus.history(expr)
    const peak = async (expr: string) => Math.max(...(await prometheus.history(expr)))
    for (const expr of [readyNodes, allNodes, queryOf('Live members')])
      assert.equal(await peak(expr), 3, expr)
    assert.equal(await peak(saved), (await health()).traffic.savedBytes)
  })
})
