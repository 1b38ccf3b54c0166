// Pre-pulls on small file systems, with a real containerd.

import assert from 'node:assert/strict'
import { statfsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { hasRootIn } from '../../lib/adapters/stores/containerd/snapshot-disk.ts'
import { readMounts } from '../../lib/base/system/mounts.ts'
import { mountDisk } from '../robustness/disk.ts'
import { skippedWithoutContainers } from '../support/container-probe.ts'
import { openCri } from '../support/cri/client.ts'
import { toolImage } from '../support/kube/images.ts'
import { buildImage, type LayerSpec } from '../support/oci-image.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { registry, skipLab, startLab } from './containerd-lab.ts'
import { fillTo } from './keep-lab.ts'

const mib = 2 ** 20
const zeros = (sizeMib: number): LayerSpec => ({ sizeBytes: sizeMib * mib, content: 'zeros', gzip: true })

function percentOf(path: string): number {
  const { bavail, blocks } = statfsSync(path)
  return 100 - (100 * bavail) / blocks
}

/** One node with disks of 512 MiB. Its snapshots have their own if `isSplit`. */
async function startNode(t: TestContext, snapshotter: 'native' | 'overlayfs', isSplit: boolean) {
  const undo = new AsyncDisposableStack()
  t.after(() => undo.disposeAsync())
  const dir = undo.use(await tempFolder('disk')).path
  const disk = join(dir, 'd')
  const snapshots = join(disk, 'cd', 'root', `io.containerd.snapshotter.v1.${snapshotter}`)
  for (const path of isSplit ? [disk, snapshots] : [disk]) await mountDisk(path, undo, 512 * mib)
  const lab = undo.use(
    await startLab({
      nodes: 1,
      cri: true,
      snapshotter,
      diskOf: () => disk,
      ...(!isSplit && { mirrors: ['*'], configure: (config) => ({ ...config, manageHosts: true }) }),
    }),
  )
  const { starling, containerd } = lab.node(0)
  const cri = undo.use(openCri(containerd.socket))

  /** Runs a command of `starling`, and measures the disk of the snapshots meanwhile. */
  async function run(...args: readonly string[]) {
    const before = percentOf(snapshots)
    let peak = before
    using _ = setInterval(() => {
      peak = Math.max(peak, percentOf(snapshots))
    }, 2)
    const { code, stdout, stderr } = await runToEnd(process.execPath, [
      starlingBin,
      ...args,
      '--config',
      starling.configFile,
    ])
    const after = percentOf(snapshots)
    t.diagnostic(`${args[0]}: ${[before, peak, after].map((one) => one.toFixed(1)).join(' %, ')} %`)
    return { code, output: stdout + stderr, isFreed: after < before + 1 }
  }

  async function spread(tag: string, layers: readonly LayerSpec[]) {
    await lab.push(`app:${tag}`, await buildImage({ seed: `${tag} ${layers.length}`, layers }))
    return run('spread', `${registry}/app:${tag}`, '--authority', join(lab.cluster.trustDir, 'ca'))
  }

  async function assertRefused(outcome: Awaited<ReturnType<typeof run>>, reason: RegExp, images = 0) {
    assert.match(outcome.output, reason)
    assert.deepEqual([outcome.code, outcome.isFreed, (await cri.images()).length], [1, true, images])
    assert.doesNotMatch(await containerd.ctr('leases', 'list'), /starling-(spread|import)/)
  }
  return { dir, disk, snapshots, lab, containerd, cri, spread, assertRefused }
}

for (const snapshotter of ['overlayfs', 'native'] as const)
  describe(`with the snapshotter ${snapshotter}`, { skip: skipLab }, () => {
    it("a pre-pull stops at the limit of the snapshots' own disk, and leaves nothing", async (t) => {
      const { snapshots, cri, spread, assertRefused } = await startNode(t, snapshotter, true)
      await fillTo(snapshots, 74)
      await assertRefused(await spread('estimated', [{ sizeBytes: 80 * mib, gzip: 'stored' }]), /--max-disk/)
      for (const sizeMib of [32, 80, 400])
        await assertRefused(await spread(`zeros-${sizeMib}`, [zeros(sizeMib)]), /snapshots.*--max-disk/s)
      assert.equal((await spread('moving', [zeros(8)])).code, 0)
      const before = await cri.images()
      await assertRefused(await spread('moving', [zeros(8), zeros(24)]), /--max-disk/, 1)
      assert.deepEqual(await cri.images(), before)
    })

    it('the first pre-pull of a registry under "*" stops at the limit', async (t) => {
      const { disk, spread, assertRefused } = await startNode(t, snapshotter, false)
      await fillTo(disk, 70)
      await assertRefused(await spread('first', [{ sizeBytes: 100 * mib, gzip: 'stored' }]), /--max-disk/)
    })

    it("a container's root shows the disk of the snapshots", async (t) => {
      const { dir, snapshots, lab, containerd } = await startNode(t, snapshotter, true)
      if (await skippedWithoutContainers(t, containerd, dir)) return
      const name = `${registry}/tools:1`
      await lab.import(0, name, await toolImage('cat', 'stat'))
      await runOrFail('mount', ['-o', `remount,size=${300 * mib}`, snapshots])
      const inside = (id: string, ...command: string[]) =>
        containerd.ctr(
          'run',
          '--rm',
          '--read-only',
          '--net-host',
          `--snapshotter=${snapshotter}`,
          name,
          id,
          ...command,
        )
      await writeFile(join(dir, 'mountinfo'), await inside('mounts', '/cat', '/proc/self/mountinfo'))
      assert.ok(hasRootIn(snapshots, await readMounts(join(dir, 'mountinfo'))))
      assert.equal(Number(await inside('size', '/stat', '-f', '-c%b', '/')), statfsSync(snapshots).blocks)
    })
  })

it('a pre-pull stops before its files use up the inodes', { skip: skipLab }, async (t) => {
  const { snapshots, spread, assertRefused } = await startNode(t, 'overlayfs', true)
  await runOrFail('mount', ['-o', 'remount,nr_inodes=5000', snapshots])
  const files = Array.from({ length: 4700 }, (_, index) => ({
    name: `f${index}`,
    sizeBytes: 0,
    bytes: () => [],
  }))
  await assertRefused(await spread('files', [{ sizeBytes: 0, gzip: true, files }]), /inodes/)
  assert.ok(statfsSync(snapshots).ffree > 4900)
})
