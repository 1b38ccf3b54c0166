/**
 * The release check of every limit that depends on the machine's speed. It runs the specs that use
 * `spec/support/limits.ts` one at a time, so it needs an idle machine. A `*.limits.ts` file only measures, so the gate
 * skips it. The simulated sweeps run here with more seeds than in the gate. `--part` selects files.
 */
import { globSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { builtBin } from '../support/built.ts'
import { isMet, type Measurement, measurementsVariable } from '../support/limits.ts'
import { projectDir } from '../support/project.ts'
import { builtVariable } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { readSource } from '../support/test-run/dependencies.ts'
import { installMissingPackages, packagesOf } from '../support/test-run/packages.ts'
import { runFile } from '../support/test-run/run-file.ts'
import { describeFailures } from '../support/test-run/summary.ts'
import type { Benchmark, Table } from './benchmark.ts'

const fileTimeoutMs = 20 * 60_000

const partOf = (file: string) => file.slice('spec/'.length, file.indexOf('.'))
const measuringSpecs = globSync('spec/**/*.{spec,limits}.ts', { cwd: projectDir })
  .filter((file) => /\/support\/limits\.ts'|\bconsecutiveSeeds\(/.test(readSource(file) ?? ''))
  .sort()
const rounded = (value: number) => Number(value.toPrecision(4))

function rowOf(measurement: Measurement): (string | number)[] {
  const { what, value, limit, control } = measurement
  const [relation, bound] =
    'atLeast' in limit ? ['>=', limit.atLeast] : 'below' in limit ? ['<', limit.below] : ['<=', limit.atMost]
  return [
    what,
    Number.isFinite(value) ? rounded(value) : '-',
    `${relation} ${rounded(Number(bound))}`,
    control === undefined ? '-' : rounded(control),
    isMet(measurement) ? 'met' : 'MISSED',
  ]
}

async function measureSpec(file: string): Promise<Table> {
  await using directory = await tempFolder('limits')
  const path = join(directory.path, 'measurements')
  await writeFile(path, '')
  const result = await runFile(file, fileTimeoutMs, { env: { [measurementsVariable]: path } })
  const lines = (await readFile(path, 'utf8')).split('\n').filter((line) => line !== '')
  const measurements = lines.map((line) => JSON.parse(line) as Measurement)
  const misses = [
    ...measurements.filter((measurement) => !isMet(measurement)).map(({ what }) => what),
    ...result.results
      .filter(({ outcome }) => outcome === 'skipped')
      .map(({ detail }) => `skipped: ${detail}`),
    ...(measurements.length === 0 ? ['no measurement was recorded'] : []),
    describeFailures(result),
  ]
  return {
    part: partOf(file),
    columns: ['measurement', 'value', 'limit', 'control', 'result'],
    rows: measurements.map(rowOf),
    misses: misses.filter((miss) => miss !== ''),
  }
}

export const limits: Benchmark = {
  name: 'limits',
  title: 'Limits on real time, copies and memory; fails on a miss',
  parts: [...new Set(measuringSpecs.map(partOf))],
  async run(log, { parts }) {
    const files = measuringSpecs.filter((file) => parts?.includes(partOf(file)) ?? true)
    await installMissingPackages(packagesOf(files), log)
    process.env[builtVariable] = await builtBin()
    const tables: Table[] = []
    for (const file of files) {
      const table = await measureSpec(file)
      log(`${file}: ${table.rows.length} measurements, ${table.misses?.length} misses`)
      tables.push(table)
    }
    return tables
  },
}
