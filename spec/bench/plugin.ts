import type { Benchmark } from './benchmark.ts'
import { timeInstallerCommands } from './plugin/installer-commands.ts'
import { timePodCommands } from './plugin/pod-commands.ts'
import { type ClusterSize, requestMs, stepMs } from './plugin/simulation.ts'
import { median, round } from './support/statistics.ts'

const sizes: Readonly<Record<string, ClusterSize>> = {
  3: { nodes: 3, builds: 30, workloads: 15 },
  100: { nodes: 100, builds: 5000, workloads: 500 },
}

export const pluginBenchmark: Benchmark = {
  name: 'plugin',
  title: 'The time of each command of kubectl starling, on simulated clusters',
  parts: Object.keys(sizes),
  async run(log, { quick, rounds = quick ? 1 : 3, parts = quick ? ['3'] : Object.keys(sizes) }) {
    const seconds = new Map<string, number[][]>()
    for (const [column, part] of parts.entries())
      for (const timeCommands of [timePodCommands, timeInstallerCommands])
        await timeCommands(sizes[part]!, rounds, async (command, run) => {
          const startedMs = performance.now()
          await run()
          const elapsed = (performance.now() - startedMs) / 1000
          log(`${part} nodes, ${command}: ${round(elapsed)} s`)
          seconds.getOrInsertComputed(command, () => parts.map(() => []))[column]?.push(elapsed)
        })
    return {
      columns: ['Command', ...parts.map((part) => `${part} nodes, median (s)`)],
      rows: Array.from(seconds, ([command, all]) => [command, ...all.map((one) => round(median(one), 1))]),
      notes: [
        `Each call of kubectl or Helm takes ${requestMs} ms, and each command in a simulated pod ${stepMs} ms more.`,
        'Kubernetes starts and stops its pods immediately, so a real rollout takes longer.',
      ],
    }
  },
}
