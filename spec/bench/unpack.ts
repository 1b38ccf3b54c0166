import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { delimiter } from 'node:path'
import { parse, stringify } from 'smol-toml'
import { criPlugins } from '../../lib/adapters/containerd-config/cri-settings.ts'
import { unpackLines } from '../../lib/adapters/containerd-config/unpack-advice.ts'
import { type LabNode, registry, startLab, waitHolders, waitStore } from '../integration/containerd-lab.ts'
import { builtBin } from '../support/built.ts'
import { fastestSnapshotter } from '../support/containerd.ts'
import { fetchPrograms, newestContainerd, releasePath } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { testCache } from '../support/test-cache.ts'
import type { Benchmark } from './benchmark.ts'
import { pythonImage } from './start.ts'
import { mib } from './support/bench-lab.ts'
import { cpuSeconds, endedChildrenCpuSeconds } from './support/process-usage.ts'
import { median, round } from './support/statistics.ts'

interface Variant {
  readonly decoder: 'built-in' | 'pigz' | 'igzip'
  /** Uses the transfer service. Otherwise CRI pulls locally, as on K3s, RKE2, Talos, EKS and kind. */
  readonly isParallel: boolean
}

const variants: readonly Variant[] = [
  { decoder: 'built-in', isParallel: false },
  { decoder: 'pigz', isParallel: false },
  { decoder: 'igzip', isParallel: false },
  { decoder: 'built-in', isParallel: true },
  { decoder: 'igzip', isParallel: true },
]

/** The decoders are not installed, because every other test's containerd would then use them. */
const decodersDir = testCache('gzip-decoders')

async function useVariant({ containerd, starling }: LabNode, { isParallel }: Variant): Promise<void> {
  const settings = parse(await readFile(containerd.configFile, 'utf8')) as { plugins: Record<string, object> }
  const [plugin, values] = isParallel
    ? ['io.containerd.transfer.v1.local', { max_concurrent_unpacks: 3 }]
    : [criPlugins.images, { use_local_image_pull: true }]
  settings.plugins[plugin] = { ...settings.plugins[plugin], ...values }
  await writeFile(containerd.configFile, stringify(settings))
  await containerd.restart()
  await waitStore(starling)
}

/** Pulls an image through CRI, and removes it again. */
async function pullOnce({ containerd }: LabNode, name: string) {
  const pid = containerd.pid() ?? 0
  const sample = () => ({
    ms: performance.now(),
    own: cpuSeconds(pid),
    children: endedChildrenCpuSeconds(pid),
  })
  using cri = openCri(containerd.socket, 600_000)
  const before = sample()
  await cri.pull(name)
  const after = sample()
  await cri.removeImage(name)
  const isGone = async () => {
    await containerd.collect()
    const snapshots = await containerd.ctr('snapshots', '--snapshotter', 'overlayfs', 'ls')
    return snapshots.trim().split('\n').length === 1 && (await containerd.ctr('content', 'ls', '-q')) === ''
  }
  await eventually(isGone, { timeoutMs: 120_000, intervalMs: 500, what: 'the image is removed' })
  return {
    seconds: (after.ms - before.ms) / 1000,
    containerdCpu: after.own - before.own,
    decoderCpu: after.children - before.children,
  }
}

const peerBytes = ({ starling }: LabNode) =>
  starling.logs().reduce((sum, { source, bytes }) => sum + (source === 'peer' ? Number(bytes) : 0), 0)

export const unpack: Benchmark = {
  name: 'unpack',
  title: 'One pull from a peer, with each gzip decoder of containerd and with parallel unpacking',
  async run(log, { quick, rounds = quick ? 1 : 5 }) {
    const release = await newestContainerd()
    const [major = 0, minor = 0, patch] = release.version?.split('.').map(Number) ?? []
    if (major < 2 || fastestSnapshotter() !== 'overlayfs') throw new Error('needs containerd 2 and overlayfs')
    const allowsParallel = unpackLines([], [major, minor], patch).length > 0
    const used = variants.filter(({ isParallel }) => allowsParallel || !isParallel)
    if (!existsSync(decodersDir)) await fetchPrograms(['isal', 'libisal2', 'pigz'], 'bookworm', decodersDir)
    const image = await pythonImage((quick ? 8 : 140) * mib)
    const sizeBytes = image.layers.reduce((sum, { size }) => sum + size, 0)
    // Each variant has its own node, so that the rounds can alternate. The last node is the holder.
    await using lab = await startLab({
      nodes: used.length + 1,
      cri: true,
      snapshotter: 'overlayfs',
      bin: await builtBin(),
      // A trial would download a layer from the registry.
      configure: (config) => ({ ...config, transfer: { metered: true } }),
      envOf: (index) => ({
        PATH: `${decodersDir}${delimiter}${releasePath(release)}`,
        LD_LIBRARY_PATH: decodersDir,
        CONTAINERD_DISABLE_IGZIP: String(used[index]?.decoder !== 'igzip'),
        CONTAINERD_DISABLE_PIGZ: String(used[index]?.decoder !== 'pigz'),
      }),
    })
    const name = `${registry}/python:3`
    await lab.upstream.store('python', '3', image)
    await lab.fetch(used.length, name)
    const readers = used.map((variant, index) => ({
      ...variant,
      node: lab.node(index),
      title: `${variant.decoder}, ${variant.isParallel ? 'parallel' : 'serial'}`,
      pulls: [] as Awaited<ReturnType<typeof pullOnce>>[],
    }))
    for (const reader of readers) await useVariant(reader.node, reader)
    for (let turn = 0; turn < rounds; turn++) {
      for (const { node, title, pulls } of readers) {
        await waitHolders(node.starling, name, [lab.node(used.length).starling.name])
        const pull = await pullOnce(node, name)
        pulls.push(pull)
        log(`${title}: ${round(pull.seconds)} s`)
      }
    }
    return {
      columns: [
        'Decoder',
        'Unpacking',
        'Median (s)',
        'Fastest (s)',
        'Slowest (s)',
        'containerd and decoder (CPU s)',
      ],
      rows: readers.map(({ decoder, isParallel, pulls }) => {
        const times = pulls.map(({ seconds }) => seconds)
        const cpu = median(pulls.map(({ containerdCpu, decoderCpu }) => containerdCpu + decoderCpu))
        const figures = [median(times), Math.min(...times), Math.max(...times), cpu]
        return [decoder, isParallel ? 'parallel' : 'serial', ...figures.map((figure) => round(figure, 1))]
      }),
      misses: readers.flatMap(({ node, title, decoder, pulls }) => [
        ...(peerBytes(node) < rounds * sizeBytes ? [`${title}: some layers did not come from the peer`] : []),
        ...(pulls.some(({ decoderCpu }) => decoderCpu > 0 === (decoder === 'built-in'))
          ? [`${title}: containerd used another decoder`]
          : []),
      ]),
      notes: [
        `${rounds} alternating rounds of a CRI pull with containerd ${release.version}. The image has ${image.layers.length} layers of this machine's files, and ${round(sizeBytes / mib, 0)} MiB as gzip.`,
        ...(allowsParallel ? [] : ['Parallel unpacking needs containerd 2.2.4, 2.3.1 or later on PATH.']),
      ],
    }
  },
}
