/**
 * The limits that Starling is known to miss. Each miss has its measured values as ceilings, so a run fails only if a miss
 * grows or a new one appears. Lower or remove an entry after an improvement. lib/SIMULATIONS.md publishes this list.
 */

export interface KnownMiss {
  /** The `--part` of `npm run bench -- limits`. */
  readonly part: string
  /** Its row in lib/SIMULATIONS.md. */
  readonly title: string
}

/** A figure that exceeds its limit in `misses` of a sweep's `runs`. `judgeSweep` applies it. */
export interface KnownSweepMiss extends KnownMiss {
  /** The test's name, after those of its suites. */
  readonly test: string
  readonly figure: string
  readonly misses: number
  readonly runs: number
  /** The 99th percentile of the amount above the limit, over all runs, in the figure's unit. */
  readonly p99Excess: number
}

export interface KnownMeasuredMiss extends KnownMiss {
  /** The names of the measurements. */
  readonly names: readonly string[]
  /** For its row. The spec defines it. */
  readonly limit: number
  /** The lowest accepted value if the limit is a minimum. */
  readonly ceiling: number
}

const shortRollouts = 'random rollouts of 15 to 40 s on up to 12 nodes'
const longRollouts = 'random rollouts of 2 to 5 minutes on up to 5 nodes'

/** These values do not depend on the machine's speed. They are rounded up. */
export const knownSweepMisses: readonly KnownSweepMiss[] = [
  {
    part: 'sim/sources',
    title: 'Published rollouts, healthy: lateness (s)',
    test: 'the published rollouts without a fault keep their rates',
    figure: 'late',
    misses: 3,
    runs: 400,
    p99Excess: 0,
  },
  {
    part: 'sim/sources',
    title: 'Published rollouts, healthy: registry copies',
    test: 'the published rollouts without a fault keep their rates',
    figure: 'registryCopies',
    misses: 9,
    runs: 400,
    p99Excess: 0.32,
  },
  {
    part: 'sim/sources',
    title: 'Published rollouts with a fault: lateness (s)',
    test: 'the published rollouts with a fault keep their rates',
    figure: 'late',
    misses: 9,
    runs: 200,
    p99Excess: 9.7,
  },
  {
    part: 'sim/sources',
    title: 'Published rollouts with a fault: registry copies',
    test: 'the published rollouts with a fault keep their rates',
    figure: 'registryCopies',
    misses: 37,
    runs: 200,
    p99Excess: 0.91,
  },
  {
    part: 'sim/sources',
    title: 'Short rollouts, healthy: time (s)',
    test: `${shortRollouts} > without a fault rarely miss their limits`,
    figure: 'seconds',
    misses: 3,
    runs: 80,
    p99Excess: 16.7,
  },
  {
    part: 'sim/sources',
    title: 'Short rollouts, healthy: registry copies',
    test: `${shortRollouts} > without a fault rarely miss their limits`,
    figure: 'registryCopies',
    misses: 1,
    runs: 80,
    p99Excess: 0.91,
  },
  {
    part: 'sim/sources',
    title: 'Short rollouts, healthy: copies into a zone',
    test: `${shortRollouts} > without a fault rarely miss their limits`,
    figure: 'zoneCopies',
    misses: 4,
    runs: 80,
    p99Excess: 0.86,
  },
  {
    part: 'sim/sources',
    title: 'Short rollouts, healthy: copies for trials',
    test: `${shortRollouts} > without a fault rarely spend over 0.1 copies on trials`,
    figure: 'trialCopies',
    misses: 4,
    runs: 80,
    p99Excess: 0.91,
  },
  {
    part: 'sim/sources',
    title: 'Short rollouts before a fault: registry copies',
    test: `${shortRollouts} > before a fault rarely miss their limits`,
    figure: 'registryCopies',
    misses: 1,
    runs: 20,
    p99Excess: 0.05,
  },
  {
    part: 'sim/sources',
    title: 'Short rollouts with a fault: time (s)',
    test: `${shortRollouts} > with a fault rarely miss their limits`,
    figure: 'seconds',
    misses: 2,
    runs: 40,
    p99Excess: 6.11,
  },
  {
    part: 'sim/sources',
    title: 'Short rollouts with a fault: lateness (s)',
    test: `${shortRollouts} > with a fault are rarely over 10 s late`,
    figure: 'late',
    misses: 2,
    runs: 40,
    p99Excess: 9.3,
  },
  {
    part: 'sim/sources',
    title: 'Long rollouts, healthy: copies into a zone',
    test: `${longRollouts} > without a fault rarely miss their limits`,
    figure: 'zoneCopies',
    misses: 2,
    runs: 16,
    p99Excess: 0.9,
  },
  {
    part: 'sim/sources',
    title: 'Long rollouts, healthy: copies for trials',
    test: `${longRollouts} > without a fault rarely spend over 0.1 copies on trials`,
    figure: 'trialCopies',
    misses: 2,
    runs: 16,
    p99Excess: 0.9,
  },
  {
    part: 'sim/sources',
    title: 'Long rollouts with a fault: time (s)',
    test: `${longRollouts} > with a fault rarely miss their limits`,
    figure: 'seconds',
    misses: 2,
    runs: 8,
    p99Excess: 130,
  },
  {
    part: 'sim/sources',
    title: 'Long rollouts with a fault: lateness (s)',
    test: `${longRollouts} > with a fault are rarely over 10 s late`,
    figure: 'late',
    misses: 3,
    runs: 8,
    p99Excess: 54.9,
  },
  {
    part: 'sim/sources',
    title: 'Underestimated registry: lateness (s)',
    test: 'the known lateness does not grow > after a trial has underestimated a distant registry',
    figure: 'late',
    misses: 1,
    runs: 1,
    p99Excess: 825.5,
  },
  {
    part: 'sim/sources',
    title: 'Fast registry, 22 MiB: lateness (s)',
    test: 'the known lateness does not grow > in a healthy rollout of 22 MiB',
    figure: 'late',
    misses: 2,
    runs: 2,
    p99Excess: 12.4,
  },
  {
    part: 'sim/sources',
    title: 'Fast registry, 110 MiB: lateness (s)',
    test: 'the known lateness does not grow > in the same rollout with five times the data',
    figure: 'late',
    misses: 2,
    runs: 2,
    p99Excess: 93,
  },
  {
    part: 'sim/sources',
    title: 'Distant peers: copies into a zone',
    test: 'peers at a round trip of 646 ms are not left during slow start',
    figure: 'zoneCopies',
    misses: 1,
    runs: 1,
    p99Excess: 0.74,
  },
  {
    part: 'sim/sources',
    title: 'Slow leader, shared uplink: time (s)',
    test: 'after a fault of the only source > every node leaves a leader that is five times slower than a shared uplink',
    figure: 'seconds',
    misses: 3,
    runs: 40,
    p99Excess: 5.2,
  },
  {
    part: 'sim/busy-node',
    title: 'Four busy nodes: lateness (s)',
    test: '4 busy nodes pull 100 MB at most 10 s late, and blame no idle peer',
    figure: 'seconds',
    misses: 1,
    runs: 40,
    p99Excess: 2.04,
  },
  {
    part: 'sim/first-rollout',
    title: 'Unlabelled site: copies into a zone',
    test: 'a trial keeps its followers in a site without a zone label (40, 40, 40 MiB)',
    figure: 'zoneCopies',
    misses: 1,
    runs: 40,
    p99Excess: 0.25,
  },
  {
    part: 'sim/first-rollout',
    title: 'Unlabelled site: time (s)',
    test: 'a trial keeps its followers in a site without a zone label (40, 40, 40 MiB)',
    figure: 'seconds',
    misses: 1,
    runs: 40,
    p99Excess: 5.8,
  },
  {
    part: 'sim/link-bound',
    title: 'Slow links: time (s)',
    test: '12 nodes on slow links pass on layers of a few MiB in chains too',
    figure: 'seconds',
    misses: 2,
    runs: 40,
    p99Excess: 0.29,
  },
  {
    part: 'sim/link-bound',
    title: 'Three holders: link times',
    test: '8 nodes with 3 holders need at most 1.3 times the link time',
    figure: 'time',
    misses: 7,
    runs: 40,
    p99Excess: 0.22,
  },
  {
    part: 'sim/link-bound',
    title: 'Three zones: link times',
    test: 'a chain through three zones runs at the link rate too',
    figure: 'time',
    misses: 1,
    runs: 40,
    p99Excess: 0.06,
  },
  {
    part: 'sim/long-waits',
    title: 'Slow holder after a trial: time (s)',
    test: 'a trial beside a fast source is repeated when that becomes slow (1 holders)',
    figure: 'seconds',
    misses: 1,
    runs: 40,
    p99Excess: 1.9,
  },
  {
    part: 'sim/slow-nodes',
    title: 'Second rollout: registry copies',
    test: "measuring a registry of 100 Mbit/s costs less than a tenth of a zone's first rollout, and nothing later",
    figure: 'registryCopies',
    misses: 1,
    runs: 80,
    p99Excess: 0.032,
  },
]

/** Measured on two cores of 2.0 GHz, beside other tests. */
export const knownMeasuredMisses: readonly KnownMeasuredMiss[] = [
  {
    part: 'integration/event-counts',
    title: 'Thread messages per layer',
    names: ['open', 'token'].map((kind) => `threadMessages per layer, rollout, ${kind} registry`),
    limit: 7.5,
    ceiling: 7.6,
  },
  {
    part: 'integration/flood',
    title: 'Frames per second (minimum)',
    names: ['frames per second'],
    limit: 4500,
    ceiling: 4239,
  },
]
