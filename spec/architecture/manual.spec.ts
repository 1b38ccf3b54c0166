import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { benchmarkChart, chartFile } from '../../scripts/benchmark-chart.ts'
import { codeBlocks } from '../support/manual.ts'
import { projectDir } from '../support/project.ts'
import { findSpecs, nameOf } from '../support/test-run/spec-names.ts'
import { sectionsWithoutClaims, securityClaims, securityPages } from './security-claims.ts'

const read = (page: string) => readFileSync(join(projectDir, page), 'utf8')
const exists = (path: string) => existsSync(join(projectDir, path))
const matches = (page: string, pattern: RegExp) =>
  [...read(page).matchAll(pattern)].map(([, text = '']) => text)
const anchorsOf = (page: string) =>
  [
    ...read(page)
      .replace(/^```.*?^```/gms, '')
      .matchAll(/^#+ (.+)$/gm),
  ].map(([, title = '']) =>
    title
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  )
const filesOf = (...patterns: string[]) =>
  globSync(patterns, { cwd: projectDir }).filter((path) => statSync(join(projectDir, path)).isFile())
const resolves = (page: string, anchor?: string) =>
  exists(page) && (anchor === undefined || anchorsOf(page).includes(anchor))

it('every relative link in the manual leads to a file and a heading', () => {
  const broken = filesOf('*.md', '{docs,lib,scripts,spec}/**/*.md').flatMap((page) =>
    matches(page, /\]\(([^):]+)\)/g).flatMap((link) => {
      const [file, anchor] = link.split('#')
      return resolves(file ? join(dirname(page), file) : page, anchor) ? [] : `${page}: ${link}`
    }),
  )
  assert.deepEqual(broken, [])
})

it("no page of the manual links to the source or a maintainers' guide", () => {
  const links = filesOf('docs/**/*.md').flatMap((page) =>
    matches(page, /\]\(([^):#]+)/g)
      .map((link) => join(dirname(page), link))
      .filter((target) => /^(?:lib|spec)(?:\/|$)/.test(target))
      .map((target) => `${page}: ${target}`),
  )
  assert.deepEqual(links, [])
})

it('the index lists every page', () => {
  const listed = matches('docs/README.md', /\]\(([^)#]+)/g).map((link) => join('docs', link))
  assert.deepEqual(
    filesOf('docs/*/*.md').filter((page) => !listed.includes(page)),
    [],
  )
})

it('every page and heading that a message, a comment, an alert or the chart names exists', () => {
  const links = filesOf('{bin,deploy,lib,scripts}/**', 'Dockerfile').flatMap((file) =>
    // Comments also cite containerd's own manual.
    matches(file, /\b(docs\/(?!hosts\.md)[\w/-]+\.md(?:#[\w-]+)?)/g).map((link) => ({ file, link })),
  )
  assert.notDeepEqual(links, [])
  const broken = links.filter(({ link }) => {
    const [page = '', anchor] = link.split('#')
    return !resolves(page, anchor)
  })
  assert.deepEqual(broken, [])
})

it('the manual has the code blocks that the slow specs run', () => {
  const calls = filesOf('spec/**/*.ts').flatMap((file) => [
    ...read(file).matchAll(/codeBlocks\(\s*'([^']+)',\s*'(\w+)'(?:,\s*'([^']+)')?/g),
  ])
  assert.notDeepEqual(calls, [])
  for (const [, page = '', language = '', heading] of calls)
    assert.doesNotThrow(() => codeBlocks(page, language, heading))
})

it('each of these defaults is explained on one page, to which the others link', () => {
  const defaults = [
    ['docs/guides/keep.md', /35 days/],
    ['docs/kubernetes/outages.md', /(?:about|full|own|over|first) 25 s/],
    ['docs/guides/keep.md', /16 GiB|10 % of (?:the|each)/],
    ['docs/install/requirements.md', /limit of 512 MiB/],
  ] as const
  for (const [page, pattern] of defaults)
    assert.deepEqual(
      filesOf('README.md', 'docs/**/*.md').filter((file) => pattern.test(read(file))),
      [page],
    )
})

it('the benchmark chart matches its table', () => {
  assert.equal(readFileSync(chartFile, 'utf8'), benchmarkChart(), 'run npm run docs:chart')
})

it("the files that the maintainers' guides name exist", () => {
  const guides = filesOf('CONTRIBUTING.md', 'lib/ARCHITECTURE.md', '{scripts,spec}/**/*.md')
  assert.deepEqual(
    guides.flatMap((page) => matches(page, /`((?:lib|spec)\/[^`]*)`/g)).filter((path) => !exists(path)),
    [],
  )
})

it('every section of the security pages is linked to the tests that enforce it', () => {
  assert.deepEqual(
    Object.keys(securityClaims).sort(),
    securityPages
      .flatMap(anchorsOf)
      .filter((anchor) => !sectionsWithoutClaims.includes(anchor))
      .sort(),
  )
  const names = findSpecs().map(nameOf)
  const specs = Object.values(securityClaims).flatMap((claims) => Object.values(claims).flat())
  assert.deepEqual(
    specs.filter((name) => !names.includes(name)),
    [],
  )
})
