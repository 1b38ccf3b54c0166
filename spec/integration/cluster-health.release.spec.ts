import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import type {
  ClusterActivityView,
  ClusterHealthView,
  PullsView,
  TransfersView,
} from '../../lib/base/core/activity-view.ts'
import type { RecentPull } from '../../lib/tools/cli/recent-pulls.ts'
import { eventually, repeatUntil } from '../support/eventually.ts'
import { realisticImage } from '../support/realistic-image.ts'
import { runCli } from '../tools/cli/run-cli.ts'
import { type Lab, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import { kubeletPull } from './cri-rollout.ts'

const timeoutMs = 40_000

describe('cluster health with containerd', { skip: skipLab }, () => {
  let lab: Lab
  before(async () => {
    lab = await startLab({
      cri: true,
      registryKind: 'token',
      mirrors: [registry],
    })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  const cli = (index: number, ...args: string[]) =>
    runCli(...args, '--socket', lab.node(index).starling.opsSocket)

  async function status(index: number, ...args: string[]) {
    const { code, stdout } = await cli(index, 'status', '--cluster', '--output', 'json', ...args)
    return { code, ...(JSON.parse(stdout) as ClusterHealthView) }
  }

  /** Waits until node-1 reports this problem code or reason for node-3. */
  const reported = (finding: string) =>
    eventually(
      async () => {
        const cluster = await status(0)
        const node = cluster.nodes.find(({ name }) => name === 'node-3')
        assert.equal(node?.unknownReason ?? node?.problems[0]?.code, finding)
        return cluster
      },
      { timeoutMs },
    )

  it('reports the same savings on every node and in the metrics, also after a restart', async () => {
    const image = await realisticImage({ seed: 'saved', sizeBytes: 2 ** 21, layerCount: 6 })
    const name = `${registry}/team/app:1`
    await lab.push('team/app:1', image)
    await kubeletPull(lab.node(0), name)
    for (const { digest } of image.layers) await waitHolders(lab.node(1).starling, digest, ['node-1'])
    await kubeletPull(lab.node(1), name)
    const totals = await eventually(async () => {
      const { savedBytes, registryBytes, localBytes } = (await status(2)).traffic
      assert.equal(savedBytes + registryBytes + localBytes, 2 * image.pulledBytes)
      return { savedBytes, registryBytes }
    })
    assert.ok(totals.savedBytes > 0 && totals.registryBytes >= image.pulledBytes)

    const { starling } = lab.node(1)
    await starling.stop()
    const waiting = status(1, '--wait', '1m')
    await starling.start()
    assert.equal((await waiting).code, 0)
    for (const index of [0, 1, 2]) {
      await eventually(async () => {
        assert.partialDeepStrictEqual((await status(index)).traffic, totals)
        return true
      })
    }
    assert.equal(
      await starling.metric('starling_lifetime_pulled_bytes', 'from="neighbours"'),
      totals.savedBytes,
    )
    assert.equal((await starling.ops<ClusterActivityView>('activity')).neighbours, totals.savedBytes)
  })

  it("lists other nodes' pulls by image, with their progress and source", async () => {
    const image = await realisticImage({ seed: 'rollout', sizeBytes: 2 ** 23, layerCount: 6 })
    const name = `${registry}/team/rollout:1`
    const sizeBytes = image.layers.reduce((sum, { size }) => sum + size, 0)
    const pulls = async () => (await lab.node(2).starling.ops<PullsView>('pulls')).pulls
    await lab.push('team/rollout:1', image)
    lab.proxy.setRate(2 ** 18)
    const rollout = Promise.all([0, 1].map((index) => kubeletPull(lab.node(index), name)))
    try {
      await eventually(
        async () => {
          const rows = await pulls()
          assert.deepEqual(
            rows.map((row) => [row.node, row.image, row.sizeBytes, row.bytes > 0]),
            ['node-1', 'node-2'].map((node) => [node, name, sizeBytes, true]),
          )
          const layers = rows.flatMap(({ layers }) => layers)
          return (
            layers.some(({ source }) => source === 'registry') && layers.some(({ from }) => from.length > 0)
          )
        },
        { timeoutMs, intervalMs: 500 },
      )
    } finally {
      lab.proxy.setRate(2 ** 30)
      await rollout
    }
    await eventually(async () => (await pulls()).length === 0, { timeoutMs })
  })

  it('explains a pull that fails in a registry outage, and records the outage', async () => {
    const node = lab.node(0)
    const name = `${registry}/team/new:1`
    const lastPulls = async () => {
      const pulls: RecentPull[] = JSON.parse((await cli(0, 'explain', '--last', '--output', 'json')).stdout)
      return pulls
        .filter(({ image }) => image === name)
        .map(({ result, registryProblem }) => [result, registryProblem !== null])
    }
    await lab.push('team/new:1', await realisticImage({ seed: 'new', sizeBytes: 2 ** 16, layerCount: 2 }))
    await lab.answerWith(node, 503)
    await assert.rejects(kubeletPull(node, name))
    assert.deepEqual(await eventually(async () => (await lastPulls())[0]), ['incomplete', true])
    await repeatUntil(
      async () => {
        await assert.rejects(kubeletPull(node, name))
        const { recent } = await node.starling.ops<TransfersView>('transfers')
        return recent.some(({ registryProblem }) => registryProblem !== undefined)
      },
      { timeoutMs, intervalMs: 1000, what: 'retries reveal the outage' },
    )
    lab.admit(node)
    await kubeletPull(node, name)
    await eventually(async () => (await lastPulls())[0]?.[0] === 'complete')
  })

  it('waits until every node has loaded the expected revision of the settings', async () => {
    const deliver = async (index: number, revision: string) => {
      const { configFile } = lab.node(index).starling
      await writeFile(configFile, `# revision: ${revision}\n${await readFile(configFile, 'utf8')}`)
    }
    await Promise.all([deliver(0, 'new'), deliver(2, 'old')])
    await eventually(
      async () => {
        const { code, nodes } = await status(0, '--revision=new')
        assert.deepEqual(
          [code, nodes[0]?.name, nodes[0]?.problems[0]?.code],
          [1, 'node-3', 'CONFIG_OUTDATED'],
        )
        return true
      },
      { timeoutMs },
    )
    const waiting = status(0, '--revision=new', '--wait', '1m')
    await deliver(2, 'new')
    assert.partialDeepStrictEqual(await waiting, {
      code: 0,
      nodes: [{ name: 'node-3', configRevision: 'new' }],
    })
  })

  it("fails for another node's error, and waits for its repair", async () => {
    const { containerd } = lab.node(2)
    await containerd.kill()
    assert.partialDeepStrictEqual(await reported('STORE_UNAVAILABLE'), { code: 1, health: 'error' })
    const { code, stdout } = await cli(1, 'status', '--wait', '1s')
    assert.equal(code, 1)
    assert.match(stdout, /^node-3 +error .* STORE_UNAVAILABLE/m)
    const waiting = status(0, '--wait', '1m')
    await containerd.restart()
    assert.partialDeepStrictEqual(await waiting, { code: 0, counts: { error: 0, unknown: 0 } })
  })

  it('shows a dead node as unknown, also on a node that started after its failure', async () => {
    await lab.node(2).starling.kill()
    assert.partialDeepStrictEqual(await reported('down'), { code: 1, health: 'unknown' })
    await eventually(async () => (await status(1)).nodes[0]?.state === 'dead', { timeoutMs })
    await lab.node(0).starling.stop()
    await lab.node(0).starling.start()
    assert.partialDeepStrictEqual(await reported('down'), { code: 1, health: 'unknown' })
  })
})
