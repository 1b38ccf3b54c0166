/** Runs ShellCheck on the repository's shell scripts. `npm run lint` runs this file. */
import { spawnSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { projectDir } from '../project.ts'
import { findProgram } from '../requirements.ts'
import { installationFailed } from '../test-cache.ts'

const shebang = /^#!.*\b(?:ba|da)?sh\b/

/** Finds scripts by their extension or their first line. */
export function findShellScripts(): string[] {
  const patterns = ['*', '{.ci,.github,bin,deploy,docs,lib,scripts,spec}/**']
  return globSync(patterns, { cwd: projectDir, withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.name.endsWith('.ts'))
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((file) => /\.(?:ba)?sh$/.test(file) || shebang.test(readFileSync(file, 'latin1')))
    .map((file) => relative(projectDir, file))
    .sort()
}

if (import.meta.main) {
  const program = findProgram('shellcheck')
  if (program === undefined)
    process.stdout.write(`${installationFailed('Skipped the shell scripts: shellcheck is not installed.')}\n`)
  else
    process.exitCode =
      spawnSync(program, findShellScripts(), { cwd: projectDir, stdio: 'inherit' }).status ?? 1
}
