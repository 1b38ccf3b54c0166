import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Logger } from '../../../lib/base/core/ports.ts'
import { problem, problemCatalog, problemsOf } from '../../../lib/base/core/problems.ts'
import { ProblemLog } from '../../../lib/node/status/problem-log.ts'

it('logs a problem once with its reason and fix, and again when it clears', () => {
  const lines: object[] = []
  const at = (level: string) => (fields: object) => lines.push({ level, ...fields })
  const log = new ProblemLog({ warn: at('warn'), info: at('info') } as unknown as Logger)
  const unready = problem('CONFIG_PATH_WRONG', 'not set in /c.toml')
  log.update([unready])
  log.update([unready, ...problemsOf('PEER_DOWN', 'a', 'b', 'c')])
  log.update(problemsOf('PEER_DOWN', 'b'))
  assert.deepEqual(lines, [
    {
      level: 'warn',
      code: unready.code,
      problem: unready.message,
      severity: problemCatalog.CONFIG_PATH_WRONG.severity,
      fix: problemCatalog.CONFIG_PATH_WRONG.fix,
    },
    {
      level: 'warn',
      code: 'PEER_DOWN',
      problem: 'a',
      more: 2,
      severity: problemCatalog.PEER_DOWN.severity,
      fix: problemCatalog.PEER_DOWN.fix,
    },
    { level: 'info', code: unready.code },
  ])
})
