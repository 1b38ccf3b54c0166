/**
 * `npm test` runs lint, type checks and the quick tier, which needs only Node.js and the clone.
 * `npm run test:all` adds the gate tier, and installs its programs. Both exit with 1 if something failed or no test ran.
 */
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { dirname, join } from 'node:path'
import { builtBin } from './built.ts'
import { findOrFetch } from './conda-programs.ts'
import { containerdReleases } from './containerd-release.ts'
import { runToEnd } from './processes.ts'
import { projectDir } from './project.ts'
import { gateVariable } from './scope.ts'
import { builtVariable } from './starling-program.ts'
import { forbidFetching } from './test-cache.ts'
import { changedSince, specsOf, splitAffected } from './test-run/changed.ts'
import { fillCompileCache } from './test-run/compile-cache.ts'
import { readSource } from './test-run/dependencies.ts'
import { envOf, groupsOf, hasRepetitions, largeHeap, nodeFlagsOf, type TestGroup } from './test-run/groups.ts'
import { type RunnerOptions, readOptions } from './test-run/options.ts'
import { checksForPrograms, installMissingPackages, packagesOf } from './test-run/packages.ts'
import { cleanCommit, filesOfShard, Journal } from './test-run/resume.ts'
import { type FileResult, type NameFilter, runFile, runTogether } from './test-run/run-file.ts'
import { runConcurrently } from './test-run/schedule.ts'
import { findSpecs, folderOf, schedulingOf, startsNodes, tierOf } from './test-run/spec-names.ts'
import { describeFailures, type Part, printSummary, skipAnnotations } from './test-run/summary.ts'
import { testedVersions } from './tested-versions.ts'

/** One `FileResult` per line, with the duration of each test. `--rest` continues the file of the quick run. */
const resultsFile = join(projectDir, '.tmp', 'test-results.ndjson')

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
    // Each checker repeats a part of the work, so the default of four is slower on a small machine.
    await runCheck('types', 'tsc', ['--noEmit', '--checkers', String(Math.min(4, availableParallelism()))]),
    await runCheck('types of the page', 'tsc', ['--project', 'spec/support/tsconfig.page.json']),
  ]
}

async function runBatch(
  files: readonly string[],
  group: TestGroup,
  filter: NameFilter,
): Promise<FileResult[]> {
  const [first = ''] = files
  const { timeoutMs, isBackground } = group
  const options = { isBackground, nodeFlags: nodeFlagsOf(first), env: envOf(first) }
  const results =
    files.length > 1
      ? await runTogether(files, timeoutMs, options)
      : [await runFile(first, timeoutMs, { ...filter, ...options })]
  for (const result of results) report(result)
  return results
}

function describeRun({ file, results, durationMs, cpuMs, output }: FileResult): string {
  const outcome = `${results.length} tests, ${seconds(durationMs)}, ${seconds(cpuMs)} of CPU time`
  return `${file} (${[outcome, ...testedVersions(output)].join(', ')})`
}

function report(result: FileResult): void {
  appendFileSync(resultsFile, `${JSON.stringify(result)}\n`)
  const failures = describeFailures(result)
  print(`${failures === '' ? '✓' : '✗'} ${describeRun(result)}`)
  if (failures !== '') print(failures)
}

/** @returns one part per directory, with the total duration of its files */
async function runGroup(
  group: TestGroup,
  run: (batch: readonly string[]) => Promise<FileResult[]>,
): Promise<Part[]> {
  const files = (await runConcurrently(group.batches, group.concurrency, run)).flat()
  return [...Map.groupBy(files, ({ file }) => folderOf(file))]
    .map(([name, members]) => {
      const durationMs = members.reduce((sum, file) => sum + file.durationMs, 0)
      return { name, durationMs, files: members, problem: undefined }
    })
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}

function fail(message: string): never {
  process.stderr.write(`error: ${message}\n`)
  process.exit(1)
}

function changedFiles(revision: string): string[] {
  try {
    return changedSince(revision)
  } catch {
    return fail(`Git cannot compare this directory with ${revision}; specify a revision of this clone`)
  }
}

/** `deferred` lists the files that a change affects, but whose slow tests do not run. */
function select({ words, all, rest, release = false, changed: revision }: RunnerOptions): {
  specs: readonly string[]
  deferred: readonly string[]
} {
  const selection = rest || all || release || words.length > 0 ? 'all' : 'quick'
  const isNamed = (file: string) => words.length === 0 || words.some((word) => file.includes(word))
  const isOfRun = (file: string) =>
    release
      ? tierOf(file) === 'release' || hasRepetitions(file)
      : tierOf(file) !== 'release' || (words.length > 0 && folderOf(file) !== 'pre-release')
  const named = findSpecs().filter((file) => isNamed(file) && !(rest && tierOf(file) === 'quick'))
  const specs = named.filter((file) => isOfRun(file) && (selection === 'all' || tierOf(file) === 'quick'))
  const unknown = words.find((word) => !specs.some((file) => file.includes(word)))
  if (unknown !== undefined)
    fail(`no selected spec file has ${unknown} in its path; spec/pre-release needs --release`)
  if (revision === undefined) return { specs, deferred: [] }
  const changed = changedFiles(revision)
  const affected = specsOf(changed, named, readSource)
  print(`${changed.length} files changed, which affects ${affected.length} spec files`)
  const { complete, deferred } = splitAffected(affected.filter(isOfRun), changed, selection)
  return { specs: complete, deferred: [...deferred, ...affected.filter((file) => !isOfRun(file))] }
}

function printDeferred(files: readonly string[]): void {
  if (files.length === 0) return
  print(`\n${files.map((file) => `deferred: ${file}`).join('\n')}`)
  print(
    `The slow tests of these ${files.length} affected files did not run. Run them by name, with --all or with --release.`,
  )
}

/** @param isGate whether the run skips repetitions, which are the only tests of a quick file that may need programs */
function needsPrograms(file: string, isGate: boolean): boolean {
  if (tierOf(file) === 'quick') return !isGate && hasRepetitions(file)
  return schedulingOf(file) !== 'background' && (startsNodes(file) || checksForPrograms(file))
}

async function install(packages: readonly string[], { words, changed }: RunnerOptions): Promise<void> {
  await installMissingPackages(packages, print)
  // In a complete run, several files would download each of these concurrently.
  if (words.length === 0 && changed === undefined)
    await Promise.all([containerdReleases(), findOrFetch('helm')])
}

/** The release tier always records its results, so that an interrupted run can be resumed. */
function journalOf(options: RunnerOptions, isGate: boolean): Journal | undefined {
  const { resume, release, only, except, list } = options
  if (!(resume || (release && !list)) || (only ?? except) !== undefined) return undefined
  const commit = cleanCommit()
  if (commit !== undefined) return new Journal(commit, isGate)
  if (resume) fail('--resume needs a clone without uncommitted changes; commit or stash them')
  print('warning: this clone has uncommitted or untracked files, so --resume cannot continue this run')
  return undefined
}

function record(journal: Journal, results: readonly FileResult[], { install }: RunnerOptions): void {
  if (cleanCommit() !== journal.commit)
    print('warning: the clone has changed during this run, so --resume will repeat that file')
  // With --no-install, a later run can still install the programs of the skipped tests.
  else for (const result of results) if (install || !hasSkipped(result)) journal.record(result)
}

const hasSkipped = ({ results }: FileResult) => results.some(({ outcome }) => outcome === 'skipped')

const afterQuickTier = [
  'This was the quick tier. The rest uses real containerd, and takes about 15 minutes.',
  'Run it as root on Debian, where it installs its programs: npm test -- --rest',
]

async function main(): Promise<void> {
  const options = readOptions()
  const { specs: selected, deferred } = select(options)
  const isGate = options.words.length === 0 && !options.release
  const journal = journalOf(options, isGate)
  const passed = options.resume ? journal?.passed() : undefined
  const files = options.shard === undefined ? selected : filesOfShard(selected, options.shard)
  const earlier = files.flatMap((file) => passed?.get(file) ?? [])
  const specs = files.filter((file) => passed?.has(file) !== true)
  const waiting = new Set(specs.filter((file) => needsPrograms(file, isGate)))
  const packages = packagesOf([...waiting])
  if (options.list) {
    print([...specs, `Debian packages: ${packages.join(' ') || 'none'}`].join('\n'))
    return printDeferred(deferred)
  }
  print(`Node ${process.version}, ${process.platform} ${process.arch}`)
  for (const result of earlier) print(`✓ earlier: ${describeRun(result)}`)
  if (isGate) process.env[gateVariable] = '1'
  const mayInstall = options.install && waiting.size > 0
  if (!mayInstall) forbidFetching()
  // The installation mostly waits for the network and the disk, so files that need no program run meanwhile.
  const installed = mayInstall ? install(packages, options) : undefined
  // The first specs mostly wait, so the checks run beside them.
  const running = isGate && !options.rest && options.checks ? [runChecks()] : []
  const [bin] = await Promise.all([
    specs.some(startsNodes) ? builtBin() : undefined,
    isGate && fillCompileCache(specs, largeHeap),
  ])
  if (bin !== undefined) process.env[builtVariable] = bin
  mkdirSync(dirname(resultsFile), { recursive: true })
  if (!options.rest) writeFileSync(resultsFile, '')
  const mayShare = isGate && options.only === undefined && options.except === undefined
  for (const group of groupsOf(specs, waiting, mayShare)) {
    const result = runGroup(group, async (batch) => {
      if (batch.some((file) => waiting.has(file))) await installed
      const results = await runBatch(batch, group, options)
      if (journal !== undefined) record(journal, results, options)
      return results
    })
    running.push(result)
    if (!group.isBackground) await result
  }
  const parts = (await Promise.all(running)).flat()
  if (earlier.length > 0)
    parts.push({ name: 'earlier runs', durationMs: 0, files: earlier, problem: undefined })
  if (process.env.GITHUB_ACTIONS === 'true') for (const line of skipAnnotations(parts)) print(line)
  const isQuickTier = isGate && !options.all && !options.rest && options.changed === undefined
  const totals = printSummary(parts, print, isQuickTier ? afterQuickTier : [])
  printDeferred(deferred)
  if (totals.failed > 0 || (totals.passed === 0 && options.changed === undefined)) process.exitCode = 1
}

await main()
