import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { builtBin } from '../support/built.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { waitHolders, waitState } from '../support/cluster/views.ts'
import { withCluster } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'

const withinMs = 30_000

/** Counts the peers that a node rejected for their credentials. Connections closed by a stopping node do not count. */
async function refusals(node: ClusterNode): Promise<number> {
  const counts = await Promise.all(
    ['gate="certificate"', 'reason="wrong-key"', 'reason="handshake"'].map((label) =>
      node.metric('starling_p2p_refused_total', label),
    ),
  )
  return counts.reduce<number>((sum, count) => sum + (count ?? 0), 0)
}

describe('a cluster of the released version', { skip: skipWithoutReleased() }, () => {
  it('is upgraded node by node and partly rolled back, while membership and sharing keep working', async (t) => {
    const [released, current] = [await releasedBin(), await builtBin()]
    await withCluster({ nodes: 6, bin: released }, async ({ nodes, node, trustDir }) => {
      const steps = [
        ...nodes.map((member) => [member, current] as const),
        [node(1), released] as const,
        [node(4), released] as const,
      ]
      for (const [step, [changed, bin]] of steps.entries()) {
        await changed.stop()
        changed.bin = bin
        await changed.start()
        const seenMs = await waitState(nodes, nodes, 'alive', withinMs)
        const image = await buildImage({ seed: `step ${step}`, layers: [{ sizeBytes: 10_000 }] })
        const name = `registry.test/upgrade:${step}`
        await putImage(changed, name, image)
        const heardMs = await waitHolders(nodes, name, [changed], withinMs)
        const other = node((changed.index + 1) % nodes.length)
        const digest = image.layers[0]?.digest
        const got = await other.fetch(`/v2/upgrade/blobs/${digest}?ns=registry.test`)
        assert.deepEqual([got.status, got.digest], [200, digest])
        assert.deepEqual(await Promise.all(nodes.map(refusals)), [0, 0, 0, 0, 0, 0])
        t.diagnostic(
          `step ${step + 1}: all see all after ${Math.round(seenMs)} ms, news after ${Math.round(heardMs)} ms`,
        )
      }
      // An image that a released node holds only for another platform must not resolve the tag.
      const name = 'registry.test/kinds:1'
      const ask = () => node(0).fetch('/v2/kinds/manifests/1?ns=registry.test')
      const layers = [{ sizeBytes: 1000 }]
      const platform = { os: 'linux', architecture: 'riscv64' }
      await putImage(node(1), name, await buildImage({ seed: 'kinds', layers, platform }))
      await eventually(
        async () => {
          const { status, body } = await ask()
          return status === 404 && /node-2 has it only for linux\/riscv64/.test(String(body))
        },
        { timeoutMs: withinMs, what: 'the platform that a node of the released version has' },
      )
      const own = await buildImage({ seed: 'kinds', layers })
      await putImage(node(4), name, own)
      await eventually(async () => (await ask()).digest === own.root.digest, { timeoutMs: withinMs })

      const keys = ['--authority', join(trustDir, 'ca')]
      const order = ['spread', 'registry.test/upgrade:0', '--max-disk', '100', ...keys]
      const { code, stdout } = await node(0).cli(...order)
      assert.deepEqual([code, stdout.match(/^node-\d +done /gm)?.length], [0, 6], stdout)
    })
  })
})
