import { glob, readFile, stat } from 'node:fs/promises'
import { type LazyLab, startLazyLab } from '../integration/lazy-lab.ts'
import { newestContainerd } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { programFiles } from '../support/program-files.ts'
import { findProgram } from '../support/requirements.ts'
import { skipWithoutSoci } from '../support/soci.ts'
import type { TarFile } from '../support/tar.ts'
import type { Benchmark, Table } from './benchmark.ts'
import { mib } from './support/bench-lab.ts'
import { cpuSeconds, endedChildrenCpuSeconds } from './support/process-usage.ts'
import { median, round } from './support/statistics.ts'

const python = '/usr/bin/python3'
const extraLayers = 4

/** This machine's files under a pattern, up to a total size. */
async function hostFiles(pattern: string, maxBytes: number): Promise<TarFile[]> {
  const files: TarFile[] = []
  let leftBytes = maxBytes
  for (const path of (await Array.fromAsync(glob(pattern))).sort()) {
    const stats = await stat(path).catch(() => undefined)
    if (stats?.isFile() !== true || stats.size > leftBytes) continue
    leftBytes -= stats.size
    const bytes = await readFile(path)
    files.push({ name: path.slice(1), sizeBytes: bytes.length, bytes: () => [bytes] })
  }
  return files
}

/** This machine's Python, and layers of its libraries that the program does not read. */
export async function pythonImage(layerBytes: number): Promise<PlatformImage> {
  const own = [
    ...(await programFiles(python.slice(1), python)),
    ...(await hostFiles('/usr/lib/python3.*/**', 64 * mib)),
  ]
  const others = (await hostFiles('/usr/lib/*-linux-gnu/**', extraLayers * layerBytes)).map((file) => ({
    ...file,
    name: `opt/${file.name}`,
  }))
  const extra = Array.from({ length: extraLayers }, (_, layer) =>
    others.filter((_, index) => index % extraLayers === layer),
  )
  return buildImage({
    seed: 'python',
    layers: [own, ...extra].map((files) => ({ sizeBytes: 0, gzip: true, files })),
  })
}

/** Pulls an image through CRI, runs Python in it, and removes it. Returns the seconds, CPU seconds and MiB from the peer. */
export async function startOnce(
  scene: LazyLab,
  name: string,
  snapshotter: string,
  daemons: readonly number[],
) {
  const { containerd, starling } = scene.reader
  const pids = [containerd.pid(), starling.pid, scene.holder.starling.pid, ...daemons]
  const cpu = () =>
    pids.reduce(
      (sum: number, pid) => sum + cpuSeconds(pid ?? 0) + endedChildrenCpuSeconds(pid),
      endedChildrenCpuSeconds(),
    )
  const received = () =>
    starling.logs().reduce((sum, { source, bytes }) => sum + (source === 'peer' ? Number(bytes) : 0), 0)
  using cri = openCri(containerd.socket, 600_000)
  const before = { bytes: received(), cpu: cpu(), ms: performance.now() }
  await cri.pull(name)
  const program = [python, '-c', 'import json; print(json.dumps("started"))']
  const output = await containerd.ctr(
    'run',
    '--rm',
    '--snapshotter',
    snapshotter,
    name,
    `bench-${process.pid}`,
    ...program,
  )
  const result = [
    (performance.now() - before.ms) / 1000,
    cpu() - before.cpu,
    (received() - before.bytes) / mib,
  ]
  if (!output.includes('started')) throw new Error(`Python printed ${output}`)
  await cri.removeImage(name)
  const isGone = async () =>
    (await containerd.ctr('snapshots', '--snapshotter', snapshotter, 'ls')).trim().split('\n').length === 1
  await eventually(isGone, { timeoutMs: 120_000, intervalMs: 500, what: 'the snapshots are removed' })
  return result
}

export const start: Benchmark = {
  name: 'start',
  title: 'Time from a pull to the end of a short Python program, with and without lazy pulls',
  async run(log, { quick, rounds = quick ? 1 : 3 }): Promise<Table> {
    const missing = await skipWithoutSoci()
    if (missing) throw new Error(missing)
    const image = await pythonImage((quick ? 16 : 140) * mib)
    await using scene = await startLazyLab()
    // The background copy follows the start, and would reach into the next round.
    await scene.useTransfer({ lazyPulls: true, lazyMaxDiskPercent: 0 })
    const name = await scene.publish('python:3', image)
    const rows: (string | number)[][] = []
    async function measure(title: string, prepare: () => Promise<unknown>, snapshotter = 'overlayfs') {
      const results: number[][] = []
      for (let index = 0; index < rounds; index++) {
        const daemon = await prepare()
        results.push(await startOnce(scene, name, snapshotter, typeof daemon === 'number' ? [daemon] : []))
        log(`${title}: ${results.at(-1)?.map((value) => round(value))}`)
      }
      rows.push([
        title,
        ...[0, 1, 2].map((column) => round(median(results.map((one) => one[column] ?? 0)), 1)),
      ])
    }
    await measure('Default settings', () => scene.useSettings({}))
    await measure('Lazy pull with SOCI', () => scene.useSoci(), 'soci')
    const sizeMib = round(image.layers.reduce((sum, { size }) => sum + size, 0) / mib, 0)
    const tools = ['igzip', 'unpigz'].filter((tool) => findProgram(tool) !== undefined)
    return {
      columns: ['Variant', 'Time (s)', 'CPU (s)', 'From the peer (MiB)'],
      rows,
      notes: [
        `Medians of ${rounds} rounds, without the background copy of a lazy pull. The image has ${image.layers.length} layers and ${sizeMib} MiB as gzip. Containerd is ${(await newestContainerd()).version}; a newer one on PATH is used instead. External decompressors on PATH: ${tools.join(', ') || 'none'}.`,
      ],
    }
  },
}
