import { quantile, round } from '../../bench/support/statistics.ts'
import type { SimScenario } from '../scenario.ts'
import { firstRollout, linkBoundCase } from './link-bound.ts'
import {
  type Case,
  describeCase,
  hasCostlyTrials,
  lateness,
  lateSeconds,
  maxTrialCopies,
  oneCopy,
  type Round,
  randomCase,
  runCase,
  violations,
} from './sweep.ts'

type Figures = Readonly<Record<string, number>>

const columns = ['case', 'figure', 'rollouts', 'median', 'p95', 'p99', 'maximum']

async function figuresOf(one: Case, result: Round) {
  return { 'lateness (s)': await lateness(one, result), 'registry copies': result.registryCopies }
}

function rowsOf(name: string, all: readonly Figures[]) {
  return Object.keys(all[0] ?? {}).map((figure) => {
    const values = all.map((one) => one[figure] ?? Number.NaN)
    return [name, figure, all.length, ...[0.5, 0.95, 0.99, 1].map((share) => round(quantile(values, share)))]
  })
}

export const rollout: SimScenario = {
  name: 'rollout',
  title: "Healthy rollouts that the nodes' links limit, compared with no mirror",
  async run({ nodes, seed, quick, runs = quick ? 1 : 20, log }) {
    const rows = []
    for (const holders of quick ? [0] : [0, 1, 3, 20].filter((count) => count < nodes)) {
      const all = []
      for (let run = 0; run < runs; run++) {
        const one = linkBoundCase(nodes, holders, seed + run)
        const result = await firstRollout(one)
        all.push({ 'time / link time': result.seconds / one.limitSeconds, ...(await figuresOf(one, result)) })
        log(
          `${holders} holders, seed ${seed + run}: ${round(result.seconds)} s, ${round(result.registryCopies)} copies`,
        )
      }
      rows.push(...rowsOf(`${holders} holders`, all))
    }
    return { columns, rows }
  },
}

export const randomRollouts: SimScenario = {
  name: 'random-rollouts',
  title: 'Rollouts on random networks, with and without a faulty node, compared with no mirror',
  async run({ nodes, seed, quick, runs = quick ? 10 : 200, log }) {
    const rows = []
    const notes = []
    for (const name of ['healthy', 'faulty']) {
      const isFaulty = name === 'faulty'
      const all = []
      let missed = 0
      let costly = 0
      for (let run = 0; run < runs; run++) {
        const one = randomCase(seed + run, { maxNodes: nodes, isFaulty })
        const rounds = (await runCase(one)).slice(isFaulty ? -1 : 0)
        if (!isFaulty) costly += (await hasCostlyTrials(one, rounds)).filter(Boolean).length
        for (const result of rounds) {
          const figures = await figuresOf(one, result)
          const misses = violations(one, result)
          all.push(figures)
          if (misses.length > 0) missed++
          if (figures['lateness (s)'] > lateSeconds) misses.push(`${round(figures['lateness (s)'])} s late`)
          if (misses.length > 0) log(`${describeCase(one)}: ${misses.join('; ')}`)
        }
      }
      rows.push(...rowsOf(name, all))
      const late = all.filter((one) => one['lateness (s)'] > lateSeconds).length
      const repeated = all.filter((one) => one['registry copies'] > oneCopy).length
      notes.push(
        `Of ${all.length} ${name} rollouts, ${late} are over ${lateSeconds} s late, ${repeated} need over ${oneCopy} registry copies, and ${missed} miss a target.`,
      )
      if (!isFaulty) notes.push(`Trials add over ${maxTrialCopies} copies to ${costly} of them.`)
    }
    return { columns, rows, notes }
  },
}
