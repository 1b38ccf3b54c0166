/**
 * Realistic images, pulled through CRI by the newest containerd, with and without the mirror. If `STARLING_BASELINE`
 * names the `bin/starling.js` of another build, that build is measured in the same run.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Lab } from '../integration/containerd-lab.ts'
import { kubeletPull } from '../integration/cri-rollout.ts'
import type { Benchmark, BenchmarkOptions, Table } from './benchmark.ts'
import { addLatency, zoneOf } from './pulls/latency.ts'
import {
  mirrorCpuSeconds,
  type Pushed,
  prepareImage,
  type Round,
  removeMirrors,
  runRound,
} from './pulls/round.ts'
import { type Workload, workloads } from './pulls/workloads.ts'
import { fastLinks, mib, slowLinks, withLab } from './support/bench-lab.ts'
import { builds } from './support/builds.ts'
import { residentBytes } from './support/process-usage.ts'
import { median, round } from './support/statistics.ts'

type Log = (line: string) => void
type Row = Table['rows'][number]

async function measure(workload: Workload, log: Log, options: BenchmarkOptions): Promise<Table> {
  const { quick, rounds = quick ? 1 : workload.rounds } = options
  const { nodes, hasHolder = false, hasSlowLinks = false, hasLatency = false } = workload
  const image = { ...workload.image, sizeBytes: workload.image.sizeBytes / (quick ? 8 : 1) }
  const rows: Row[] = []
  for (const [build, bin] of await builds()) {
    const rates = hasSlowLinks ? slowLinks : fastLinks
    await withLab({ nodes, rates, bin, ...(hasLatency ? { zoneOf } : {}) }, async (lab) => {
      using latency = hasLatency ? await addLatency(lab) : undefined
      const warmUp = { ...image, seed: 'warm-up', sizeBytes: Math.min(image.sizeBytes, 4 * mib) }
      await runRound(lab, workload, await prepareImage(lab, warmUp, hasHolder))
      const images: Pushed[] = []
      for (let index = 0; index < rounds; index++)
        images.push(await prepareImage(lab, { ...image, seed: String(index) }, hasHolder))
      const addRow = async (name: string, pulled: readonly Pushed[]) => {
        const results: Round[] = []
        const crossedBefore = latency?.crossZoneBytes() ?? 0
        for (const pushed of pulled) {
          results.push(await runRound(lab, workload, pushed))
          log(`${workload.title}, ${name}: ${JSON.stringify(results.at(-1))}`)
        }
        const all = (key: keyof Round) => results.map((result) => result[key])
        const crossed = latency ? [(latency.crossZoneBytes() - crossedBefore) / pulled.length / mib] : []
        const times = [median(all('seconds')), Math.max(...all('seconds'))]
        const costs = [Math.max(...all('registryCopies')), median(all('cpuSeconds')), ...crossed]
        rows.push([name, pulled.length, ...[...times, ...costs].map((value) => round(value))])
      }
      await addRow(build, images)
      if (build !== 'Starling' || hasLatency) return
      await removeMirrors(lab)
      // On slow links the registry's bandwidth fixes the result, so one round is enough.
      await addRow('No mirror', hasSlowLinks ? images.slice(0, 1) : images)
    })
  }
  const columns = [
    'Mirror',
    'Rounds',
    'Median (s)',
    'Worst (s)',
    'Most registry copies',
    'CPU of all mirrors (s)',
  ]
  return { part: workload.title, columns: hasLatency ? [...columns, 'Between zones (MiB)'] : columns, rows }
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

const partNames = [...Object.keys(workloads), 'idle']

export const pulls: Benchmark = {
  name: 'pulls',
  title: 'Pulls of realistic images through CRI, with and without the mirror',
  parts: partNames,
  async run(log, options) {
    const tables: Table[] = []
    for (const part of options.parts ?? partNames) {
      const workload = workloads[part]
      if (workload !== undefined) tables.push(await measure(workload, log, options))
      else if (part === 'idle') tables.push(await measureIdle(options))
    }
    return tables
  },
}
