import { join } from 'node:path'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import type { SpreadView } from '../../lib/base/core/spread.ts'
import { type Lab, registry } from '../integration/containerd-lab.ts'
import { sentByUpstream, sizeOf } from '../integration/flights-lab.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { sleepingImage } from '../support/kube/images.ts'
import { runOrFail } from '../support/processes.ts'
import type { Benchmark } from './benchmark.ts'
import { mib, withLab } from './support/bench-lab.ts'
import { median, round } from './support/statistics.ts'

const ways = ['concurrent pulls', 'starling spread'] as const

interface Figures {
  /** Time until the last node has unpacked the image. */
  readonly seconds: number
  readonly copies: number
}

async function order(lab: Lab, name: string): Promise<void> {
  const node = createOpsClient(lab.node(0).starling.opsSocket, 30_000)
  const authority = join(lab.cluster.trustDir, 'ca')
  const given = { images: [name], authority, maxDiskPercent: 100 }
  const { id } = await node.admin<SpreadView>('spread-start', given)
  const view = await eventually(
    async () => {
      const now = await node.admin<SpreadView>('spread-show', { id })
      return now.state === 'running' ? undefined : now
    },
    { timeoutMs: 600_000, intervalMs: 100 },
  )
  if (view.state !== 'done') throw new Error(JSON.stringify(view))
}

async function pull(lab: Lab, name: string): Promise<void> {
  await Promise.all(
    lab.nodes.map(async ({ containerd }) => {
      using cri = openCri(containerd.socket)
      await cri.pull(name)
    }),
  )
}

async function measure(
  lab: Lab,
  way: (typeof ways)[number],
  tag: string,
  sizeBytes: number,
): Promise<Figures> {
  const target = `bench/spread:${tag}`
  const image = await sleepingImage(target, sizeBytes)
  await lab.push(target, image)
  await Promise.all(
    lab.nodes.map(async ({ containerd }) => {
      const images = (await containerd.ctr('images', 'ls', '-q')).split('\n').filter(Boolean)
      if (images.length > 0) await containerd.ctr('images', 'rm', '--sync', ...images)
    }),
  )
  lab.upstream.forget()
  const startedMs = performance.now()
  await (way === 'starling spread' ? order : pull)(lab, `${registry}/${target}`)
  const seconds = (performance.now() - startedMs) / 1000
  return { seconds, copies: sentByUpstream(lab) / sizeOf(image) }
}

/** Takes the link down and mounts the cgroups, which runc needs and `ip netns exec` hides from containerd. */
const cutOff = `ip link set eth0 down &&
grep " /sys/fs/cgroup" /proc/1/mounts | while read -r a b c d e; do mkdir -p $b; mount -t $c -o $d $a $b; done`

/** Starts a container on each node while no node has a network. */
async function startContainers({ nodes }: Lab, name: string): Promise<void> {
  const run = ['run', '--rm', '--net-host', '--snapshotter', 'overlayfs', name]
  await Promise.all(
    nodes.map(async ({ containerd }) => {
      const pid = `${containerd.pid()}`
      await runOrFail('nsenter', ['--mount', '--net', '--target', pid, 'sh', '-c', cutOff])
      // Container names must be unique across the machine.
      await containerd.ctr(...run, `pod-${pid}`, '/sleep', '0')
    }),
  )
}

/** The links have half the bandwidth of `slowLinks`, so that the network is the bottleneck rather than the CPUs. */
export const spread: Benchmark = {
  name: 'spread',
  title: 'A new image on eight nodes: concurrent pulls compared with starling spread',
  async run(log, { quick, rounds = quick ? 1 : 3 }) {
    const rates = { linkMbit: 100, upstreamMbit: 50 }
    const sizeBytes = (quick ? 12 : 200) * mib
    const found = new Map(ways.map((way) => [way, [] as Figures[]]))
    const nodes = quick ? 4 : 8
    await withLab({ nodes, rates }, async (lab) => {
      for (let index = 0; index < rounds; index++) {
        for (const way of ways) {
          const figures = await measure(lab, way, `${ways.indexOf(way)}-${index}`, sizeBytes)
          found.get(way)?.push(figures)
          log(`${way}: ${JSON.stringify(figures)}`)
        }
      }
      await startContainers(lab, `${registry}/bench/spread:${ways.indexOf('starling spread')}-${rounds - 1}`)
    })
    const rows = [...found].map(([way, runs]) => {
      const of = (pick: (figures: Figures) => number) => round(median(runs.map(pick)))
      return [way, of(({ seconds }) => seconds), of(({ copies }) => copies)]
    })
    return {
      columns: ['method', 'time until all nodes have it (s)', 'copies from upstream'],
      rows,
      notes: [
        `${nodes} nodes with links of ${rates.linkMbit} Mbit/s, upstream of ${rates.upstreamMbit} Mbit/s, an image of ${sizeBytes / mib} MiB; medians of ${rounds} rounds.`,
        'Afterwards, each node started a container from the image with all links down.',
      ],
    }
  },
}
