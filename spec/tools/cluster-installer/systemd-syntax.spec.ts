import assert from 'node:assert/strict'
import { it } from 'node:test'
import {
  assignmentsIn,
  valuesOf,
  variablesIn,
} from '../../../lib/tools/cluster-installer/pod/systemd-syntax.ts'
import { threadCpuMs } from '../../support/cpu-time.ts'
import { fc } from '../../support/fast-check.ts'

const text = (alphabet: string) => fc.string({ unit: fc.constantFrom(...alphabet), maxLength: 40 })
const passwords = text('a1 #;=%$`"\'\\@:/ä')
const lineEnds = fc.constantFrom('\n', '\r\n')
const quoted = (value: string) => `"${value.replaceAll(/["\\]/g, '\\$&')}"`

it("any quoted password survives a unit's Environment", () =>
  fc.assert(
    fc.property(passwords, lineEnds, (password, end) => {
      const unit = [
        '[Service]',
        'Environment=A=1 \\',
        quoted(`B=${password.replaceAll('%', '%%')}`),
        '',
      ].join(end)
      assert.deepEqual(valuesOf([unit], 'Environment').flatMap(assignmentsIn), [
        ['A', '1'],
        ['B', password],
      ])
    }),
  ))

it('any quoted password survives an environment file', () =>
  fc.assert(
    fc.property(passwords, lineEnds, (password, end) => {
      assert.deepEqual(variablesIn(['# A=0', `B=${quoted(password)}`, 'C=#3', ''].join(end)), [
        ['B', password],
        ['C', '#3'],
      ])
    }),
  ))

it('repeated fragments of any syntax cause no error and no backtracking', () =>
  fc.assert(
    fc.property(text('A= "\'\\\n\r#%x7'), (fragment) => {
      const [input, startedMs] = [`A=${fragment.repeat(50)}`, threadCpuMs()]
      valuesOf([input], 'A').flatMap(assignmentsIn)
      variablesIn(input)
      assert.ok(threadCpuMs() - startedMs < 500)
    }),
  ))
