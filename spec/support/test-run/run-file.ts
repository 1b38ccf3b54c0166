import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { constants, setPriority, tmpdir } from 'node:os'
import { join } from 'node:path'
import { onEarlyExit } from '../processes.ts'
import { projectDir } from '../project.ts'
import { deferral } from '../scope.ts'
import { compileCacheEnv } from './compile-cache.ts'
import type { FileUsage, TestResult } from './event-reporter.ts'

export interface FileResult {
  readonly file: string
  readonly results: readonly TestResult[]
  readonly durationMs: number
  /** Includes the processes that it started and stopped, but not containers. 0 if the file was killed. */
  readonly cpuMs: number
  /** Why the file failed apart from its tests, if it did. */
  readonly problem: string | undefined
  /** Its output, truncated to the end if it is long. */
  readonly output: string
}

/** Selects tests by a part of their names. */
export interface NameFilter {
  readonly only?: string
  readonly except?: string
}

export interface RunOptions extends NameFilter {
  /** Runs the file at the lowest CPU priority. */
  readonly isBackground?: boolean | undefined
  readonly nodeFlags?: readonly string[]
  /** Further environment variables. */
  readonly env?: Readonly<Record<string, string>>
}

const maxOutputBytes = 64 * 1024
let counter = 0

/** Signals the process group of a test file, which includes the processes that it started. */
function endGroup(child: ChildProcess, signal: NodeJS.Signals): void {
  if (child.pid === undefined) return
  try {
    process.kill(-child.pid, signal)
  } catch {}
}

/** Linux may share the CPU between sessions first (see "autogroup" in sched(7)), and each file has its own session. */
function lowerPriority(pid: number): void {
  const { PRIORITY_LOW } = constants.priority
  try {
    setPriority(pid, PRIORITY_LOW)
    writeFileSync(`/proc/${pid}/autogroup`, String(PRIORITY_LOW))
  } catch {
    // The process has ended, or the kernel has no autogroups.
  }
}

function parseReport(text: string): { results: TestResult[]; cpuMs: number } {
  let cpuMs = 0
  const results: TestResult[] = []
  for (const line of text.split('\n')) {
    if (line === '') continue
    try {
      const entry = JSON.parse(line) as TestResult | FileUsage
      if ('cpuMs' in entry) cpuMs = entry.cpuMs
      else results.push(entry.detail === deferral ? { ...entry, outcome: 'deferred' } : entry)
    } catch {
      // The last line from a killed process may be truncated.
    }
  }
  return { results, cpuMs }
}

/**
 * The environment without npm's script variables, such as `ignore-scripts`, which would affect any npm that a spec
 * runs.
 */
export function userEnv(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('npm_')))
}

/**
 * Runs one spec file in its own process group. After `timeoutMs`, the file fails and gets SIGTERM, so that it can clean
 * up, and then SIGKILL.
 */
export async function runFile(
  file: string,
  timeoutMs: number,
  { only, except, isBackground, nodeFlags = [], env }: RunOptions = {},
): Promise<FileResult> {
  const startedMs = performance.now()
  counter += 1
  const resultsPath = join(tmpdir(), `starling-results-${process.pid}-${counter}.ndjson`)
  const child = spawn(
    process.execPath,
    [
      ...nodeFlags,
      `--test-reporter=${join(import.meta.dirname, 'event-reporter.ts')}`,
      `--test-reporter-destination=${resultsPath}`,
      ...(only === undefined ? [] : [`--test-name-pattern=${RegExp.escape(only)}`]),
      ...(except === undefined ? [] : [`--test-skip-pattern=${RegExp.escape(except)}`]),
      file,
    ],
    {
      cwd: projectDir,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
      // Kubernetes, containerd and their clients then spend less CPU time on garbage collection.
      env: { ...compileCacheEnv, GOGC: '400', ...userEnv(), ...env },
    },
  )
  if (isBackground && child.pid !== undefined) lowerPriority(child.pid)
  const forget = onEarlyExit(() => endGroup(child, 'SIGTERM'))
  let output = ''
  const collect = (chunk: Buffer) => {
    output = (output + chunk.toString('utf8')).slice(-maxOutputBytes)
  }
  child.stdout.on('data', collect)
  child.stderr.on('data', collect)
  let timedOut = false
  const gentle = setTimeout(() => {
    timedOut = true
    endGroup(child, 'SIGTERM')
  }, timeoutMs)
  const hard = setTimeout(() => endGroup(child, 'SIGKILL'), timeoutMs + 10_000)
  const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null]
  clearTimeout(gentle)
  clearTimeout(hard)
  endGroup(child, 'SIGKILL')
  forget()
  const { results, cpuMs } = parseReport(await readFile(resultsPath, 'utf8').catch(() => ''))
  await rm(resultsPath, { force: true })
  const failedTests = results.some((result) => result.outcome === 'failed')
  const problem = timedOut
    ? `did not end within ${Math.round(timeoutMs / 1000)} s`
    : results.length === 0
      ? `ran no test (${signal ?? `exit code ${code}`})`
      : code !== 0 && !failedTests
        ? `ended with ${signal ?? `exit code ${code}`}`
        : undefined
  return { file, results, durationMs: performance.now() - startedMs, cpuMs, problem, output }
}
