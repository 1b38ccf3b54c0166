import { execFileSync } from 'node:child_process'
import { basename, dirname } from 'node:path/posix'
import { projectDir } from '../project.ts'
import { dependencyReader, type ReadText } from './dependencies.ts'
import { folderOf, nameOf, startsNodes, tierOf } from './spec-names.ts'

/** A change to one of these files can affect every spec. */
const basics: ReadonlySet<string> = new Set(['package.json', 'package-lock.json', 'tsconfig.json'])

/** The strings by which a source can refer to a file that it does not import: its name, or one of its directories. */
function namesOf(path: string): string[] {
  if (path.endsWith('.spec.ts')) return []
  if (path.endsWith('.ts')) return [`'${basename(path)}'`, `'${path}'`]
  const parts = dirname(path).split('/')
  const dirs = parts.map((_, index) => parts.slice(0, index + 1).join('/')).filter((dir) => dir !== '.')
  return [basename(path), ...dirs.flatMap((dir) => [`${dir}'`, `${dir}/'`, `${dir}/*`, `${dir}/$`])]
}

/** Whether the spec reads the file without naming it: the architecture specs scan the repository, and others run a build. */
const readsImplicitly = (spec: string, path: string) =>
  folderOf(spec) === 'architecture' || (startsNodes(spec) && /^(?:bin|lib|scripts)\//.test(path))

/** Selects the specs that a change can break: those that import or name a changed file, directly or through a helper. */
export function specsOf(changed: readonly string[], specs: readonly string[], readText: ReadText): string[] {
  if (changed.some((path) => basics.has(path))) return [...specs]
  const dependenciesOf = dependencyReader(readText)
  const names = [...new Set(changed.flatMap(namesOf))]
  const touched = new Set(changed)
  for (const [path, text] of dependenciesOf(specs))
    if (names.some((name) => text.includes(name))) touched.add(path)
  return specs.filter(
    (spec) =>
      changed.some((path) => readsImplicitly(spec, path)) || !touched.isDisjointFrom(dependenciesOf([spec])),
  )
}

/**
 * Splits the affected specs into those that run completely, and those whose slow tests are deferred. A changed spec always runs, and so
 * does the spec of a changed source.
 */
export function splitAffected(
  affected: readonly string[],
  changed: readonly string[],
  selection: 'quick' | 'all',
) {
  const own = new Set(changed.map((path) => path.replace(/^lib\/(.*)\.ts$/, '$1')))
  const { complete = [], deferred = [] } = Object.groupBy(affected, (spec) =>
    selection === 'all' || own.has(spec) || own.has(nameOf(spec)) || tierOf(spec) === 'quick'
      ? 'complete'
      : 'deferred',
  )
  return { complete, deferred }
}

/**
 * The files that were changed, added or deleted since `revision`, including uncommitted ones. @throws Error from git
 */
export function changedSince(revision: string): string[] {
  const git = (...args: string[]) =>
    execFileSync('git', args, { cwd: projectDir, encoding: 'utf8', stdio: 'pipe' }).split('\0')
  return [
    ...git('diff', '--name-only', '--no-renames', '-z', revision, '--'),
    ...git('ls-files', '--others', '--exclude-standard', '-z'),
  ].filter((path) => path !== '')
}
