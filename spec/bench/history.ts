import { setTimeout as delay } from 'node:timers/promises'
import type { Benchmark, Table } from './benchmark.ts'
import { applications, startHistory } from './history/cluster.ts'
import { mib } from './support/bench-lab.ts'
import { builds } from './support/builds.ts'
import { cpuSeconds, residentBytes } from './support/process-usage.ts'
import { round } from './support/statistics.ts'

const minuteMs = 60_000
const counts: Readonly<Record<string, readonly number[]>> = { month: [applications, 400], large: [4000] }
const limits = { addedMib: 10, growth: 1.25, shareOfBaseline: 0.5 }

type History = Awaited<ReturnType<typeof startHistory>>

const sum = (values: readonly number[]) => values.reduce((total, value) => total + value, 0)

/** Repeats an action every minute. Returns the mean CPU seconds of a minute, and the memory of the largest node after each. */
async function sample({ lab: { nodes } }: History, minutes: number, action?: () => Promise<void>) {
  const starlings = nodes.map(({ starling }) => starling.pid ?? 0)
  const containerds = nodes.map(({ containerd }) => containerd.pid() ?? 0)
  const usage = (pids: readonly number[]) => sum(pids.map(cpuSeconds)) / minutes
  const before = { starling: usage(starlings), containerd: usage(containerds) }
  const memoryMib = []
  for (let minute = 0; minute < minutes; minute++) {
    await Promise.all([action?.(), delay(minuteMs)])
    memoryMib.push(Math.max(...starlings.map((pid) => residentBytes(pid, 'RssAnon'))) / mib)
  }
  return {
    starling: usage(starlings) - before.starling,
    containerd: usage(containerds) - before.containerd,
    memoryMib,
  }
}

async function measure(history: History, minutes: number) {
  const busy = await sample(history, minutes, history.deploy)
  const idle = await sample(history, minutes)
  await history.waitKept()
  const [starling, containerd] = [busy.starling - idle.starling, busy.containerd - idle.containerd]
  return {
    memoryMib: Math.max(...idle.memoryMib),
    idlePercent: (100 * idle.starling) / 60 / history.lab.nodes.length,
    starling,
    containerd,
    deployment: starling + containerd,
  }
}

type Result = Awaited<ReturnType<typeof measure>> & { name: string; count: number }

function* missesOf(results: readonly Result[]): Generator<string> {
  const { Starling: current = [], Baseline: baseline = [] } = Object.groupBy(results, ({ name }) => name)
  for (const [index, { count, deployment }] of current.entries())
    if (deployment > limits.shareOfBaseline * (baseline[index]?.deployment ?? Infinity))
      yield `at ${count} builds, a deployment takes over half of the baseline's CPU time`
  const [young, old] = current
  if (young === undefined || old === undefined) return
  if (old.memoryMib - young.memoryMib > limits.addedMib) yield `the history adds over ${limits.addedMib} MiB`
  for (const key of ['idlePercent', 'deployment'] as const)
    if (old[key] > limits.growth * young[key])
      yield `the history multiplies ${key} by ${round(old[key] / young[key], 2)}`
}

async function compare(log: (line: string) => void, part: string, minutes: number): Promise<Table> {
  await using undo = new AsyncDisposableStack()
  const clusters = []
  for (const [name, bin] of await builds())
    for (const count of counts[part] ?? []) {
      const history = await startHistory(undo, bin, count)
      for (const _ of history.lab.nodes) await history.deploy()
      await history.waitKept()
      clusters.push({ name, count, history })
      log(`${name} has ${count} builds`)
    }
  // A node returns the memory of its start within this time.
  await delay(1.25 * minuteMs)
  const results = await Promise.all(
    clusters.map(async ({ history, ...rest }, index) => {
      await delay(index * 5000)
      return { ...rest, ...(await measure(history, minutes)) }
    }),
  )
  return {
    part,
    columns: [
      'version',
      'builds',
      'anonymous memory (MiB)',
      'idle CPU (% of a core)',
      'Starling per deployment (CPU s)',
      'containerd per deployment (CPU s)',
    ],
    rows: results.map(({ name, count, memoryMib, idlePercent, starling, containerd }) => [
      name,
      count,
      round(memoryMib),
      ...[idlePercent, starling, containerd].map((value) => round(value, 2)),
    ]),
    notes: [
      `The clusters run side by side, for ${minutes} minutes with a deployment each and ${minutes} idle minutes.`,
      'A deployment counts all nodes and the pull itself, but not their idle CPU time.',
    ],
    misses: [...missesOf(results)],
  }
}

export const history: Benchmark = {
  name: 'history',
  title: "The cost of a cluster's earlier builds, at rest and for each deployment",
  parts: Object.keys(counts),
  // Five minutes include one scan of the store, and four private deployments for a public one.
  run: (log, { quick, rounds = quick ? 1 : 5, parts = ['month'] }) =>
    Array.fromAsync(parts, (part) => compare(log, part, rounds)),
}
