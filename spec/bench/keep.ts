import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { registry } from '../integration/containerd-lab.ts'
import { startKeepLab } from '../integration/keep-lab.ts'
import { builtBin } from '../support/built.ts'
import { editConfig } from '../support/cluster/joined-nodes.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import type { Benchmark, Table } from './benchmark.ts'
import { ciNode } from './keep/ci-node.ts'
import { planning } from './keep/planning.ts'
import { mib } from './support/bench-lab.ts'
import { residentBytes, threadCpuMs } from './support/process-usage.ts'
import { round } from './support/statistics.ts'

const limits = { memoryMib: 10, cpuPercent: 0.3 }
/** A node returns the memory of a burst within a minute. */
const settleMs = 75_000
const startTimeoutMs = 180_000
const sampleMs = 45_000

/** Two nodes keep every image, of which the first has a container each. */
async function idle(log: (line: string) => void, count: number): Promise<Table> {
  await using undo = new AsyncDisposableStack()
  const configure = (config: object) => ({ ...config, public: { repositories: [registry] } })
  const lab = await startKeepLab(undo, { nodes: 2, started: 0, bin: await builtBin(), configure })
  const nodes = lab.nodes.map(({ starling }) => starling)
  const { containerd } = lab.node(0)
  const layers = Array(3).fill({ sizeBytes: 100 })
  const base = await buildImage({ seed: 'base', layers })
  const images = await Array.fromAsync({ length: count }, async (_, index) => ({
    name: `${registry}/team/app-${index % 100}:${index}`,
    image: await buildImage({ seed: `${index}`, base, layers }),
  }))
  const archive = join(lab.cluster.dir, 'images.tar')
  await writeOciArchive(archive, images)
  await containerd.ctr('images', 'import', '--local', '--no-unpack', archive)
  for (const [index, { name }] of images.entries())
    await containerd.ctr('containers', 'create', '--snapshotter=native', name, `c${index}`, '/none')

  async function sample(state: string) {
    await delay(settleMs)
    const cpuMs = nodes.map(({ pid = 0 }) => threadCpuMs(pid))
    await delay(sampleMs)
    const figures = nodes.map(({ pid = 0 }, index) => ({
      state,
      node: index === 0 ? 'has the images' : 'has only copies',
      memoryMib: round(residentBytes(pid, 'RssAnon') / mib, 1),
      cpuPercent: round((100 * (threadCpuMs(pid) - (cpuMs[index] ?? 0))) / sampleMs, 2),
    }))
    log(JSON.stringify(figures))
    return figures
  }

  await Promise.all(nodes.map((node) => node.start(startTimeoutMs)))
  const off = await sample('off')
  const startedMs = performance.now()
  for (const node of nodes) await editConfig(node, (config) => ({ ...config, keepUsed: { enabled: true } }))
  for (const node of nodes)
    await eventually(async () => (await node.metric('starling_kept_copies')) === count, {
      timeoutMs: 1_800_000,
      intervalMs: 2000,
    })
  log(`both nodes have all copies after ${round((performance.now() - startedMs) / 1000)} s`)
  const copied = await sample('on, after copying')
  await Promise.all(nodes.map((node) => node.stop().then(() => node.start(startTimeoutMs))))
  const on = await sample('on')
  const misses = [...on, ...copied].flatMap((figures) =>
    (['memoryMib', 'cpuPercent'] as const).flatMap((key) => {
      const added = figures[key] - (off.find(({ node }) => node === figures.node)?.[key] ?? 0)
      return added > limits[key]
        ? `${figures.state}: ${key} rises by ${round(added, 2)} on the node that ${figures.node}`
        : []
    }),
  )
  return {
    part: 'idle',
    columns: ['keepUsed', 'node', 'anonymous memory (MiB)', 'CPU (% of a core)'],
    rows: [...off, ...on, ...copied].map(Object.values),
    notes: [`${count} images of six layers. "off" and "on" follow a restart.`],
    misses,
  }
}

export const keep: Benchmark = {
  name: 'keep',
  title: 'The cost of kept images to an idle node and a CI node, and of planning them in a large cluster',
  parts: ['idle', 'ci', 'planning'],
  async run(log, { quick, parts = ['idle', 'planning'] }) {
    return [
      ...(parts.includes('idle') ? [await idle(log, quick ? 20 : 500)] : []),
      ...(parts.includes('ci') ? [await ciNode(log, quick ? [20] : [20, 1800, 10_000])] : []),
      ...(parts.includes('planning') ? [await planning()] : []),
    ]
  },
}
