import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { projectDir } from '../support/project.ts'

const read = (path: string) => readFileSync(join(projectDir, path), 'utf8')
const guide = read('lib/CATALOG.md')
const sources = globSync('lib/{images,mirror,node}/**/*.ts', { cwd: projectDir }).map(read)
const inSources = (pattern: RegExp) => sources.flatMap((text) => text.match(pattern) ?? [])
/** They build the marks of the guide's rows. */
const builders = ['catalogMark', 'prefetchMark']

it('the guide to the catalog has one row for each function that creates a mark', () => {
  const inCode = inSources(/(?<=^(?:export )?(?:const|function) )\w+Mark(?=(?: = )?\()/gm)
  const rows = guide.match(/(?<=^\| `)\w+Mark(?=` \|)/gm) ?? []
  assert.ok(rows.length > 0)
  assert.deepEqual(rows.toSorted(), inCode.filter((name) => !builders.includes(name)).sort())
})

it('the guide to the catalog names the repositories of all marks, and the kinds of import marks', () => {
  const repositories = sources
    .filter((text) => /\b(?:CatalogMark|setMarks)\b/.test(text))
    .flatMap((text) => text.match(/(?<=['`])starling\/[\w/]+/g) ?? [])
  const kinds = inSources(/(?<=^export type MarkKind = ).+/gm).flatMap((union) => union.match(/\w+/g) ?? [])
  assert.ok(repositories.length > 0 && kinds.length > 0)
  assert.deepEqual(
    [...repositories, ...kinds].filter((name) => !guide.includes(`\`${name}`)),
    [],
  )
})
