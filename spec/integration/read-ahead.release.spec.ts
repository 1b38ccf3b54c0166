import assert from 'node:assert/strict'
import { tmpdir } from 'node:os'
import { after, before, describe, it } from 'node:test'
import { createSpoolFile } from '../../lib/mirror/wiring/read-ahead.ts'
import { readmeSettings } from '../robustness/testbed.ts'
import { spoolsOf } from '../support/cluster/spools.ts'
import { fastestSnapshotter } from '../support/containerd.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { realisticImage } from '../support/realistic-image.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { digestOnDisk, type Lab, type LabNode, registry, skipLab, startLab } from './containerd-lab.ts'
import { kubeletPull } from './cri-rollout.ts'
import { mib, rightEverywhere, sharedCopies } from './flights-lab.ts'

async function skipWithoutSpace(): Promise<string | false> {
  await using directory = await tempFolder()
  const file = await createSpoolFile(directory.path, 1024 * mib)
  file?.close()
  return file === undefined && `${tmpdir()} is in memory, or nearly full`
}

const skip = skipLab || (await containerdReleases()).at(-1)?.skip || (await skipWithoutSpace())

describe('followers that read a private image ahead', { skip }, () => {
  let lab: Lab
  before(async () => {
    lab = await startLab({
      cri: true,
      registryKind: 'token',
      snapshotter: fastestSnapshotter(),
      configure: (config) => ({
        ...config,
        ...readmeSettings,
        registry: { ...(config.registry as object), workers: 2 },
      }),
    })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  /**
   * Starts a pull on the first node, and waits until that node leads it. The download is slow until `speedUpWithSpools`,
   * because a busy disk can delay a follower's start by seconds, and a finished download leaves nothing to read ahead.
   */
  async function lead(seed: string) {
    const image = await realisticImage({ seed, layerCount: 9, sizes: 'even', sizeBytes: 45 * mib })
    const name = `${registry}/team/app:${seed}`
    await lab.push(`team/app:${seed}`, image)
    lab.upstream.forget()
    lab.proxy.setRate(2 * mib)
    const leading = kubeletPull(lab.node(0), name)
    await eventually(async () => ((await lab.node(0).starling.metric('starling_flights', 'lead')) ?? 0) > 3, {
      timeoutMs: 30_000,
      intervalMs: 50,
    })
    return { image, name, leading }
  }

  const untilSpools = (node: LabNode, exist: boolean) =>
    eventually(() => spoolsOf(node.starling).length > 0 === exist, {
      timeoutMs: 20_000,
      intervalMs: 50,
      what: `spools exist: ${exist}`,
    })

  async function speedUpWithSpools(...nodes: LabNode[]) {
    await Promise.all(nodes.map((node) => untilSpools(node, true)))
    lab.proxy.setRate(8 * mib)
  }

  it('share a download for two replicas each, log no failed request, and keep no file afterwards', async () => {
    const { image, name, leading } = await lead('shared')
    const followers = lab.nodes.slice(1)
    await Promise.all([
      leading,
      speedUpWithSpools(lab.node(1)),
      ...followers.map((node) => kubeletPull(node, name)),
      ...followers.map(async (node) => {
        await eventually(() => digestOnDisk(node.containerd, image.host.root.digest), {
          intervalMs: 20,
          timeoutMs: 30_000,
        })
        await kubeletPull(node, name)
      }),
    ])
    await rightEverywhere(lab.nodes, image.host)
    // A trial may repeat one of the nine layers.
    measure('copies with read-ahead', sharedCopies(lab, image.pulledBytes), { below: 1.15 })
    for (const node of followers) await untilSpools(node, false)
    for (const { starling } of lab.nodes)
      assert.deepEqual(
        (await starling.requestLog()).filter(({ level }) => level === 'warn'),
        [],
      )
  })

  it("finish after the leader's Starling is killed, and delete the files of a cancelled pull", async () => {
    const { image, name, leading } = await lead('faults')
    const [cancelled, other] = [lab.node(1), lab.node(2)]
    const pulls = Promise.all([leading, kubeletPull(other, name)])
    const cancellation = new AbortController()
    using cri = openCri(cancelled.containerd.socket)
    const failing = assert.rejects(cri.pull(name, cancelled.pullSecret, cancellation.signal))
    await speedUpWithSpools(cancelled, other)
    cancellation.abort()
    await lab.node(0).starling.kill()
    await Promise.all([failing, pulls, untilSpools(cancelled, false)])
    await rightEverywhere([other], image.host)
  })
})
