import assert from 'node:assert/strict'
import { mkdir, rm, statfs, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ListedImport } from '../../lib/images/import/cluster/client.ts'
import { importsClient } from '../../lib/images/import/cluster/client.ts'
import { openCri } from '../support/cri/client.ts'
import { fakeKubectl } from '../support/fake-kubectl.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage, type ImageSpec, type PlatformImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { type LabNode, registry, startLab } from './containerd-lab.ts'

export const name = `${registry}/team/app:dev`
export const nameOf = ({ starling }: LabNode) => starling.name
export type ImportLab = Awaited<ReturnType<typeof startImportLab>>

export async function pull({ containerd }: LabNode, reference = name): Promise<string> {
  using cri = openCri(containerd.socket)
  return await cri.pull(reference)
}

/** The image ID that a pod with `IfNotPresent` would run. */
export async function localId({ containerd }: LabNode, reference = name): Promise<string | undefined> {
  using cri = openCri(containerd.socket)
  return (await cri.images()).find(({ repoTags }) => repoTags.includes(reference))?.id
}

export async function listImports({ starling }: LabNode): Promise<ListedImport[]> {
  return (await importsClient(starling.opsSocket).list()).imports
}

type ImportLabOptions = Parameters<typeof startLab>[0] & {
  readonly smallNodes?: readonly number[]
  readonly smallMib?: number
}

/** Three nodes with the real plugin, and a registry that requires credentials. By default, the last node has a disk of 40 MiB. */
export async function startImportLab(
  undo: AsyncDisposableStack,
  { smallNodes = [2], smallMib = 40, ...options }: ImportLabOptions = {},
) {
  const dir = undo.use(await tempFolder('import')).path
  const smallDiskOf = (index: number) => (smallNodes.includes(index) ? join(dir, `d${index}`) : undefined)
  for (const disk of smallNodes.flatMap((index) => smallDiskOf(index) ?? [])) {
    await mkdir(disk)
    await runOrFail('mount', ['-t', 'tmpfs', '-o', `size=${smallMib}m`, 'none', disk])
    undo.defer(async () => void (await runOrFail('umount', ['--lazy', disk])))
  }
  const lab = undo.use(
    await startLab({
      ...options,
      cri: true,
      envOf: (index) => ({ ...options.envOf?.(index), STARLING_IMPORTS_DIR: join(dir, 'bin', 'config-map') }),
      registryKind: 'token',
      diskOf: smallDiskOf,
    }),
  )
  const diskOf = (node: LabNode) => smallDiskOf(lab.nodes.indexOf(node)) ?? node.starling.dir

  async function updatePods() {
    const pods = lab.nodes.map(
      ({ starling }) => `${starling.name}) config=${starling.configFile} bin=${starling.bin} ;;`,
    )
    // As in a pod, the command outlives kubectl.
    const starling = `case $pod in ${pods.join(' ')} esac; command=$2; shift 2
      ${process.execPath} $bin plugin $command --config $config "$@"`
    const updated = await fakeKubectl(join(dir, 'bin'), starling)
    const { true: up = [], false: down = [] } = Object.groupBy(
      lab.nodes,
      (node) => `${node.starling.running}`,
    )
    await updated.setPods(up.map(nameOf), down.map(nameOf))
    return updated
  }
  const kubectl = await updatePods()
  const base = await buildImage({ seed: 'base', layers: [{ sizeBytes: 100_000 }] })

  async function archive(seed: string, as = name, more: Partial<ImageSpec> = {}) {
    const image = await buildImage({ seed, base, layers: [{ sizeBytes: 2_000_000 }], ...more })
    const file = join(dir, `${seed}'s archive.tar`)
    await writeOciArchive(file, [{ name: as, image }])
    return { file, image }
  }

  async function succeed(...args: string[]) {
    const { code, stdout, stderr } = await kubectl.plugin(...args, '-o', 'json')
    assert.equal(code, 0, stderr)
    return { ...JSON.parse(stdout), stderr }
  }

  /** The nodes on which the kubelet would see the image as pinned. */
  async function pinnedOn({ config }: PlatformImage): Promise<string[]> {
    const nodes = []
    for (const node of lab.nodes) {
      using cri = openCri(node.containerd.socket)
      if ((await cri.images()).some(({ id, pinned }) => pinned && id === config.digest))
        nodes.push(nameOf(node))
    }
    return nodes
  }

  /** Starts or stops a node's pod. */
  async function setRunning({ starling }: LabNode, isRunning: boolean): Promise<void> {
    if (starling.running !== isRunning) await (isRunning ? starling.start() : starling.stop())
    await updatePods()
  }

  /** Leaves a node stopped, without images or entries. */
  async function wipe(node: LabNode): Promise<void> {
    await setRunning(node, false)
    const names = (await node.containerd.ctr('images', 'ls', '-q')).split('\n').filter(Boolean)
    if (names.length > 0) await node.containerd.ctr('images', 'rm', '--sync', ...names)
    await rm(join(diskOf(node), 'data', 'imports.json'), {
      force: true,
    })
  }

  /** Fills a small disk until a share of it is in use. Disposing the result frees the space. */
  async function fill(node: LabNode, usedShare: number): Promise<AsyncDisposable> {
    const file = join(diskOf(node), 'filler')
    const { bavail, blocks, bsize } = await statfs(diskOf(node))
    await writeFile(file, Buffer.alloc(Math.max(0, Math.floor(bavail - blocks * (1 - usedShare))) * bsize), {
      flag: 'a',
    })
    return { [Symbol.asyncDispose]: () => rm(file, { force: true }) }
  }

  return { dir, diskOf, fill, lab, kubectl, archive, succeed, pinnedOn, setRunning, wipe }
}
