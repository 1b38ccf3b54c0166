import { randomUUID } from 'node:crypto'
import { rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { keptNamespace } from '../../lib/base/core/kept-image.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { mountDisk } from '../robustness/disk.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import type { TestImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { type LabNode, startLab } from './containerd-lab.ts'

export const waiting = { timeoutMs: 120_000, intervalMs: 250 }

/** Nodes with the installer's settings. Each has its own disk, by default of 1 GiB, so that the host's free space makes no difference. */
export async function startKeepLab(
  undo: AsyncDisposableStack,
  options: Parameters<typeof startLab>[0] & { diskBytes?: number } = {},
) {
  const { path } = undo.use(await tempFolder('keep'))
  const diskOf = (index: number) => join(path, String(index))
  for (let index = 0; index < (options.nodes ?? 3); index++)
    await mountDisk(diskOf(index), undo, options.diskBytes)
  // The nodes stand for Kubernetes nodes, although they have no kubelet.
  const settings = { keepUsed: { enabled: true }, public: { duringOutage: false } }
  const lab = await startLab({
    cri: true,
    diskOf,
    configure: (config) => ({ ...config, ...settings }),
    ...options,
  })
  return { ...undo.use(lab), diskOf }
}

/** Creates and deletes a container, like the shortest job. */
export async function runBriefly(
  { containerd }: LabNode,
  name: string,
  snapshotter = 'native',
): Promise<void> {
  const id = randomUUID()
  await containerd.ctr('containers', 'create', `--snapshotter=${snapshotter}`, name, id, '/none')
  await containerd.ctr('containers', 'rm', id)
}

/** Removes every image, as the kubelet does with the unused ones. */
export async function collectImages({ containerd }: LabNode): Promise<void> {
  using cri = openCri(containerd.socket)
  for (const { id } of await cri.images()) await cri.removeImage(id)
  await containerd.collect()
}

/** The names, leases and blobs in the namespace of kept copies. */
export async function keptObjects({ containerd }: Pick<LabNode, 'containerd'>): Promise<string[]> {
  const lists = ['images', 'leases', 'content'].map((kind) =>
    containerd.ctr('--namespace', keptNamespace, kind, 'ls', '-q'),
  )
  return (await Promise.all(lists)).join('\n').split('\n').filter(Boolean)
}

/** Waits until a node sees this many kept copies, and returns the names of their nodes. */
export async function waitKept(
  node: ClusterNode,
  image: TestImage,
  copies: number,
): Promise<readonly string[]> {
  const keepers = async () => {
    const images = await node.ops<ImageView[]>('images')
    const names = images.find(({ digest }) => digest === image.root.digest)?.kept?.by ?? []
    return names.length === copies ? names : undefined
  }
  return eventually(keepers, { ...waiting, what: `${node.name} sees ${copies} kept copies` })
}

/** Fills a disk from `startKeepLab` up to a percentage, until the result is disposed. */
export async function fillTo(disk: string, percent: number): Promise<AsyncDisposable> {
  const filler = join(disk, 'filler')
  const { bavail, blocks, bsize } = await statfs(disk)
  await runOrFail('fallocate', [
    '--length',
    String(Math.floor((bavail - blocks * (1 - percent / 100)) * bsize)),
    filler,
  ])
  return { [Symbol.asyncDispose]: () => rm(filler) }
}

export const starlingOn = ({ starling }: LabNode, ...args: string[]) =>
  runOrFail(process.execPath, [starlingBin, ...args, '--config', starling.configFile])
