import { join } from 'node:path'
import { type Digest, digestHex } from '../../lib/base/core/digest.ts'
import { namespaceNetwork } from '../support/cluster/namespaces.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { runOrFail } from '../support/processes.ts'
import { type RealisticImageSpec, realisticImage } from '../support/realistic-image.ts'
import { registry, startLab, waitHolders } from './containerd-lab.ts'

export type BadHoldersLab = Awaited<ReturnType<typeof startBadHoldersLab>>

/** Three nodes in network namespaces that pull through CRI. Node 0 is the holder that tests damage or slow down. */
export async function startBadHoldersLab() {
  await using undo = new AsyncDisposableStack()
  const network = undo.use(await namespaceNetwork(3))
  const release = (await containerdReleases()).findLast(({ skip }) => skip === false)
  const lab = undo.use(await startLab({ network, cri: true, releaseOf: () => release }))
  const cleanup = undo.move()

  async function pull(index: number, name: string): Promise<void> {
    using cri = openCri(lab.node(index).containerd.socket)
    await cri.pull(name)
  }

  return {
    ...lab,
    network,
    pull,
    /** Pushes an image to the registry and pulls it onto `holders`. */
    async provide(spec: RealisticImageSpec, holders = [0]) {
      const image = await realisticImage(spec)
      const name = `${registry}/team/${spec.seed}:1`
      await lab.push(`team/${spec.seed}:1`, image)
      for (const index of holders) await pull(index, name)
      const names = holders.map((index) => lab.node(index).starling.name)
      for (const { starling } of lab.nodes) await waitHolders(starling, name, names)
      lab.upstream.forget()
      return { ...image, name }
    },
    /** Sets the speed of a node's uplink, in the notation of tc. */
    async throttle(index: number, rate: string) {
      const rule = `qdisc replace dev eth0 root tbf rate ${rate} burst 128kb latency 50ms`
      const [file, ...args] = network.commandFor(index, 'tc', rule.split(' '))
      await runOrFail(file, args)
    },
    fileOf: (digest: Digest, index = 0) =>
      join(lab.node(index).containerd.contentPath, 'blobs', 'sha256', digestHex(digest)),
    upstreamBytes: () => lab.upstream.requests().reduce((sum, { bytes }) => sum + bytes, 0),
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}
