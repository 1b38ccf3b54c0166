/** Judges a sweep by its share of misses, so that a test does not depend on seeds that happen to pass. */
import assert from 'node:assert/strict'
import * as nodeTest from 'node:test'
import { isMeasuring, measure } from '../support/limits.ts'
import { simulationSeed } from './random.ts'

/** What one run of a sweep has shown. */
export interface Verdict {
  /** Failed pulls and leaks. Any of them fails the sweep. */
  readonly errors: readonly string[]
  /** The limits on time and copies that the run has exceeded. */
  readonly misses: readonly string[]
}

/** The seeds of each sweep in `npm run bench -- limits`. The gate's few cannot show a fault that hits one rollout in twenty. */
const measuredRuns = 40

/** Consecutive seeds from `STARLING_SIM_SEED`. `STARLING_SIM_RUNS` replaces their number. */
export function consecutiveSeeds(count: number): number[] {
  const first = simulationSeed(1)
  const length = Number(process.env.STARLING_SIM_RUNS ?? (isMeasuring ? measuredRuns : count))
  return Array.from({ length }, (_, run) => first + run)
}

/** Compares figures with their limits. A figure with several values counts with its highest. */
export function verdictOf<K extends string>(
  figures: { readonly errors?: readonly string[] } & Readonly<Record<NoInfer<K>, number | readonly number[]>>,
  limits: Readonly<Partial<Record<K, number>>>,
): Verdict {
  const misses = (Object.entries(limits) as [K, number][]).flatMap(([key, limit]) => {
    const value = Math.max(...[figures[key] as number].flat())
    return value <= limit ? [] : `${key}: ${value} > ${limit}`
  })
  return { errors: figures.errors ?? [], misses }
}

/** Runs each seed, and fails on any error, or if more than `maxShare` of the verdicts, rounded up, have a miss. */
export async function assertSweep(
  seeds: readonly number[],
  run: (seed: number) => Promise<Verdict | readonly Verdict[]>,
  maxShare = 0.05,
): Promise<void> {
  const missed: string[] = []
  let count = 0
  for (const seed of seeds) {
    for (const { errors, misses } of [await run(seed)].flat()) {
      assert.deepEqual(errors, [], `seed ${seed}: ${errors.join(', ')}`)
      count++
      if (misses.length > 0) missed.push(`seed ${seed}: ${misses.join(', ')}`)
    }
  }
  const atMost = Math.min(count - 1, Math.ceil(maxShare * count))
  // Node.js 24 lacks this function, so a named import would fail there.
  if (isMeasuring)
    measure(`${nodeTest.getTestContext()?.name}: misses in ${count} runs`, missed.length, { atMost })
  assert.ok(missed.length <= atMost, `${missed.length} of ${count} runs miss a limit:\n${missed.join('\n')}`)
}
