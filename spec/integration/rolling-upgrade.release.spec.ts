import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { builtBin } from '../support/built.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { waitHolders, waitState } from '../support/cluster/views.ts'
import { withCluster } from '../support/cluster.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings } from '../support/installed.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { type LabNode, madeUp, registry, skipLab, startLab } from './containerd-lab.ts'
import { startTokenRegistry } from './private-lab.ts'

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
    // These nodes have no registry, so they serve every image and tag from their peers.
    const configure = (config: object) => ({ ...config, private: [], resolveTags: true })
    await withCluster({ nodes: 6, bin: released, configure }, async ({ nodes, node, trustDir }) => {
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

/** Three nodes of the last release, with containerd. The repositories under `team` are private. */
async function startUpgradeLab(t: TestContext, settings: object) {
  const [released, current] = [await releasedBin(), await builtBin()]
  const undo = new AsyncDisposableStack()
  t.after(() => undo.disposeAsync())
  const configure = (config: object) => ({ ...config, ...settings, manageHosts: true })
  const lab = undo.use(await startLab({ cri: true, bin: released, configure }))
  const front = undo.use(await startTokenRegistry(lab))
  for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, front.host)
  const build = (seed: string) => buildImage({ seed, layers: [{ sizeBytes: 10_000 }] })
  const failures: string[] = []
  let images = 0

  async function expectPull(node: LabNode, name: string, { config }: PlatformImage, secret?: PullSecret) {
    using cri = openCri(node.containerd.socket)
    const version = node.starling.bin === current ? 'current' : 'released'
    const id = await cri.pull(name, secret).catch(String)
    if (id !== config.digest) failures.push(`${name} on ${node.starling.name} (${version}): ${id}`)
  }

  async function pullNewImages(): Promise<void> {
    for (const [repository, secret] of [['open/app'], ['team/app', pullSecret]] as const) {
      const target = `${repository}:${images++}`
      const image = await build(target)
      await lab.push(target, image)
      await Promise.all(lab.nodes.map((node) => expectPull(node, `${registry}/${target}`, image, secret)))
    }
  }

  /** Imports an image on each node, under a fictitious registry. The returned function pulls each one on the next node. */
  async function importImages(): Promise<() => Promise<void>> {
    const pulls: (() => Promise<void>)[] = []
    for (const [index, holder] of lab.nodes.entries()) {
      const [name, other] = [`${madeUp}/app:${images++}`, lab.node((index + 1) % lab.nodes.length)]
      const image = await build(name)
      await lab.import(index, name, image)
      pulls.push(async () => {
        await waitHolders([other.starling], name, [holder.starling], withinMs)
        await expectPull(other, name, image)
      })
    }
    return async () => void (await Promise.all(pulls.map((pull) => pull())))
  }

  /** Restarts one node at a time with another program, while all nodes pull from the registry. */
  async function rollOut(bin: string, afterEach = async () => {}): Promise<void> {
    for (const { starling } of lab.nodes) {
      let isRestarting = true
      const restart = async () => {
        await starling.stop()
        starling.bin = bin
        await starling.start()
        await lab.cluster.waitWhole()
      }
      const keepPulling = async () => {
        while (isRestarting) await pullNewImages()
        await pullNewImages()
      }
      await Promise.all([keepPulling(), restart().finally(() => (isRestarting = false))])
      await afterEach()
    }
  }
  return { released, current, failures, importImages, rollOut }
}

describe('a rolling upgrade and its rollback', { skip: skipLab || skipWithoutReleased() }, () => {
  for (const [title, settings] of [
    ["with the installer's settings", installedSettings],
    ["with each version's defaults", { private: undefined, resolveTags: undefined }],
  ] as const)
    it(`fail no pull, also of an import, ${title}`, async (t) => {
      const { released, current, failures, importImages, rollOut } = await startUpgradeLab(t, settings)
      let pullImports = await importImages()
      for (const bin of [current, released])
        await rollOut(bin, async () => {
          await pullImports()
          pullImports = await importImages()
        })
      assert.deepEqual(failures, [])
    })
})
