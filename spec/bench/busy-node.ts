/**
 * Pulls on a node that pods saturate, with real cgroups and the chart's CPU request. Each round has a control without a mirror
 * under the same load. If `STARLING_BASELINE` names another build, that build is measured in the same run. With
 * `STARLING_KEEP_LOGS=1`, the merged logs are saved under `.tmp/networks`. `STARLING_CPU_REQUEST` replaces the request, in CPUs.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { Lab } from '../integration/containerd-lab.ts'
import type { Benchmark, BenchmarkOptions, Table } from './benchmark.ts'
import { chartRequest, saturate } from './busy-node/saturated-node.ts'
import { saveLogs } from './networks/logs.ts'
import { type Pushed, prepareImage, type Round, removeMirrors, runRound } from './pulls/round.ts'
import { fastLinks, type Rates, withLab } from './support/bench-lab.ts'
import { builds } from './support/builds.ts'
import { round } from './support/statistics.ts'

type Log = (line: string) => void

interface Part {
  readonly title: string
  readonly imageMb: number
  readonly rates: Rates
  /** The nodes that pull, of which the last one is saturated. One more node stays idle. */
  readonly pullers: number
  /** Whether the idle node has the image. */
  readonly hasHolder: boolean
  /** A reason for the saturated node to stay with its peer. */
  readonly obstacle?: 'registry-down' | 'starved-containerd'
  readonly maxLateSeconds?: number
  readonly maxCopies?: number
}

const alone = (imageMb: number): Part => ({
  title: `A saturated node pulls ${imageMb} MB that an idle peer has, and the registry is fast`,
  imageMb,
  rates: fastLinks,
  pullers: 1,
  hasHolder: true,
  maxLateSeconds: 10,
})

const staying = { imageMb: 100, rates: fastLinks, pullers: 1, hasHolder: true } as const

const parts: Readonly<Record<string, Part>> = {
  '100mb': alone(100),
  '400mb': alone(400),
  'rollout-10mbit': {
    title: 'Three nodes, of which one is saturated, pull 40 MB over an uplink of 10 Mbit/s',
    imageMb: 40,
    rates: { ...fastLinks, upstreamMbit: 10 },
    pullers: 3,
    hasHolder: false,
    maxCopies: 1.1,
  },
  'registry-down': {
    title: 'A saturated node pulls 100 MB that an idle peer has, and the registry is down',
    ...staying,
    obstacle: 'registry-down',
    maxCopies: 0,
  },
  'starved-containerd': {
    title: 'The same with a fast registry, while containerd gets as little CPU time as Starling',
    ...staying,
    obstacle: 'starved-containerd',
    // A trial may take a sixth of the image.
    maxCopies: 0.17,
  },
}

/** Starling has finished with the previous image after this time. */
const settleMs = 2000

async function runSaturated(lab: Lab, { pullers, obstacle }: Part, image: Pushed): Promise<Round> {
  await using undo = new AsyncDisposableStack()
  if (obstacle === 'registry-down') {
    await lab.upstream.stop()
    undo.defer(() => lab.upstream.start())
  }
  await delay(settleMs)
  await using _load = await saturate(
    lab.node(pullers),
    Number(process.env.STARLING_CPU_REQUEST) || (await chartRequest()),
    obstacle === 'starved-containerd',
  )
  return await runRound(lab, { pullers }, image)
}

async function measure(name: string, part: Part, log: Log, options: BenchmarkOptions): Promise<Table> {
  const { quick, rounds = quick ? 1 : 5, registryKind = 'token' } = options
  const { pullers, rates, hasHolder, maxLateSeconds, maxCopies } = part
  const sizeBytes = (part.imageMb * 1e6) / (quick ? 4 : 1)
  const keepsLogs = process.env.STARLING_KEEP_LOGS === '1'
  const rows: Table['rows'][number][] = []
  const misses: string[] = []
  for (const [build, bin] of await builds()) {
    const setup = {
      nodes: pullers + 1,
      rates,
      bin,
      registryKind,
      ...(keepsLogs && ({ logLevel: 'debug' } as const)),
    }
    await withLab(setup, async (lab) => {
      const results = []
      for (let index = 1; index <= rounds; index++) {
        const image = await prepareImage(lab, { seed: String(index), layerCount: 14, sizeBytes }, hasHolder)
        const result = await runSaturated(lab, part, image)
        const { problemDetails: problems = [] } = await lab.node(pullers).starling.ops<StatusView>('status')
        results.push({
          ...result,
          index,
          image,
          isReported: problems.some(({ code }) => code === 'CPU_CONTENDED'),
        })
        log(
          `${name}, ${build}, round ${index}: ${round(result.seconds, 1)} s, ${round(result.registryCopies)} copies`,
        )
      }
      if (keepsLogs) log(`logs are in ${await saveLogs(lab, `busy-${name}-${build.toLowerCase()}`, [])}`)
      await removeMirrors(lab)
      for (const { index, image, seconds, registryCopies, isReported } of results) {
        const control = maxLateSeconds === undefined ? undefined : await runSaturated(lab, part, image)
        const lateSeconds = control && round(seconds - control.seconds, 1)
        const copies = round(registryCopies)
        const cells = [
          control ? round(control.seconds, 1) : '-',
          lateSeconds ?? '-',
          copies,
          isReported ? 'yes' : 'no',
        ]
        rows.push([build, index, round(seconds, 1), ...cells])
        if (build === 'Baseline') continue
        if ((lateSeconds ?? 0) > (maxLateSeconds ?? 0))
          misses.push(`${name}, round ${index}: ${lateSeconds} s late`)
        if (copies > (maxCopies ?? copies)) misses.push(`${name}, round ${index}: ${copies} copies`)
      }
    })
  }
  return {
    part: `${part.title} (${registryKind} registry)`,
    columns: [
      'Mirror',
      'Round',
      'Time (s)',
      'No mirror (s)',
      'Late (s)',
      'Registry copies',
      'Reported by status',
    ],
    rows,
    notes: [maxLateSeconds ? `Limit: ${maxLateSeconds} s late.` : `Limit: ${maxCopies} copies.`],
    misses,
  }
}

export const busyNode: Benchmark = {
  name: 'busy-node',
  title: 'Pulls on a node whose pods use all of its CPU',
  parts: Object.keys(parts),
  async run(log, options) {
    const tables: Table[] = []
    for (const [name, part] of Object.entries(parts))
      if (options.parts?.includes(name) ?? true) tables.push(await measure(name, part, log, options))
    return tables
  },
}
