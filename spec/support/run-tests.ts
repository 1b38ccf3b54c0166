/**
 * `npm test` runs lint, type checks, the unit and simulation specs, and one integration test per main feature.
 * `npm run test:all` runs every spec. Both exit with 1 if something failed or no test ran. Arguments after `--`:
 *
 * - `WORD …`: every spec file whose path contains one of the words, including slow ones;
 * - `--changed [REVISION]`: only the specs affected by changes since that revision (default: HEAD);
 * - `--rest`: with `test:all`, only the tests that `npm test` skips;
 * - `--no-install`: install no Debian packages; `--no-checks`: skip lint and type checks.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { builtBin } from './built.ts'
import { runToEnd } from './processes.ts'
import { projectDir } from './project.ts'
import { builtVariable } from './starling-program.ts'
import { forbidFetching } from './test-cache.ts'
import { changedSince, specsOf } from './test-run/changed.ts'
import {
  findSpecs,
  folderOf,
  groupsOf,
  nameFilterOf,
  type Selection,
  startsNodes,
  type TestGroup,
} from './test-run/groups.ts'
import { installMissingPackages } from './test-run/packages.ts'
import { type FileResult, runFile } from './test-run/run-file.ts'
import { runConcurrently } from './test-run/schedule.ts'
import { describeFailures, type Part, printSummary, skipAnnotations } from './test-run/summary.ts'

const print = (text: string) => process.stdout.write(`${text}\n`)
const seconds = (durationMs: number) => `${(durationMs / 1000).toFixed(1)} s`

async function runCheck(name: string, program: string, args: readonly string[]): Promise<Part> {
  const startedMs = performance.now()
  const outcome = await runToEnd(join(projectDir, 'node_modules', '.bin', program), args, {
    cwd: projectDir,
    timeoutMs: 5 * 60_000,
  })
  const durationMs = performance.now() - startedMs
  const problem = outcome.code === 0 ? undefined : `${outcome.stdout}${outcome.stderr}`.trim()
  print(`${problem === undefined ? '✓' : '✗'} ${name} (${seconds(durationMs)})`)
  if (problem !== undefined) print(problem)
  return { name, durationMs, files: [], problem }
}

async function runChecks(): Promise<Part[]> {
  return [
    await runCheck('lint', 'biome', ['check', '--error-on-warnings', '.']),
    await runCheck('types', 'tsc', ['--noEmit']),
    await runCheck('types of the page', 'tsc', ['--project', 'spec/support/tsconfig.page.json']),
  ]
}

async function runAndTell(file: string, group: TestGroup, selection: Selection): Promise<FileResult> {
  const { timeoutMs, isBackground } = group
  const result = await runFile(file, timeoutMs, { ...nameFilterOf(file, selection), isBackground })
  const failures = describeFailures(result)
  const outcome = `${result.results.length} tests, ${seconds(result.durationMs)}`
  print(`${failures === '' ? '✓' : '✗'} ${file} (${outcome})`)
  if (failures !== '') print(failures)
  return result
}

/** @returns one part per directory, with the total duration of its files */
async function runGroup(group: TestGroup, selection: Selection): Promise<Part[]> {
  const run = (file: string) => runAndTell(file, group, selection)
  const files = await runConcurrently(group.files, group.concurrency, run)
  return [...Map.groupBy(files, ({ file }) => folderOf(file))]
    .map(([name, members]) => {
      const durationMs = members.reduce((sum, file) => sum + file.durationMs, 0)
      return { name, durationMs, files: members, problem: undefined }
    })
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}

const options = {
  all: { type: 'boolean', default: false },
  rest: { type: 'boolean', default: false },
  changed: { type: 'boolean', default: false },
  'no-checks': { type: 'boolean', default: false },
  'no-install': { type: 'boolean', default: false },
} as const

const readSource = (path: string) => {
  const file = join(projectDir, path)
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined
}

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({ allowPositionals: true, options })
  const words = values.changed ? [] : positionals
  const selection = values.rest ? 'rest' : values.all || words.length > 0 ? 'all' : 'quick'
  let specs = findSpecs(selection).filter(
    (file) => words.length === 0 || words.some((word) => file.includes(word)),
  )
  if (values.changed) {
    const changed = changedSince(positionals[0] ?? 'HEAD')
    specs = specsOf(changed, specs, readSource)
    print(`${changed.length} files changed, which affects ${specs.length} spec files`)
  }
  print(`Node ${process.version}, ${process.platform} ${process.arch}`)
  if (values['no-install']) forbidFetching()
  const [parts] = await Promise.all([
    words.length === 0 && !values.rest && !values['no-checks'] ? runChecks() : ([] as Part[]),
    values['no-install'] ? undefined : installMissingPackages(print),
  ])
  if (specs.some(startsNodes)) process.env[builtVariable] = await builtBin()
  const running: Promise<Part[]>[] = []
  for (const group of groupsOf(specs)) {
    const result = runGroup(group, selection)
    running.push(result)
    if (!group.isBackground) await result
  }
  parts.push(...(await Promise.all(running)).flat())
  if (process.env.GITHUB_ACTIONS === 'true') for (const line of skipAnnotations(parts)) print(line)
  const totals = printSummary(parts, print)
  if (totals.failed > 0 || (totals.passed === 0 && !values.changed)) process.exitCode = 1
}

await main()
