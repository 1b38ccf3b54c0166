/** Lets a long run proceed in parts: on several machines with `--shard`, and one after another with `--resume`. */
import { execFileSync } from 'node:child_process'
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { InvalidArgumentError } from 'commander'
import { ignoreErrors } from '../../../lib/base/core/errors.ts'
import { projectDir } from '../project.ts'
import { testCache } from '../test-cache.ts'
import type { FileResult } from './run-file.ts'
import { describeFailures } from './summary.ts'

export interface Shard {
  /** From 1 to `count`. */
  readonly index: number
  readonly count: number
}

/** @throws InvalidArgumentError unless the text is like `2/4` */
export function parseShard(text: string): Shard {
  const [, index = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.map(Number) ?? []
  if (index < 1 || index > count)
    throw new InvalidArgumentError('Specify a part and their number, such as 2/4.')
  return { index, count }
}

/** Deals the files out in turn, so that the slow files of one directory go to different shards. */
export function filesOfShard(files: readonly string[], { index, count }: Shard): string[] {
  return files.toSorted().filter((_, position) => position % count === index - 1)
}

/** The commit that a clone contains exactly. Undefined if it has uncommitted changes, or is no Git repository. */
export function cleanCommit(dir = projectDir): string | undefined {
  const git = (...args: string[]) => execFileSync('git', args, { cwd: dir, encoding: 'utf8', stdio: 'pipe' })
  return ignoreErrors(() =>
    git('status', '--porcelain') === '' ? git('rev-parse', 'HEAD').trim() : undefined,
  )
}

/** The results of the spec files on one commit. They are kept in the user's cache, so another clone can resume. */
export class Journal {
  readonly commit: string
  readonly #path: string

  /** @param isGate the gate skips a file's repetitions, so its results do not count for a complete run */
  constructor(commit: string, isGate: boolean, dir = testCache('results')) {
    this.commit = commit
    this.#path = `${dir}/${commit}.${isGate ? 'gate' : 'complete'}.ndjson`
  }

  record(result: FileResult): void {
    mkdirSync(dirname(this.#path), { recursive: true })
    // The leading line break ends a line that a killed run has left incomplete.
    appendFileSync(this.#path, `\n${JSON.stringify(result)}`)
  }

  /** The files whose latest run has passed a test and failed none. A file that was skipped completely may find its programs now. */
  passed(): Map<string, FileResult> {
    const lines = existsSync(this.#path) ? readFileSync(this.#path, 'utf8').split('\n') : []
    const results = lines.flatMap((line) => ignoreErrors((): FileResult => JSON.parse(line)) ?? [])
    const latest = new Map(results.map((result) => [result.file, result]))
    const hasPassed = (result: FileResult) =>
      describeFailures(result) === '' && result.results.some(({ outcome }) => outcome === 'passed')
    return new Map(latest.entries().filter(([, result]) => hasPassed(result)))
  }
}
