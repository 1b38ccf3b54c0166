import { it } from 'node:test'
import { assertNothingLeft } from './transfer/nothing-left.ts'

it('2,500 successful and failing requests leak no files, sockets, timers or memory', (test) =>
  assertNothingLeft(2500, (line) => test.diagnostic(line)))
