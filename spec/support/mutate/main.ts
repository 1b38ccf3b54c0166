import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join, relative, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { projectDir } from '../project.ts'
import { gateVariable } from '../scope.ts'
import { findSpecs, tierOf } from '../test-run/spec-names.ts'
import { lineOf, type Mutant, mutantsOf, mutated, traced } from './mutants.ts'
import { wellTyped } from './well-typed.ts'
import { tracedWiring, wiringFiles, wiringMutantsOf } from './wiring.ts'
import { createWorkspace, distribute, type Workspace } from './workspace.ts'

const usage = `Usage: npm run mutate -- [OPTION]... lib/FILE.ts[:LINE,...]... spec/FILE.spec.ts...
       npm run mutate -- --wiring [OPTION]... [lib/FILE.ts[:LINE,...]]... [spec/FILE.spec.ts]...

Disables one condition at a time in a copy of the repository, and runs the specs that reach it, fastest first, until one fails twice.
Exits with 1 if a mutant survives.

  --wiring      instead drop a call, a service or an argument, wherever the types allow that.
                Defaults to the composition roots, the installer's steps and the quick tier
  --sample N    use only N random mutants
  --seed TEXT   select another sample (default: 1)
  --jobs N      run N specs concurrently (default: 1)
  --trace-only  run each spec once, and list only the mutants that no spec exercises
  --verbose     also list the killed mutants, each with the test that failed`

const print = (line: string) => process.stdout.write(`${line}\n`)
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    wiring: { type: 'boolean' },
    sample: { type: 'string', default: 'Infinity' },
    seed: { type: 'string', default: '1' },
    jobs: { type: 'string', default: '1' },
    'trace-only': { type: 'boolean' },
    verbose: { type: 'boolean' },
    help: { type: 'boolean' },
  },
})
const paths = positionals.map((path) => relative(projectDir, resolve(path)))
const namedSpecs = paths.filter((path) => /^spec\/.*\.spec\.ts$/.test(path))
const namedTargets = paths.filter((path) => path.startsWith('lib/'))
const isQuickTier = values.wiring && namedSpecs.length === 0
const specs = isQuickTier ? findSpecs().filter((spec) => tierOf(spec) === 'quick') : namedSpecs
const targets = values.wiring && namedTargets.length === 0 ? wiringFiles() : namedTargets
const [sampleSize, jobs] = [Number(values.sample), Number(values.jobs)]
if (
  values.help ||
  ![specs.length, targets.length, sampleSize, jobs].every((count) => count >= 1) ||
  namedSpecs.length + namedTargets.length < paths.length
) {
  print(usage)
  process.exit(values.help ? 0 : 2)
}

await using cleanup = new AsyncDisposableStack()
const openWorkspace = async () =>
  cleanup.use(await createWorkspace(isQuickTier ? { [gateVariable]: '1' } : {}))
const first = await openWorkspace()
const workspaces = [first, ...(await Array.fromAsync({ length: jobs - 1 }, openWorkspace))]

/** The mutants of all targets, in an order that only the seed and their places decide. */
function shuffled<M extends Mutant>(find: (text: string) => M[]) {
  return targets
    .flatMap((target) => {
      const [path = '', lines] = target.split(':')
      const text = readFileSync(join(projectDir, path), 'utf8')
      return find(text)
        .map((mutant) => ({ ...mutant, path, text }))
        .filter(({ start }) => lines?.split(',').includes(String(lineOf(text, start))) ?? true)
    })
    .map((mutant) => ({
      mutant,
      key: hash('sha256', `${values.seed} ${mutant.path} ${mutant.start} ${mutant.replacement}`),
    }))
    .sort((a, b) => a.key.localeCompare(b.key))
    .map(({ mutant }) => mutant)
}

interface Check {
  readonly spec: string
  readonly durationMs: number
}

const sample = values.wiring
  ? await wellTyped(first, shuffled(wiringMutantsOf), sampleSize)
  : shuffled(mutantsOf).slice(0, sampleSize)
const mutants = sample
  .map((mutant) => ({ ...mutant, checks: new Set<Check>() }))
  .sort((a, b) => a.path.localeCompare(b.path) || a.start - b.start || b.end - a.end)
const files = Map.groupBy(mutants, ({ path }) => path)

/** Assigns to each mutant the specs that could detect it. */
async function trace(): Promise<void> {
  const instrument = values.wiring ? tracedWiring : traced
  for (const { at, write } of workspaces)
    for (const [path, own] of files)
      await write(path, instrument(own[0]?.text ?? '', own, at(`${path}.trace`)))
  await distribute(workspaces, specs, async ({ at, run }, spec) => {
    for (const path of files.keys()) await writeFile(at(`${path}.trace`), '')
    const startedMs = performance.now()
    const { code, stderr } = await run(spec, 600_000)
    const check = { spec, durationMs: performance.now() - startedMs }
    const reached = []
    for (const [path, own] of files)
      for (const index of (await readFile(at(`${path}.trace`), 'utf8')).match(/\d+/g) ?? [])
        reached.push(own[Number(index)])
    // Some specs of the tier read the sources, and reject the instrumented ones.
    if (code !== 0 && (reached.length > 0 || !isQuickTier))
      throw new Error(`${spec} fails without a mutant:\n${stderr}`)
    for (const mutant of reached) mutant?.checks.add(check)
  })
  for (const { write } of workspaces) for (const { path, text } of mutants) await write(path, text)
}

const excerpt = (code: string, length = 80) => code.replace(/\s+/g, ' ').slice(0, length)

async function outcomeOf({ run }: Workspace, checks: ReadonlySet<Check>) {
  if (checks.size === 0) return { outcome: 'unexercised' }
  if (values['trace-only']) return { outcome: 'exercised' }
  for (const { spec, durationMs } of [...checks].sort((a, b) => a.durationMs - b.durationMs)) {
    const attempt = () => run(spec, 60_000 + 5 * durationMs)
    // A busy machine can fail a spec by itself, so only a second failure counts.
    if ((await attempt()).code === 0) continue
    const { code, stderr } = await attempt()
    if (code !== 0)
      return { outcome: code === null ? 'timed out' : 'killed', by: `${spec}: ${excerpt(stderr, 160)}` }
  }
  return { outcome: 'survived' }
}

await trace()
const counts = new Map([['mutants', mutants.length]])
await distribute(workspaces, mutants, async (workspace, mutant) => {
  const { path, text, start, end, replacement, checks } = mutant
  await workspace.write(path, mutated(text, mutant))
  const { outcome, by } = await outcomeOf(workspace, checks)
  await workspace.write(path, text)
  counts.set(outcome, (counts.get(outcome) ?? 0) + 1)
  if (outcome === 'survived' || outcome === 'unexercised') process.exitCode = 1
  else if (outcome !== 'timed out' && !values.verbose) return
  const change = `${excerpt(text.slice(start, end))} → ${excerpt(replacement)}`
  print(`${path}:${lineOf(text, start)} ${outcome}: ${change}${by === undefined ? '' : `\n  ${by}`}`)
})
print([...counts].map(([outcome, count]) => `${count} ${outcome}`).join(', '))
