import { readFileSync } from 'node:fs'
import type { TestEvent } from 'node:test/reporters'

/** One finished test, as a line of JSON. */
export interface TestResult {
  /** Names from the outermost suite to the test. */
  readonly path: readonly string[]
  readonly outcome: 'passed' | 'failed' | 'skipped' | 'deferred'
  readonly durationMs: number
  /** Reason of a skip, or error of a failure. */
  readonly detail: string
  readonly line: number | undefined
}

/** The last line of a file's report. Both values count from the start of the process. */
export interface FileUsage {
  readonly cpuMs: number
  readonly uptimeMs: number
}

/** The CPU time of this process, and of the descendants whose end it has awaited: fields 14 to 17 of proc_pid_stat(5). */
export function usage(): FileUsage {
  const stat = readFileSync('/proc/self/stat', 'utf8')
  const ticks = stat.slice(stat.lastIndexOf(')')).split(' ').slice(12, 16)
  return {
    cpuMs: ticks.reduce((sum, value) => sum + 10 * Number(value), 0),
    uptimeMs: 1000 * process.uptime(),
  }
}

interface EventData {
  readonly name: string
  readonly nesting: number
  readonly line?: number
  readonly skip?: string | boolean
  readonly todo?: string | boolean
  readonly details?: { readonly duration_ms?: number; readonly type?: string; readonly error?: unknown }
}

interface TestFailure {
  readonly failureType?: string
  readonly cause?: unknown
}

function describeFailure(error: unknown): string {
  const cause = (error as TestFailure | undefined)?.cause ?? error
  if (!(cause instanceof Error)) return String(cause)
  const reasons: string[] = [cause.stack ?? cause.message]
  for (let inner = cause.cause; inner instanceof Error && reasons.length < 5; inner = inner.cause) {
    reasons.push(`because: ${inner.stack ?? inner.message}`)
  }
  return reasons.join('\n')
}

/** A suite counts only if it is skipped or fails by itself, for example in a hook. */
function resultOf(type: string, data: EventData, path: readonly string[]): TestResult | undefined {
  const isSuite = data.details?.type === 'suite'
  const error = data.details?.error
  const base = { path, durationMs: data.details?.duration_ms ?? 0, line: data.line }
  const skip = data.skip ?? data.todo
  if (skip !== undefined && skip !== false) {
    return { ...base, outcome: 'skipped', detail: typeof skip === 'string' ? skip : '' }
  }
  if (type === 'test:pass') return isSuite ? undefined : { ...base, outcome: 'passed', detail: '' }
  if ((error as TestFailure | undefined)?.failureType === 'subtestsFailed') return undefined
  return { ...base, outcome: 'failed', detail: describeFailure(error) }
}

/** The results among the events of node:test. */
export async function* resultsOf(source: AsyncIterable<TestEvent>): AsyncGenerator<TestResult> {
  const names: string[] = []
  for await (const event of source) {
    const data = event.data as unknown as EventData
    if (event.type === 'test:start') {
      names.length = data.nesting
      names.push(data.name)
    }
    // An uncaught error outside a running test fails the file, but node:test reports it only as a diagnostic.
    if (event.type === 'test:diagnostic' && event.data.message.startsWith('Error:'))
      process.stderr.write(`${event.data.message}\n`)
    if (event.type === 'test:pass' || event.type === 'test:fail') {
      const result = resultOf(event.type, data, [...names.slice(0, data.nesting), data.name])
      if (result !== undefined) yield result
    }
  }
}

/** A reporter for node:test: each result is written as one line of JSON (see `TestResult`). */
export default async function* eventReporter(source: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  for await (const result of resultsOf(source)) yield `${JSON.stringify(result)}\n`
  yield `${JSON.stringify(usage())}\n`
}
