import { Cluster } from '../sim/rollout/cluster.ts'
import { image, mbit, mib, network } from '../sim/rollout/network.ts'
import { describeCase, limitsOf, randomCase, runCase, violations } from '../sim/rollout/sweep.ts'
import { finishObserved } from '../sim/rollout/waits.ts'
import type { Benchmark, Table } from './benchmark.ts'
import { median, round } from './support/statistics.ts'

type Log = (line: string) => void

async function sweep(log: Log, cases: number, maxNodes: number): Promise<Table> {
  const results = []
  for (const isFaulty of [false, true]) {
    for (let seed = 1; seed <= cases; seed++) {
      const one = randomCase(seed, { maxNodes, isFaulty })
      for (const outcome of await runCase(one)) {
        const missed = violations(one, outcome)
        if (missed.length > 0) log(`${describeCase(one)}: ${missed.join('; ')}`)
        const fault = outcome.victim === undefined ? 'none' : one.fault?.kind
        const time = outcome.seconds / limitsOf(one, outcome).seconds
        results.push({
          group: `${fault} ${one.network.registry}`,
          time,
          missed,
          copies: outcome.registryCopies,
        })
      }
    }
  }
  const rows = [...Map.groupBy(results, ({ group }) => group)]
    .sort(([a], [b]) => a.localeCompare(b))
    .map(([group, all]) => [
      ...group.split(' '),
      all.length,
      all.filter(({ missed }) => missed.length > 0).length,
      round(median(all.map(({ time }) => time))),
      round(Math.max(...all.map(({ time }) => time))),
      round(Math.max(...all.map(({ copies }) => copies))),
    ])
  return {
    part: `random networks of up to ${maxNodes} nodes`,
    columns: [
      'fault',
      'registry',
      'rollouts',
      'over a limit',
      'median time / limit',
      'max time / limit',
      'max registry copies',
    ],
    rows,
    notes: ['The networks and the limits are described in lib/SIMULATIONS.md.'],
  }
}

async function crowds(log: Log, sizes: readonly number[]): Promise<Table> {
  const sizeBytes = 200 * mib
  const rows = []
  for (const nodes of sizes) {
    const cluster = new Cluster(network(nodes, { spreadMs: 1000 })).start(image('a', 1, sizeBytes))
    const { seconds, registryCopies, depth } = await finishObserved(cluster)
    const row = [
      nodes,
      sizeBytes / (100 * mbit),
      seconds,
      registryCopies,
      depth,
      cluster.messages / nodes,
    ].map((value) => round(value))
    log(row.join(' '))
    rows.push(row)
  }
  return {
    part: 'a new blob of 200 MiB that all nodes request within a second',
    columns: ['nodes', 'link limit s', 'rollout s', 'registry copies', 'tree depth', 'messages per node'],
    rows,
    notes: ['Node links of 200 Mbit/s, and a registry link of 100 Mbit/s.'],
  }
}

/** Simulates rollouts with the real choice of sources, leaders and parents. Links are modelled as flows. */
export const flightsSim: Benchmark = {
  name: 'flights-sim',
  title: 'Rollouts on many networks, simulated',
  run: async (log, { quick }) => [
    await sweep(log, quick ? 20 : 200, quick ? 24 : 200),
    await crowds(log, quick ? [8, 20, 100] : [8, 20, 100, 1000]),
  ],
}
