import { folderOf } from './groups.ts'
import type { FileResult } from './run-file.ts'
import { describeFailures } from './summary.ts'

/** More failures than this in one run are unlikely to be flakes. */
export const maxSecondTries = 2

/** A flaky file, which failed concurrently but passed alone. It indicates a defect in the test or the product. */
export interface Unsteady {
  readonly file: string
  readonly failures: string
}

/**
 * Retries each failed file alone, because two shared cores can starve one process among twenty. If more than `left`
 * files failed, none is retried. The robustness suite is never retried: its races and timing are the faults it looks for.
 * @returns the results, with retries in place of first attempts, and the files that passed only on the retry
 */
export async function giveSecondTries(
  results: readonly FileResult[],
  left: number,
  run: (file: string) => Promise<FileResult>,
): Promise<{ results: FileResult[]; unsteady: Unsteady[]; tries: number }> {
  const failed = results.filter(
    (result) => describeFailures(result) !== '' && folderOf(result.file) !== 'robustness',
  )
  if (failed.length === 0 || failed.length > left) {
    return { results: [...results], unsteady: [], tries: 0 }
  }
  const unsteady: Unsteady[] = []
  const replaced = new Map<string, FileResult>()
  for (const first of failed) {
    const second = await run(first.file)
    replaced.set(first.file, second)
    if (describeFailures(second) === '')
      unsteady.push({ file: first.file, failures: describeFailures(first) })
  }
  return {
    results: results.map((result) => replaced.get(result.file) ?? result),
    unsteady,
    tries: failed.length,
  }
}
