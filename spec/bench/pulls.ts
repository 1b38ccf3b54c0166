/**
 * Realistic images, pulled through CRI by the newest containerd, with and without the mirror. If `STARLING_BASELINE`
 * names a released commit or the `bin/starling.js` of another build, the rounds of both builds alternate.
 */

import { setTimeout as delay } from 'node:timers/promises'
import type { Lab } from '../integration/containerd-lab.ts'
import { kubeletPull } from '../integration/cri-rollout.ts'
import { builtBin } from '../support/built.ts'
import type { RealisticImageSpec } from '../support/realistic-image.ts'
import { withoutAes } from '../support/without-aes.ts'
import type { Benchmark, BenchmarkOptions, Table } from './benchmark.ts'
import { measureDeployment } from './pulls/deployment.ts'
import { addLatency, zoneOf } from './pulls/latency.ts'
import { measureNewCluster } from './pulls/new-cluster.ts'
import {
  mirrorCpuSeconds,
  prepareImage,
  type Round,
  removeMirrors,
  runRound,
  settleMs,
} from './pulls/round.ts'
import { maxRolloutCopies, type Workload, workloads } from './pulls/workloads.ts'
import { fastLinks, mib, withLab } from './support/bench-lab.ts'
import { builds } from './support/builds.ts'
import { residentBytes } from './support/process-usage.ts'
import { median, round } from './support/statistics.ts'

type Log = (line: string) => void
type Row = Table['rows'][number]

/** One build, or no mirror, in a lab of its own. */
interface Contender {
  readonly name: string
  readonly lab: Lab
  readonly latency: Awaited<ReturnType<typeof addLatency>> | undefined
  readonly results: (Round & { readonly crossedMib: number })[]
}

const noMirror = 'No mirror'

/** Keeps one lab per build running during `work`, so that their rounds can alternate under the same load. */
async function withContenders(
  workload: Workload,
  [first, ...others]: readonly (readonly [name: string, bin: string])[],
  work: (contenders: readonly Contender[]) => Promise<void>,
): Promise<void> {
  if (first === undefined) return work([])
  const [name, bin] = first
  const { nodes, rates = fastLinks, hasLatency = false } = workload
  const envOf = (index: number) => (workload.nodesWithoutAes?.includes(index) ? withoutAes : undefined)
  const configure = <T>(config: T) =>
    workload.isCpuOnly ? { ...config, transfer: { metered: true } } : config
  await withLab({ nodes, rates, bin, envOf, configure, ...(hasLatency ? { zoneOf } : {}) }, async (lab) => {
    using latency = hasLatency ? await addLatency(lab) : undefined
    if (name === noMirror) await removeMirrors(lab)
    await withContenders(workload, others, (rest) => work([{ name, lab, latency, results: [] }, ...rest]))
  })
}

async function pullOnce({ name, lab, latency }: Contender, workload: Workload, image: RealisticImageSpec) {
  const pushed = await prepareImage(lab, image, workload.hasHolder === true && name !== noMirror)
  const crossedBefore = latency?.crossZoneBytes() ?? 0
  const result = await runRound(lab, { ...workload, settleMs }, pushed)
  return { ...result, crossedMib: ((latency?.crossZoneBytes() ?? 0) - crossedBefore) / mib }
}

async function measure(workload: Workload, log: Log, options: BenchmarkOptions): Promise<Table[]> {
  const { quick, rounds = quick ? 1 : workload.rounds } = options
  const image = { ...workload.image, sizeBytes: workload.image.sizeBytes / (quick ? 8 : 1) }
  const warmUp = { ...image, seed: 'warm-up', sizeBytes: Math.min(image.sizeBytes, 4 * mib) }
  const mirrors = await builds()
  // On slow links the registry's bandwidth fixes the result without a mirror, so a comparison of builds skips it.
  const isSlow = workload.rates !== undefined
  const hasControl = !workload.hasLatency && !workload.isCpuOnly && !(isSlow && mirrors.length > 1)
  const control = hasControl ? [[noMirror, await builtBin()] as const] : []
  let measured: readonly Contender[] = []
  await withContenders(workload, [...mirrors, ...control], async (contenders) => {
    measured = contenders
    for (const contender of contenders) await pullOnce(contender, workload, warmUp)
    for (let index = 0; index < rounds; index++) {
      for (const contender of index % 2 === 0 ? contenders : contenders.toReversed()) {
        if (contender.name === noMirror && isSlow && index > 0) continue
        const result = await pullOnce(contender, workload, { ...image, seed: String(index) })
        contender.results.push(result)
        log(`${workload.title}, ${contender.name}: ${JSON.stringify(result)}`)
      }
    }
  })
  return [figures(workload, measured), ...ratios(workload, measured)]
}

const valuesOf = ({ results }: Contender, key: keyof Contender['results'][number]) =>
  results.map((result) => result[key])

function figures({ title, hasLatency = false }: Workload, contenders: readonly Contender[]): Table {
  const columns = [
    'Mirror',
    'Rounds',
    'Median (s)',
    'Worst (s)',
    'Most registry copies',
    'CPU of all mirrors (s)',
    ...(hasLatency ? ['Between zones (MiB)'] : []),
  ]
  const rows = contenders.map((one) => {
    const times = [median(valuesOf(one, 'seconds')), Math.max(...valuesOf(one, 'seconds'))]
    const costs = [Math.max(...valuesOf(one, 'registryCopies')), median(valuesOf(one, 'cpuSeconds'))]
    const crossed = hasLatency ? [median(valuesOf(one, 'crossedMib'))] : []
    return [one.name, one.results.length, ...[...times, ...costs, ...crossed].map((value) => round(value))]
  })
  const misses = contenders
    .flatMap((one) => (one.name === 'Starling' ? valuesOf(one, 'registryCopies') : []))
    .filter((copies) => copies > maxRolloutCopies)
    .map((copies) => `${title}: ${round(copies)} copies`)
  return { part: title, columns, rows, misses }
}

/** This build's medians as a share of the baseline's, if there is one. */
function ratios({ title }: Workload, contenders: readonly Contender[]): Table[] {
  const [baseline, current, control] = ['Baseline', 'Starling', noMirror].map((wanted) =>
    contenders.find(({ name }) => name === wanted),
  )
  if (baseline === undefined || current === undefined) return []
  const share = (key: keyof Round, floor = 0) =>
    round((median(valuesOf(current, key)) - floor) / (median(valuesOf(baseline, key)) - floor))
  const rows: Row[] = [
    ['CPU time', share('cpuSeconds')],
    ['Time', share('seconds')],
  ]
  if (control !== undefined)
    rows.push(['Time beyond that without a mirror', share('seconds', median(valuesOf(control, 'seconds')))])
  return [{ part: `${title}: against the baseline`, columns: ['Median', 'Share of the baseline'], rows }]
}

async function idleCost(lab: Lab, images: number, waitMs: number): Promise<number[]> {
  for (let index = 0; index < images; index++) {
    const { name } = await prepareImage(lab, { seed: String(index), layerCount: 3, sizeBytes: mib })
    await Promise.all(lab.nodes.map((node) => kubeletPull(node, name)))
  }
  await delay(waitMs)
  const cpuBefore = mirrorCpuSeconds(lab)
  await delay(waitMs)
  const percent = (100 * (mirrorCpuSeconds(lab) - cpuBefore)) / lab.nodes.length / (waitMs / 1000)
  const memory = lab.nodes.map(({ starling }) => residentBytes(starling.pid ?? 0, 'VmRSS') / mib)
  return [round(percent), round(median(memory), 0), round(Math.max(...memory), 0)]
}

async function measureIdle({ quick }: BenchmarkOptions): Promise<Table> {
  const [images, waitMs] = quick ? [2, 5000] : [50, 60_000]
  const rows: Row[] = []
  for (const [build, bin] of await builds())
    rows.push([
      build,
      ...(await withLab({ nodes: 10, rates: fastLinks, bin }, (lab) => idleCost(lab, images, waitMs))),
    ])
  const columns = ['Mirror', 'CPU per node (% of a core)', 'Median memory (MiB)', 'Most memory (MiB)']
  return { part: `Idle: 10 nodes, after ${10 * images} pulls`, columns, rows }
}

const partNames = [...Object.keys(workloads), 'new-cluster', 'deployment', 'serial-deployment', 'idle']

export const pulls: Benchmark = {
  name: 'pulls',
  title: 'Pulls of realistic images through CRI, with and without the mirror',
  parts: partNames,
  async run(log, options) {
    const tables: Table[] = []
    for (const part of options.parts ?? partNames) {
      const workload = workloads[part]
      if (workload !== undefined) tables.push(...(await measure(workload, log, options)))
      else if (part === 'new-cluster') tables.push(await measureNewCluster(log, options))
      else if (part === 'deployment') tables.push(await measureDeployment('concurrent', log, options))
      else if (part === 'serial-deployment') tables.push(await measureDeployment('serial', log, options))
      else if (part === 'idle') tables.push(await measureIdle(options))
    }
    return tables
  },
}
