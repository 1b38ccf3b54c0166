import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { benchmarkChart, chartFile } from '../../scripts/benchmark-chart.ts'
import { projectDir } from '../support/project.ts'
import { findSpecs, nameOf } from '../support/test-run/spec-names.ts'
import { sectionsWithoutClaims, securityClaims } from './security-claims.ts'

const read = (page: string) => readFileSync(join(projectDir, page), 'utf8')
const exists = (path: string) => existsSync(join(projectDir, path))
const matches = (page: string, pattern: RegExp) =>
  [...read(page).matchAll(pattern)].map(([, text = '']) => text)
const anchorsOf = (page: string) =>
  matches(page, /^#+ (.+)$/gm).map((title) =>
    title
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  )

it('every relative link in the manual leads to a file and a heading', () => {
  const broken = globSync(['*.md', '{docs,lib}/*.md'], { cwd: projectDir }).flatMap((page) =>
    matches(page, /\]\(([^):]+)\)/g).flatMap((link) => {
      const [file, anchor] = link.split('#')
      const target = file ? join(dirname(page), file) : page
      return exists(target) && (anchor === undefined || anchorsOf(target).includes(anchor))
        ? []
        : `${page}: ${link}`
    }),
  )
  assert.deepEqual(broken, [])
})

it('the manual has at most 42,000 words', () => {
  const words = globSync('docs/*.md', { cwd: projectDir }).flatMap((page) => matches(page, /(\S+)/g)).length
  assert.ok(words <= 42_000, `docs/*.md has ${words} words; cut internal details and repetition`)
})

it('the benchmark chart matches its table', () => {
  assert.equal(readFileSync(chartFile, 'utf8'), benchmarkChart(), 'run npm run docs:chart')
})

it('the files that the contributor guide names exist', () => {
  assert.deepEqual(
    matches('CONTRIBUTING.md', /`((?:lib|spec)\/[^`]*)`/g).filter((path) => !exists(path)),
    [],
  )
})

it('every section of the security page is linked to the tests that enforce it', () => {
  assert.deepEqual(
    Object.keys(securityClaims),
    anchorsOf('docs/security.md').filter((anchor) => !sectionsWithoutClaims.includes(anchor)),
  )
  const names = findSpecs().map(nameOf)
  const specs = Object.values(securityClaims).flatMap((claims) => Object.values(claims).flat())
  assert.deepEqual(
    specs.filter((name) => !names.includes(name)),
    [],
  )
})
