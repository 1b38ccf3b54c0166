/**
 * Pulls while one node is slow or hung, and on networks where a slow peer is still the best source. They run through CRI
 * with default settings, and by default with a registry that needs credentials. There is no warm-up. If
 * `STARLING_BASELINE` names the `bin/starling.js` of another build, that build is measured in the same run. With
 * `STARLING_KEEP_LOGS=1`, the nodes log at debug level, and each round's merged logs are saved under `.tmp/robustness`.
 */
import { failuresOf, Scene, type Situation, type SituationResult } from '../robustness/situations/scene.ts'
import { situations } from '../robustness/situations/situations.ts'
import { startTestbed } from '../robustness/testbed.ts'
import { saveTimeline } from '../robustness/timeline.ts'
import type { Benchmark, BenchmarkOptions, Table } from './benchmark.ts'
import { builds } from './support/builds.ts'
import { round } from './support/statistics.ts'

type Log = (line: string) => void

function slowestSeconds(pulls: readonly { readonly durationMs: number }[]): number {
  return round(Math.max(...pulls.map(({ durationMs }) => durationMs)) / 1000, 1)
}

/** The figures of a round, by column. */
function figuresOf(result: SituationResult): Record<string, number> {
  const { comparisons, unrelated, registryBytes, imageBytes } = result
  return {
    'Failed pulls': failuresOf(result).length,
    'Slowest healthy node (s)': slowestSeconds(comparisons.map(({ pull }) => pull)),
    'Without Starling (s)': slowestSeconds(comparisons.map(({ control }) => control)),
    ...(unrelated.length > 0 && { 'Unrelated image (s)': slowestSeconds(unrelated.map(({ pull }) => pull)) }),
    'Registry copies': round(registryBytes / imageBytes),
  }
}

async function measure(
  name: string,
  situation: Situation,
  log: Log,
  options: BenchmarkOptions,
): Promise<Table> {
  const { quick, rounds = quick ? 1 : 3, registryKind = 'token' } = options
  const rows: Record<string, string | number>[] = []
  for (const [build, bin] of await builds()) {
    await using testbed = await startTestbed({ ...situation.testbed, registryKind, binOf: () => bin })
    for (let index = 1; index <= rounds; index++) {
      const result = await new Scene(testbed, `round-${index}`).run(situation)
      const row = { Mirror: build, Round: index, ...figuresOf(result) }
      rows.push(row)
      log(
        `${name}: ${Object.entries(row)
          .map((entry) => entry.join(' '))
          .join(', ')}`,
      )
      for (const { machine, error } of failuresOf(result)) log(`${machine} failed: ${error}`)
      if (process.env.STARLING_KEEP_LOGS !== '1') continue
      const file = `${name}-${registryKind}-${build.toLowerCase()}-${index}`
      log(`logs are in ${await saveTimeline(file, result.timeline)}`)
    }
  }
  return {
    part: `${situation.title} (${registryKind} registry)`,
    columns: Object.keys(rows[0] ?? {}),
    rows: rows.map(Object.values),
    notes: [`Target for registry copies, without protocol overhead: at most ${situation.copies}.`],
  }
}

export const faults: Benchmark = {
  name: 'faults',
  title: 'Time and copies when a node is slow or hung',
  parts: Object.keys(situations),
  async run(log, options) {
    const tables: Table[] = []
    for (const [name, situation] of Object.entries(situations))
      if (options.parts?.includes(name) ?? true) tables.push(await measure(name, situation, log, options))
    return tables
  },
}
