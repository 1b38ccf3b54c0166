import { globSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runOrFail } from '../spec/support/processes.ts'

/** The files that `npm version` updates. */
const packageFiles = ['package.json', 'package-lock.json']
const textFiles = ['README.md', 'Dockerfile', 'docs/**/*.md', 'deploy/**/*.*']

/** Matches Starling's version in artifact names, version keys and sample output, but not other programs' versions. */
function placesOf(version: string): RegExp {
  const before = String.raw`starling[-:]|starling-chart-|kubectl-starling |^plan: +\w+ Starling |^versions: +|^node-\d\*? +healthy +|ARG VERSION=|^version: |^appVersion: |newTag: |kubernetes\.io/version: "`
  return new RegExp(String.raw`(?<=${before})${RegExp.escape(version)}(?=\.tgz|["'\`\s})]|$)`, 'gm')
}

/** Replaces Starling's version in a text. */
export function stampText(text: string, from: string, to: string): string {
  return text.replaceAll(placesOf(from), to)
}

/** Sets the version throughout the repository in `dir`. Returns the relative paths of the changed files. */
export async function stampVersion(dir: string, from: string, to: string): Promise<readonly string[]> {
  const options = ['--no-git-tag-version', '--allow-same-version', '--ignore-scripts']
  await runOrFail('npm', ['version', ...options, to], { cwd: dir })
  const changed = from === to ? [] : [...packageFiles]
  for (const file of globSync(textFiles, { cwd: dir }).sort()) {
    const before = await readFile(join(dir, file), 'utf8')
    const after = stampText(before, from, to)
    if (after === before) continue
    await writeFile(join(dir, file), after)
    changed.push(file)
  }
  return changed
}
