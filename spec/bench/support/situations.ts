import { failuresOf, Scene, type Situation, type SituationResult } from '../../robustness/situations/scene.ts'
import { startTestbed } from '../../robustness/testbed.ts'
import { saveTimeline } from '../../robustness/timeline.ts'
import type { BenchmarkOptions, Table } from '../benchmark.ts'
import { builds } from './builds.ts'
import { round } from './statistics.ts'

type Log = (line: string) => void
/** Whether the rounds of a situation share one cluster. */
type ClusterUse = 'shared' | 'per-round'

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
  cluster: ClusterUse,
): Promise<Table> {
  const { quick, rounds = quick ? 1 : 3, registryKind = 'token' } = options
  const rows: Record<string, string | number>[] = []
  for (const [build, bin] of await builds()) {
    const start = () => startTestbed({ ...situation.testbed, registryKind, binOf: () => bin })
    await using shared = cluster === 'shared' ? await start() : undefined
    for (let index = 1; index <= rounds; index++) {
      await using undo = new AsyncDisposableStack()
      const testbed = shared ?? undo.use(await start())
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

/** Plays the selected situations with each build, and returns a table for each situation. */
export async function measureSituations(
  situations: Readonly<Record<string, Situation>>,
  log: Log,
  options: BenchmarkOptions,
  cluster: ClusterUse,
): Promise<Table[]> {
  const tables: Table[] = []
  for (const [name, situation] of Object.entries(situations))
    if (options.parts?.includes(name) ?? true)
      tables.push(await measure(name, situation, log, options, cluster))
  return tables
}
