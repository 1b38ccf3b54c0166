/**
 * `npm run bench` prints a table for each benchmark, and then all results and the machine's specifications as JSON.
 * Like the tests, it installs the Debian packages that the selected benchmarks need.
 */
import { globSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { availableParallelism, cpus, loadavg, release, totalmem } from 'node:os'
import { basename, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { formatSize } from '../../lib/base/core/units.ts'
import { formatTable } from '../support/table.ts'
import { installMissingPackages, packagesOf } from '../support/test-run/packages.ts'
import { registryKinds } from '../support/upstream-registry.ts'
import type { Benchmark, Table } from './benchmark.ts'

interface BenchmarkResult extends Table {
  readonly name: string
  readonly title: string
  readonly durationMs: number
  /** The one-minute load average before the benchmark. It is near 0 on an idle machine. */
  readonly loadBefore: number
}

interface FoundBenchmark extends Benchmark {
  /** The exporting file, relative to the project. */
  readonly file: string
}

const usage = `Usage: npm run bench -- [NAME …] [--part PART …] [--rounds N] [--registry open|token] [--quick] [--json FILE]

Runs the named benchmarks, or all by default. --list only lists them. --quick shortens them at the expense of accuracy.`

const print = (text: string) => process.stdout.write(`${text}\n`)
const log = (line: string) => process.stderr.write(`  ${line}\n`)

function isBenchmark(value: unknown): value is Benchmark {
  const candidate = value as Partial<Benchmark> | null
  return typeof candidate?.name === 'string' && typeof candidate.run === 'function'
}

/** Loads the benchmarks exported by the files in this directory. */
async function findBenchmarks(): Promise<FoundBenchmark[]> {
  const files = globSync('*.ts', { cwd: import.meta.dirname }).sort()
  const found: FoundBenchmark[] = []
  for (const file of files) {
    if (file === basename(import.meta.filename) || file.endsWith('.spec.ts')) continue
    const module = (await import(pathToFileURL(join(import.meta.dirname, file)).href)) as Record<
      string,
      unknown
    >
    for (const benchmark of Object.values(module).filter(isBenchmark))
      found.push({ ...benchmark, file: `spec/bench/${file}` })
  }
  return found
}

function machineFacts(): Record<string, string | number> {
  return {
    processor: cpus()[0]?.model.trim() ?? 'unknown',
    processors: availableParallelism(),
    memory: formatSize(totalmem()),
    kernel: release(),
    node: process.version,
  }
}

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      json: { type: 'string' },
      quick: { type: 'boolean', default: false },
      list: { type: 'boolean' },
      help: { type: 'boolean', short: 'h' },
      part: { type: 'string', multiple: true },
      rounds: { type: 'string' },
      registry: { type: 'string' },
    },
  })
  if (values.help) return void print(usage)
  const registryKind = registryKinds.find((kind) => kind === values.registry)
  if (registryKind !== values.registry) {
    print(`Unknown registry ${values.registry}. Use ${registryKinds.join(' or ')}.`)
    process.exitCode = 2
    return
  }
  const all = await findBenchmarks()
  const unknownPart = values.part?.find(
    (part) =>
      !all.some((benchmark) => positionals.includes(benchmark.name) && benchmark.parts?.includes(part)),
  )
  const unknown = positionals.filter((name) => !all.some((benchmark) => benchmark.name === name))
  if (values.list === true || unknown.length > 0 || unknownPart !== undefined) {
    if (unknownPart !== undefined)
      print(`None of the selected benchmarks has a part ${unknownPart}. Available benchmarks:`)
    if (unknown.length > 0) print(`Unknown benchmark ${unknown.join(', ')}. Available benchmarks:`)
    print(
      formatTable(
        ['name', 'description'],
        all.map(({ name, title, parts }) => [
          name,
          parts === undefined ? title : `${title}; --part ${parts.join(', ')}`,
        ]),
      ),
    )
    process.exitCode = values.list === true ? 0 : 2
    return
  }
  const { quick, part: parts } = values
  const rounds =
    values.rounds === undefined ? undefined : Math.max(1, Number.parseInt(values.rounds, 10) || 1)
  const selected = all.filter(({ name }) => positionals.length === 0 || positionals.includes(name))
  await installMissingPackages(packagesOf(selected.map(({ file }) => file)), log)
  const machine = machineFacts()
  print(formatTable(['machine', ''], Object.entries(machine)))
  const results: BenchmarkResult[] = []
  for (const benchmark of selected) {
    print(`\n# ${benchmark.name}: ${benchmark.title}\n`)
    const loadBefore = loadavg()[0] ?? 0
    const startedMs = performance.now()
    try {
      const found = await benchmark.run(log, { quick, parts, rounds, registryKind })
      const durationMs = Math.round(performance.now() - startedMs)
      for (const table of Array.isArray(found) ? (found as readonly Table[]) : [found as Table]) {
        results.push({ name: benchmark.name, title: benchmark.title, durationMs, loadBefore, ...table })
        if (table.part !== undefined) print(`## ${table.part}\n`)
        print(formatTable(table.columns, table.rows))
        for (const note of table.notes ?? []) print(`\n${note}`)
        for (const miss of table.misses ?? []) {
          print(`\nmissed: ${miss}`)
          process.exitCode = 1
        }
        print('')
      }
      print(
        `\nLoad average before the run: ${loadBefore.toFixed(1)}. Duration: ${(durationMs / 1000).toFixed(0)} s.`,
      )
    } catch (error) {
      print(`failed: ${error instanceof Error ? error.stack : String(error)}`)
      process.exitCode = 1
    }
  }
  const json = JSON.stringify({ machine, measuredAt: new Date().toISOString(), quick, results })
  if (values.json === undefined) print(`\n${json}`)
  else await writeFile(values.json, `${json}\n`)
}

await main()
