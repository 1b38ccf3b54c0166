import assert from 'node:assert/strict'
import { test } from 'node:test'
import { keysNeedingRestart } from '../../../lib/base/config/change-effects.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'

const table: readonly (readonly [what: string, before: string, after: string, waiting: readonly string[]])[] =
  [
    ['nothing', 'log: {level: info}', 'log: {level: info}', []],
    ['the log level', 'log: {level: info}', 'log: {level: debug}', ['log']],
    ['metric names', '{}', 'metrics: {spegelNames: false}', ['metrics']],
    [
      'the images directory and the store',
      '{}',
      'images: {dir: /i}\nstore: {type: oci-layout, path: /s}',
      [],
    ],
    [
      'the listen address of a server',
      'supervisor: {listen: "127.0.0.1:9345"}',
      'supervisor: {listen: "127.0.0.1:9346"}',
      ['supervisor'],
    ],
    [
      'the certificate lifetime',
      'supervisor: {certificateLifetime: 30d}',
      'supervisor: {certificateLifetime: 31d}',
      [],
    ],
  ]

for (const [what, before, after, waiting] of table) {
  test(`changing ${what} requires a restart for: ${waiting.join(', ') || 'nothing'}`, () => {
    const parse = (text: string) => parseConfig(text, '/x/c.yaml', { hostname: 'h', role: 'server' })
    assert.deepEqual(keysNeedingRestart(parse(before), parse(after)), waiting)
  })
}
