import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { rules } from '../../../lib/mirror/routing/ranking/rules.ts'
import { projectDir } from '../../support/project.ts'

/** The first column of a page's table with this heading. */
function listed(file: string, heading: string) {
  const page = readFileSync(join(projectDir, file), 'utf8')
  const table = page.slice(page.indexOf(`| ${heading} |`)).split('\n\n')[0] ?? ''
  return [...table.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, code]) => code)
}

test("the maintainers' page lists the rules in their order", () => {
  assert.deepEqual(listed('lib/TRANSFER-PATH.md', 'Rule'), Object.keys(rules))
})
