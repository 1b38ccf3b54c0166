/**
 * `npm run coverage [-- WORD …]`: prints Node's coverage report for `lib/` and writes `.tmp/lcov.info`. There is no
 * threshold. It runs the unit and simulation specs, or every spec whose path contains one of the words.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { projectDir } from './project.ts'
import { userEnv } from './test-run/run-file.ts'
import { findSpecs, startsNodes, tierOf } from './test-run/spec-names.ts'

const words = process.argv.slice(2)
const files = findSpecs()
  .filter((file) => tierOf(file) !== 'release')
  .filter((file) => (words.length === 0 ? !startsNodes(file) : words.some((word) => file.includes(word))))
if (files.length === 0) {
  process.stderr.write(`no spec file has ${words.join(' or ')} in its path\n`)
  process.exit(1)
}

mkdirSync(join(projectDir, '.tmp'), { recursive: true })
const flags = [
  '--test',
  '--experimental-test-coverage',
  '--test-coverage-include=lib/**',
  '--test-reporter=spec',
  '--test-reporter-destination=stdout',
  '--test-reporter=lcov',
  '--test-reporter-destination=.tmp/lcov.info',
]
const { status } = spawnSync(process.execPath, [...flags, ...files], {
  cwd: projectDir,
  env: userEnv(),
  stdio: 'inherit',
})
process.exitCode = status ?? 1
