/** A node's memory and idle CPU time, in a cgroup like a pod's. `STARLING_BASELINE` adds another build to the same run. */
import { appendFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import type { LabNode } from '../integration/containerd-lab.ts'
import { kubeletPull } from '../integration/cri-rollout.ts'
import type { Benchmark, BenchmarkOptions, Table } from './benchmark.ts'
import { type LimitedLab, withLimitedLab } from './memory/limited-lab.ts'
import { prepareImage, runRound } from './pulls/round.ts'
import { fastLinks, mib } from './support/bench-lab.ts'
import { builds } from './support/builds.ts'
import { residentBytes, threadCpuMs } from './support/process-usage.ts'
import { median, round } from './support/statistics.ts'

type Log = (line: string) => void
type Row = Table['rows'][number]

const settleMs = 60_000
const pidOf = ({ starling }: LabNode) => starling.pid ?? 0

/** Runs four nodes of each build in one cluster, so that all builds see the same load. Half of them have `manageHosts`. */
async function measureRelease(log: Log, { quick }: BenchmarkOptions): Promise<Table[]> {
  const all = await builds()
  const [pulls, burstMib, idleMs] = quick ? [5, 20, 10_000] : [100, 200, 120_000]
  const binOf = (index: number) => all[index % all.length]?.[1] ?? ''
  const managesHosts = ({ starling }: LabNode) => starling.index >= 2 * all.length
  const options = { nodes: 4 * all.length, rates: fastLinks, limitBytes: 512 * mib, binOf }
  return withLimitedLab(options, async ({ lab, cgroupOf }) => {
    for (const { starling } of lab.nodes.filter(managesHosts))
      await appendFile(starling.configFile, 'manageHosts: true\n')
    const groups = all.map(([name, bin]) => ({
      name,
      nodes: lab.nodes.filter((node) => node.starling.bin === bin),
    }))
    const memory: Row[] = []
    const sample = (state: string) => {
      for (const { name, nodes } of groups) {
        const most = (bytes: (node: LabNode) => number) => round(Math.max(...nodes.map(bytes)) / mib, 0)
        memory.push([
          state,
          name,
          most((node) => residentBytes(pidOf(node), 'RssAnon')),
          most((node) => residentBytes(pidOf(node), 'VmRSS')),
          most((node) => cgroupOf(node).workingSetBytes()),
        ])
        log(`${memory.at(-1)?.join(', ')}`)
      }
    }
    const pullEverywhere = async (seed: string, layerCount: number, sizeBytes: number) => {
      const { name } = await prepareImage(lab, { seed, layerCount, sizeBytes })
      await Promise.all(lab.nodes.map((node) => kubeletPull(node, name)))
    }

    await delay(settleMs)
    sample('At rest')
    for (let index = 0; index < pulls; index++) await pullEverywhere(String(index), 3, mib / 4)
    await pullEverywhere('burst', 14, burstMib * mib)
    sample('After the pulls')
    await delay(settleMs)
    sample('One minute later')
    const before = new Map(lab.nodes.map((node) => [node, threadCpuMs(pidOf(node))]))
    await delay(idleMs)
    const percent = (node: LabNode) => (100 * (threadCpuMs(pidOf(node)) - (before.get(node) ?? 0))) / idleMs
    const idle = groups.map(({ name, nodes }) => [
      name,
      ...[false, true].map((is) =>
        round(median(nodes.filter((node) => managesHosts(node) === is).map(percent))),
      ),
    ])
    sample('After the idle period')
    return [
      {
        part: `Memory around ${pulls} small pulls and one of ${burstMib} MiB on each of ${lab.nodes.length} nodes`,
        columns: ['State', 'Mirror', 'Anonymous (MiB)', 'Resident (MiB)', 'Working set (MiB)'],
        rows: memory,
        notes: [
          'Each value is the highest of four nodes. The working set includes the executable and cached layers.',
        ],
      },
      {
        part: `Idle CPU time during the next ${idleMs / 1000} s`,
        columns: ['Mirror', 'Default (% of a core)', 'With manageHosts (% of a core)'],
        rows: idle,
      },
    ]
  })
}

/** Pulls an image on the last `pullers` nodes, and reports how close the mirrors came to their limit. */
async function underLimit(
  { lab, cgroupOf }: LimitedLab,
  pullers: number,
  layerCount: number,
  sizeBytes: number,
) {
  const image = await prepareImage(lab, { seed: String(layerCount), layerCount, sizeBytes }, pullers === 1)
  let mostBytes = 0
  using _sampler = setInterval(() => {
    for (const node of lab.nodes.filter(({ starling }) => starling.running))
      mostBytes = Math.max(mostBytes, residentBytes(pidOf(node), 'RssAnon') || 0)
  }, 100)
  const { seconds, registryCopies } = await runRound(lab, { pullers }, image)
  const kills = lab.nodes.reduce((sum, node) => sum + cgroupOf(node).oomKills(), 0)
  return [round(seconds, 1), round(registryCopies), round(mostBytes / mib, 0), kills]
}

async function measureLimit(log: Log, { quick }: BenchmarkOptions): Promise<Table> {
  const scale = quick ? mib / 8 : mib
  const scenarios = [
    ['200 MiB to 8 nodes at 100 Mbit/s', 8, { linkMbit: 100, upstreamMbit: 100 }, 8, 14, 200 * scale],
    ['One layer of 1 GiB from a peer', 2, fastLinks, 1, 1, 1024 * scale],
  ] as const
  const rows: Row[] = []
  for (const [title, nodes, rates, pullers, layerCount, sizeBytes] of scenarios) {
    for (const [name, bin] of await builds()) {
      for (const limitMib of [128, 512]) {
        const options = { nodes, rates, limitBytes: limitMib * mib, binOf: () => bin }
        const result = await withLimitedLab(options, (scene) =>
          underLimit(scene, pullers, layerCount, sizeBytes),
        )
        rows.push([title, name, limitMib, ...result])
        log(`${rows.at(-1)?.join(', ')}`)
      }
    }
  }
  const results = ['Time (s)', 'Registry copies', 'Most anonymous (MiB)', 'Out-of-memory kills']
  return { part: 'Under a memory limit', columns: ['Scenario', 'Mirror', 'Limit (MiB)', ...results], rows }
}

export const memory: Benchmark = {
  name: 'memory',
  title: 'Memory at rest, after pulls and under a limit, and idle CPU time',
  parts: ['release', 'limit'],
  async run(log, options) {
    const isSelected = (part: string) => options.parts?.includes(part) ?? true
    return [
      ...(isSelected('release') ? await measureRelease(log, options) : []),
      ...(isSelected('limit') ? [await measureLimit(log, options)] : []),
    ]
  },
}
