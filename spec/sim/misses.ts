/** Judges a sweep by the rate and the size of its misses, whichever seeds have them. */
import assert from 'node:assert/strict'
import { getTestContext } from 'node:test'
import { quantile } from '../bench/support/statistics.ts'
import { type KnownSweepMiss, knownSweepMisses } from '../support/known-misses.ts'
import { isMeasuring, type Measurement, record, resultOf } from '../support/limits.ts'
import { describeMiss, type LimitCheck, type Miss } from './limit-check.ts'
import { simulationSeed } from './random.ts'

/**
 * The number of runs in the gate, or in `npm run bench -- limits`. The gate's few cannot show a fault that hits one rollout
 * in twenty. `STARLING_SIM_RUNS` replaces both.
 */
export function runCount(inGate: number, inLimits = 40): number {
  return Number(process.env.STARLING_SIM_RUNS ?? (isMeasuring ? inLimits : inGate))
}

/** `runCount` consecutive seeds from `STARLING_SIM_SEED`. */
export function consecutiveSeeds(inGate: number, inLimits?: number): number[] {
  const first = simulationSeed(1)
  return Array.from({ length: runCount(inGate, inLimits) }, (_, run) => first + run)
}

/** The seeds of a sweep whose pulls take minutes, and cost that much more. */
export const longPullSeeds = consecutiveSeeds(1, 8)

/** The amount by which a run exceeds its limits for this figure, or 0. A figure that is not a number exceeds any limit. */
function excessOf(run: readonly Miss[], figure: string): number {
  const excess = Math.max(
    0,
    ...run.filter((one) => one.figure === figure).map((one) => one.value - one.limit),
  )
  return Number.isNaN(excess) ? Number.POSITIVE_INFINITY : excess
}

/**
 * Measures, for each figure, how many runs miss its limit and the 99th percentile of the excess. Only a known miss may have
 * either above 0. Its rate is rounded up to a whole run if the sweep has another length.
 * @param runs the misses of each run
 */
export function judgeSweep(
  runs: readonly (readonly Miss[])[],
  known: readonly Pick<KnownSweepMiss, 'figure' | 'misses' | 'runs' | 'p99Excess'>[],
): Measurement[] {
  const limit = { atMost: 0 }
  const figures = new Set(runs.flat().map(({ figure }) => figure))
  if (figures.size === 0) return [{ what: `misses in ${runs.length} runs`, value: 0, limit }]
  return [...figures].flatMap((figure) => {
    const excesses = runs.map((run) => excessOf(run, figure))
    const accepted = known.find((one) => one.figure === figure)
    return [
      {
        what: `misses of ${figure} in ${runs.length} runs`,
        value: excesses.filter((excess) => excess > 0).length,
        limit,
        ceiling: accepted && Math.ceil((accepted.misses * runs.length) / accepted.runs),
      },
      {
        what: `p99 excess of ${figure}`,
        value: quantile(excesses, 0.99),
        limit,
        ceiling: accepted?.p99Excess,
      },
    ]
  })
}

export const isAccepted = (measurements: readonly Measurement[]): boolean =>
  measurements.every((one) => resultOf(one) !== 'MISSED')

/** Runs each seed, and fails on any error, or by `judgeSweep`. A test has one sweep, because its name selects the known misses. */
export async function assertSweep(
  seeds: readonly number[],
  run: (seed: number) => Promise<LimitCheck | readonly LimitCheck[]>,
): Promise<void> {
  const runs: (readonly Miss[])[] = []
  const missed: string[] = []
  for (const seed of seeds) {
    for (const { errors, misses } of [await run(seed)].flat()) {
      assert.deepEqual(errors, [], `seed ${seed}: ${errors.join(', ')}`)
      runs.push(misses)
      missed.push(...misses.map((miss) => `seed ${seed}: ${describeMiss(miss)}`))
    }
  }
  const testName = getTestContext()?.fullName ?? assert.fail('a sweep must run in a test')
  const measurements = judgeSweep(
    runs,
    knownSweepMisses.filter(({ test }) => test === testName),
  )
  for (const one of measurements) record({ ...one, what: `${testName}: ${one.what}` })
  assert.ok(
    isAccepted(measurements),
    [...measurements.map((one) => `${resultOf(one)}: ${JSON.stringify(one)}`), ...missed].join('\n'),
  )
}
