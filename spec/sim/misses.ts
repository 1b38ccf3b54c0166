/** Judges a sweep by its share of misses and by its worst run, so that a test does not depend on seeds that happen to pass. */
import assert from 'node:assert/strict'
import { getTestContext } from 'node:test'
import { type KnownSweepMiss, knownSweepMisses } from '../support/known-misses.ts'
import { isMeasuring, type Measurement, record, resultOf } from '../support/limits.ts'
import type { LimitCheck, Miss } from './limit-check.ts'
import { simulationSeed } from './random.ts'

/** No run may exceed a limit by more than this factor, unless it is a known miss. */
const worstFactor = 1.25
/** A shorter sweep tolerates no miss, because rounding up would excuse a third of its runs or more. */
const minRunsForShare = 4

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

/**
 * Measures the number of runs with a miss, and the size of each miss.
 * @param runs the misses of each run, by its key in `KnownSweepMiss.ceilings`
 * @param maxShare the share of the runs that may have a miss, rounded up. Known misses count towards it.
 */
export function judgeSweep(
  runs: ReadonlyMap<string, readonly Miss[]>,
  maxShare: number,
  known: readonly Pick<KnownSweepMiss, 'figure' | 'ceilings'>[],
): Measurement[] {
  const ceilingOf = (run: string, { figure }: Miss) =>
    known.find((one) => one.figure === figure)?.ceilings[run]
  const missed = [...runs].filter(([, misses]) => misses.length > 0)
  const count = {
    what: `misses in ${runs.size} runs`,
    value: missed.length,
    limit: { atMost: runs.size < minRunsForShare ? 0 : Math.ceil(maxShare * runs.size) },
    ceiling:
      missed.filter(([run, misses]) => misses.every((miss) => ceilingOf(run, miss))).length || undefined,
  }
  const sizes = missed.flatMap(([run, misses]) =>
    misses.map((miss) => {
      const ceiling = ceilingOf(run, miss)
      const atMost = ceiling === undefined ? worstFactor * miss.limit : miss.limit
      return { what: `${miss.figure} of seed ${run}`, value: miss.value, limit: { atMost }, ceiling }
    }),
  )
  return [count, ...sizes]
}

export const isAccepted = (measurements: readonly Measurement[]): boolean =>
  measurements.every((one) => resultOf(one) !== 'MISSED')

/** Runs each seed, and fails on any error, or by `judgeSweep`. A test has one sweep, because its name selects the known misses. */
export async function assertSweep(
  seeds: readonly number[],
  run: (seed: number) => Promise<LimitCheck | readonly LimitCheck[]>,
  maxShare = 0.05,
): Promise<void> {
  const runs = new Map<string, readonly Miss[]>()
  for (const seed of seeds) {
    for (const [index, { errors, misses }] of [await run(seed)].flat().entries()) {
      assert.deepEqual(errors, [], `seed ${seed}: ${errors.join(', ')}`)
      runs.set(index === 0 ? `${seed}` : `${seed}/${index + 1}`, misses)
    }
  }
  const testName = getTestContext()?.fullName ?? assert.fail('a sweep must run in a test')
  const known = knownSweepMisses.filter(({ test }) => test === testName)
  const measurements = judgeSweep(runs, maxShare, known)
  if (isMeasuring) {
    for (const one of measurements) record({ ...one, what: `${testName}: ${one.what}` })
    return
  }
  assert.ok(
    isAccepted(measurements),
    measurements.map((one) => `${resultOf(one)}: ${JSON.stringify(one)}`).join('\n'),
  )
}
