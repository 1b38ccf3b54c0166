import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { leaveReasons } from '../../lib/core/leave-reason.ts'
import { rules } from '../../lib/routing/ranking/rules.ts'
import { projectDir } from '../support/project.ts'

/** The first column of the manual's table with this heading. */
function listed(heading: string) {
  const page = readFileSync(join(projectDir, 'docs/transfers.md'), 'utf8')
  const table = page.slice(page.indexOf(`| ${heading} |`)).split('\n\n')[0] ?? ''
  return [...table.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, code]) => code)
}

test('the manual lists every reason to leave a source, and no other', () => {
  assert.deepEqual(listed('Reason').sort(), Object.keys(leaveReasons).sort())
})

test('the manual lists the rules in their order', () => {
  assert.deepEqual(listed('Rule'), Object.keys(rules))
})
