import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { leaveReasons } from '../../lib/core/leave-reason.ts'
import { projectDir } from '../support/project.ts'

test('the manual lists every reason to leave a source, and no other', () => {
  const page = readFileSync(join(projectDir, 'docs/transfers.md'), 'utf8')
  const table = page.slice(page.indexOf('| Reason |')).split('\n\n')[0] ?? ''
  const listed = [...table.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, code]) => code)
  assert.deepEqual(listed.sort(), Object.keys(leaveReasons).sort())
})
