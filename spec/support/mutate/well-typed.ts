import { runToEnd } from '../processes.ts'
import { lineOf, mutated } from './mutants.ts'
import type { WiringMutant } from './wiring.ts'
import type { Workspace } from './workspace.ts'

export interface Candidate extends WiringMutant {
  readonly path: string
  /** The unchanged source. */
  readonly text: string
}

/** Whoever drops a call also deletes its import, so an unused name is no error. */
const project = {
  extends: './tsconfig.json',
  compilerOptions: { noUnusedLocals: false, noUnusedParameters: false },
  include: ['lib'],
}

const overlap = ({ path, statement }: Candidate, other: Candidate) =>
  path === other.path && statement.start < other.statement.end && other.statement.start < statement.end

async function typeErrors(workspace: Workspace, batch: readonly Candidate[]) {
  const files = Map.groupBy(batch, ({ path }) => path)
  for (const [path, mutants] of files) {
    const fromEnd = mutants.toSorted((a, b) => b.start - a.start)
    await workspace.write(path, fromEnd.reduce(mutated, mutants[0]?.text ?? ''))
  }
  const { code, stdout, stderr } = await runToEnd(
    workspace.at('node_modules/.bin/tsc'),
    ['--project', 'tsconfig.mutants.json', '--checkers', '1'],
    { cwd: workspace.path, timeoutMs: 600_000 },
  )
  for (const { path, text } of batch) await workspace.write(path, text)
  const errors = [...stdout.matchAll(/^(\S+)\((\d+),\d+\): error/gm)]
  if (code !== 0 && errors.length === 0) throw new Error(`the type check failed:\n${stdout}${stderr}`)
  return errors.map(([, path, line]) => ({ path, line: Number(line) }))
}

/** Checks mutants of different statements together, and splits the batch if an error is in none of those statements. */
async function passing(workspace: Workspace, batch: readonly Candidate[]): Promise<readonly Candidate[]> {
  const errors = await typeErrors(workspace, batch)
  if (batch.length === 1) return errors.length === 0 ? batch : []
  const causes = errors.map((error) =>
    batch.find(
      ({ path, text, statement: { start, end } }) =>
        path === error.path && lineOf(text, start) <= error.line && error.line <= lineOf(text, end),
    ),
  )
  const rest = batch.filter((candidate) => !causes.includes(candidate))
  if (!causes.includes(undefined) || rest.length === 0) return rest
  if (rest.length < batch.length) return passing(workspace, rest)
  const suspects = rest.filter(({ path }) => errors.some((error) => error.path === path))
  const first =
    suspects.length > 0 && suspects.length < rest.length ? suspects : rest.slice(0, rest.length >> 1)
  const second = rest.filter((candidate) => !first.includes(candidate))
  return [...(await passing(workspace, first)), ...(await passing(workspace, second))]
}

/** The first `count` candidates that pass the type check. `npm test` rejects the others without any test, so they say nothing about it. */
export async function wellTyped(
  workspace: Workspace,
  candidates: readonly Candidate[],
  count: number,
): Promise<Candidate[]> {
  await workspace.write('tsconfig.mutants.json', JSON.stringify(project))
  const verdicts = new Map<Candidate, boolean>()
  const chosen: Candidate[] = []
  for (const [index, candidate] of candidates.entries()) {
    if (chosen.length === count) break
    if (!verdicts.has(candidate)) {
      const batch: Candidate[] = []
      for (const next of candidates.slice(index, index + 3 * count))
        if (!verdicts.has(next) && !batch.some((other) => overlap(next, other))) batch.push(next)
      const passed = await passing(workspace, batch)
      for (const checked of batch) verdicts.set(checked, passed.includes(checked))
    }
    if (verdicts.get(candidate)) chosen.push(candidate)
  }
  return chosen
}
