import { cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join, relative, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { runToEnd } from '../processes.ts'
import { projectDir } from '../project.ts'
import { tempFolder } from '../temp-folder.ts'
import { mutantsOf, mutated, traced } from './mutants.ts'

const usage = `Usage: npm run mutate -- [--trace-only] lib/FILE.ts[:LINE,...]... spec/FILE.spec.ts...

Disables one condition at a time in a copy of the repository, and runs the specs until one fails.
List the fastest specs first. Exits with 1 if a mutant survives.

  --trace-only  run each spec once, and list only the conditions that no spec exercises`

const print = (line: string) => process.stdout.write(`${line}\n`)
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { 'trace-only': { type: 'boolean' }, help: { type: 'boolean' } },
})
const paths = positionals.map((path) => relative(projectDir, resolve(path)))
const specs = paths.filter((path) => /^spec\/.*\.spec\.ts$/.test(path))
const targets = paths.filter((path) => path.startsWith('lib/'))
if (
  values.help ||
  specs.length === 0 ||
  targets.length === 0 ||
  specs.length + targets.length < paths.length
) {
  print(usage)
  process.exit(values.help ? 0 : 2)
}

await using scratch = await tempFolder('mutate')
const inScratch = (path: string) => join(scratch.path, path)
for (const name of ['bin', 'lib', 'scripts', 'spec', 'package.json'])
  await cp(join(projectDir, name), inScratch(name), { recursive: true })
for (const name of ['deploy', 'docs', 'fixtures', 'node_modules'])
  await symlink(join(projectDir, name), inScratch(name))
await mkdir(inScratch('tmp'))

function run(spec: string, timeoutMs: number) {
  const env = { ...process.env, NODE_COMPILE_CACHE: inScratch('cache'), TMPDIR: inScratch('tmp') }
  const args = ['--test-reporter=./spec/support/mutate/first-failure.ts', spec]
  return runToEnd(process.execPath, args, { cwd: scratch.path, env, timeoutMs })
}

interface Check {
  readonly spec: string
  readonly timeoutMs: number
}

const sources = await Array.fromAsync(targets, async (target) => {
  const [path = '', lines] = target.split(':')
  const text = await readFile(inScratch(path), 'utf8')
  const mutants = mutantsOf(text)
    .map((mutant) => ({
      ...mutant,
      line: text.slice(0, mutant.start).split('\n').length,
      checks: new Set<Check>(),
    }))
    .filter(({ line }) => lines?.split(',').includes(String(line)) ?? true)
  return { path, text, mutants, traceFile: inScratch(`${path}.trace`) }
})

/** Assigns to each mutant the specs that could detect it. */
async function trace(): Promise<void> {
  for (const { path, text, mutants, traceFile } of sources)
    await writeFile(inScratch(path), traced(text, mutants, traceFile))
  for (const spec of specs) {
    for (const { traceFile } of sources) await writeFile(traceFile, '')
    const startedMs = performance.now()
    const { code, stderr } = await run(spec, 600_000)
    if (code !== 0) throw new Error(`${spec} fails without a mutant:\n${stderr}`)
    const check = { spec, timeoutMs: 10_000 + 5 * (performance.now() - startedMs) }
    for (const { mutants, traceFile } of sources)
      for (const index of (await readFile(traceFile, 'utf8')).match(/\d+/g) ?? [])
        mutants[Number(index)]?.checks.add(check)
  }
  for (const { path, text } of sources) await writeFile(inScratch(path), text)
}

async function outcomeOf(checks: ReadonlySet<Check>) {
  if (checks.size === 0) return 'unexercised'
  if (values['trace-only']) return 'exercised'
  for (const { spec, timeoutMs } of checks) {
    const { code } = await run(spec, timeoutMs)
    if (code !== 0) return code === null ? 'timed out' : 'killed'
  }
  return 'survived'
}

const excerpt = (code: string) => code.replace(/\s+/g, ' ').slice(0, 80)

await trace()
for (const { path, text, mutants } of sources) {
  const counts = new Map([['mutants', mutants.length]])
  for (const mutant of mutants) {
    const { line, start, end, replacement, checks } = mutant
    await writeFile(inScratch(path), mutated(text, mutant))
    const outcome = await outcomeOf(checks)
    counts.set(outcome, (counts.get(outcome) ?? 0) + 1)
    if (outcome === 'killed' || outcome === 'exercised') continue
    print(`${path}:${line} ${outcome}: ${excerpt(text.slice(start, end))} → ${excerpt(replacement)}`)
    if (outcome !== 'timed out') process.exitCode = 1
  }
  await writeFile(inScratch(path), text)
  print(`${path}: ${[...counts].map(([outcome, count]) => `${count} ${outcome}`).join(', ')}`)
}
