// A serving node that is slow, old, killed or frozen, while real containerd pulls through its boot entry.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import { initTrust } from '../../lib/cluster/trust/init.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { type BootLab, bootPort, type NewNode, startBootLab, waiting } from './boot-lab.ts'
import { ingestedBytes, skipLab } from './containerd-lab.ts'

const mebibyte = 2 ** 20
const releases = (await containerdReleases()).filter(({ series }) => series !== '1.6')

describe('the boot entry', { skip: skipLab || skipWithoutNamespaces() }, () => {
  let boot: BootLab
  before(async () => {
    boot = await startBootLab(13)
  })
  afterEach(() => limitServing('10gbit'))
  after(() => boot?.[Symbol.asyncDispose]())

  const limitServing = (rate: string) => boot.network.setRate(1, rate, 'outbound')

  /** The serving node forgets which addresses it has sent to the registry. */
  async function restartServing(): Promise<void> {
    await boot.serving.starling.kill()
    await boot.serving.starling.start()
    await boot.lab.cluster.waitWhole()
  }

  /** Starts a pull, and resolves in the middle of its layer. */
  async function midTransfer(node: NewNode) {
    const image = await boot.seed('open', [8 * mebibyte])
    await limitServing('16mbit')
    const pull = node.pull(image.name)
    pull.catch(() => {})
    const layer = image.layers[0]?.digest ?? assert.fail()
    await eventually(async () => (await ingestedBytes(node.containerd, layer)) > 0, {
      ...waiting,
      intervalMs: 20,
    })
    return { image, pull }
  }

  for (const release of releases)
    describe(`with containerd ${release.series}`, { skip: release.skip }, () => {
      const shapes = {
        'large layers': [12, 6, 4, 1].map((size) => size * mebibyte),
      }
      for (const [shape, layerBytes] of Object.entries(shapes))
        it(`delays none of ten pulls of ${shape} by over 10 s, behind a link of 10 Mbit/s`, async (t) => {
          await restartServing()
          await using machines = new AsyncDisposableStack()
          const nodes: NewNode[] = []
          for (let count = 0; count < 10; count++) nodes.push(machines.use(await boot.addNewNode(release)))
          async function pullOnAll(port: number) {
            const image = await boot.seed('open', layerBytes)
            for (const node of nodes)
              await node.useEntry(boot.keys.full, `${boot.serving.starling.address}:${port}`)
            await limitServing('10mbit')
            const pulls = await Promise.all(nodes.map((node) => node.pull(image.name)))
            for (const { id } of pulls) assert.equal(id, image.config.digest)
            const fromPeers = pulls.reduce(
              (sum, one) => sum + Math.max(0, image.sizeBytes - one.registryBytes),
              0,
            )
            return { fromPeers, slowestMs: Math.max(...pulls.map(({ tookMs }) => tookMs)) }
          }
          const control = await pullOnAll(bootPort + 1)
          const { fromPeers, slowestMs } = await pullOnAll(bootPort)
          const lateMs = slowestMs - control.slowestMs
          t.diagnostic(
            `${fromPeers} bytes from the serving node; ${Math.round(lateMs)} ms after ${Math.round(control.slowestMs)} ms`,
          )
          const totalBytes = nodes.length * layerBytes.reduce((sum, bytes) => sum + bytes)
          assert.ok(fromPeers > 0 && fromPeers < totalBytes / 2, `${fromPeers} bytes`)
          // The link carries 12.5 MB in 10 s. A busy machine starts the pulls at different times, and so uses it for longer.
          measure(`data over the slow link, ${shape}, containerd ${release.series} (bytes)`, fromPeers, {
            below: 12.5e6,
          })
          measure(`delay of ten new nodes, ${shape}, containerd ${release.series} (ms)`, lateMs, {
            atMost: 10_000,
          })
        })

      it('lets the pull or its retry succeed after the serving node is killed', async (t) => {
        t.after(restartServing)
        await using node = await boot.addNewNode(release)
        const { image, pull } = await midTransfer(node)
        const killedMs = performance.now()
        await boot.serving.starling.kill()
        let needsRetry = false
        const { id } = await pull.catch(() => {
          needsRetry = true
          return node.pull(image.name)
        })
        assert.equal(id, image.config.digest)
        t.diagnostic(`retry: ${needsRetry}; done after ${Math.round(performance.now() - killedMs)} ms`)
      })

      it("lets the retry succeed after the serving node is frozen, and containerd's progress timeout ends the pull", async (t) => {
        t.after(restartServing)
        await using node = await boot.addNewNode(release, '15s')
        const { image, pull } = await midTransfer(node)
        const frozenMs = performance.now()
        boot.serving.starling.pause()
        await assert.rejects(pull)
        const failedMs = performance.now() - frozenMs
        const { id, tookMs } = await node.pull(image.name)
        assert.equal(id, image.config.digest)
        t.diagnostic(`failed after ${Math.round(failedMs)} ms; the retry took ${Math.round(tookMs)} ms`)
      })

      it("keeps serving after the members' CAs are replaced", async () => {
        await using node = await boot.addNewNode(release)
        const { cluster } = boot.lab
        for (const { starling } of boot.lab.nodes) await starling.stop()
        for (const dir of [cluster.trustDir, ...cluster.nodes.map((one) => join(one.dir, 'data'))])
          await rm(dir, { recursive: true })
        const nodes = cluster.nodes.map(({ name, address }) => ({ name, addresses: [address] }))
        await initTrust({ dir: cluster.trustDir, nodes })
        for (const starling of cluster.nodes) {
          await starling.start()
          await starling.cli('configure')
        }
        await cluster.waitWhole()
        const image = await boot.seed('open')
        assert.ok((await node.pull(image.name)).registryBytes < image.sizeBytes)
      })
    })
})
