/**
 * The release check of every limit that depends on the machine's speed. It runs the specs that use
 * `spec/support/limits.ts` one at a time, so it needs an idle machine. A `*.limits.ts` file only measures, so the gate
 * skips it. The simulated sweeps run here with more seeds than in the gate. `--part` selects files.
 * A miss fails the run, unless it is within its ceiling in `spec/support/known-misses.ts`.
 */
import { globSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { builtBin } from '../support/built.ts'
import { knownMeasuredMisses } from '../support/known-misses.ts'
import { type Measurement, measurementsVariable, resultOf } from '../support/limits.ts'
import { projectDir } from '../support/project.ts'
import { builtVariable } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { readSource } from '../support/test-run/dependencies.ts'
import { installMissingPackages, packagesOf } from '../support/test-run/packages.ts'
import { runFile } from '../support/test-run/run-file.ts'
import { nameOf } from '../support/test-run/spec-names.ts'
import { describeFailures } from '../support/test-run/summary.ts'
import type { Benchmark, Table } from './benchmark.ts'

const fileTimeoutMs = 45 * 60_000

const mentions = (file: string, pattern: RegExp) => pattern.test(readSource(file) ?? '')
const isSimulation = (file: string) => mentions(file, /\b(?:consecutiveSeeds|runCount)\(/)
/** The other simulations only repeat their assertions more often. */
const recordsMeasurements = (file: string) => mentions(file, /\/support\/limits\.ts'|\bconsecutiveSeeds\(/)
const measuringSpecs = globSync('spec/**/*.{spec,limits}.ts', { cwd: projectDir })
  .filter((file) => recordsMeasurements(file) || isSimulation(file))
  .sort()
/** These parts use virtual time, and run every night. */
export const simulatedParts = measuringSpecs.filter(isSimulation).map(nameOf)

const rounded = (value: number) => Number(value.toPrecision(4))

function rowOf(measurement: Measurement): (string | number)[] {
  const { what, value, limit, control, ceiling } = measurement
  const [relation, bound] =
    'atLeast' in limit ? ['>=', limit.atLeast] : 'below' in limit ? ['<', limit.below] : ['<=', limit.atMost]
  return [
    what,
    Number.isFinite(value) ? rounded(value) : '-',
    `${relation} ${rounded(Number(bound))}`,
    control === undefined ? '-' : rounded(control),
    ceiling ?? '-',
    resultOf(measurement),
  ]
}

/** Judges the measurements of a part. Those of a sweep already have their ceilings. */
export function tableOf(part: string, recorded: readonly Measurement[]) {
  const measurements = recorded.map((one) => {
    const known = knownMeasuredMisses.find((miss) => miss.part === part && miss.names.includes(one.what))
    return known === undefined ? one : { ...one, ceiling: known.ceiling }
  })
  return {
    part,
    columns: ['measurement', 'value', 'limit', 'control', 'ceiling', 'result'],
    rows: measurements.map(rowOf),
    misses: measurements.filter((one) => resultOf(one) === 'MISSED').map(({ what }) => what),
  }
}

async function measureSpec(file: string): Promise<Table> {
  await using directory = await tempFolder('limits')
  const path = join(directory.path, 'measurements')
  await writeFile(path, '')
  const result = await runFile(file, fileTimeoutMs, { env: { [measurementsVariable]: path } })
  const lines = (await readFile(path, 'utf8')).split('\n').filter((line) => line !== '')
  const measurements = lines.map((line) => JSON.parse(line) as Measurement)
  const table = tableOf(nameOf(file), measurements)
  const misses = [
    ...table.misses,
    ...result.results
      .filter(({ outcome }) => outcome === 'skipped')
      .map(({ detail }) => `skipped: ${detail}`),
    ...(measurements.length === 0 && recordsMeasurements(file) ? ['no measurement was recorded'] : []),
    describeFailures(result),
  ]
  return { ...table, misses: misses.filter((miss) => miss !== '') }
}

export const limits: Benchmark = {
  name: 'limits',
  title: 'Limits on real time, copies and memory; fails on a new or grown miss',
  parts: [...new Set(measuringSpecs.map(nameOf))],
  async run(log, { parts }) {
    const files = measuringSpecs.filter((file) => parts?.includes(nameOf(file)) ?? true)
    await installMissingPackages(packagesOf(files), log)
    if (!files.every(isSimulation)) process.env[builtVariable] = await builtBin()
    const tables: Table[] = []
    for (const file of files) {
      const table = await measureSpec(file)
      log(`${file}: ${table.rows.length} measurements, ${table.misses?.length} misses`)
      tables.push(table)
    }
    return tables
  },
}
