import assert from 'node:assert/strict'
import { it } from 'node:test'
import { fromYaml, toYaml, updateYaml } from '../../../lib/tools/cluster-installer/yaml-text.ts'
import { fc } from '../../support/fast-check.ts'

const text = `# first
mirrors: {} # second
tolerations:
  # third
  - key: a
  - key: b # fourth
labels: &labels {team: x}
podLabels: *labels
annotations:
  <<: *labels
  own: y # fifth
# sixth
`

it('keeps the comment of every entry that remains', () => {
  const next = {
    ...(fromYaml(text) as object),
    mirrors: { '*': {} },
    tolerations: [{ key: 'new' }, { key: 'b' }, { key: 'a' }],
    labels: { team: 'z' },
  }
  const result = updateYaml(text, next)
  assert.deepEqual(fromYaml(result), next)
  assert.deepEqual(result.match(/# \w+/g)?.sort(), text.match(/# \w+/g)?.sort())
})

it('the result reads as any new value', async () => {
  const word = fc.constantFrom(
    'a',
    'on',
    'no',
    '*',
    '1',
    '0400',
    'null',
    '',
    'x: y',
    'two\nlines',
    '#',
    'labels',
  )
  const { mapping } = fc.letrec<{ value: unknown; mapping: object }>((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      word,
      fc.boolean(),
      fc.nat(),
      fc.constant(null),
      fc.array(tie('value'), { maxLength: 3 }),
      tie('mapping'),
    ),
    mapping: fc.dictionary(word, tie('value'), { maxKeys: 4, noNullPrototype: true }),
  }))
  await fc.assert(
    fc.property(fc.oneof(fc.constant(text), mapping.map(toYaml)), mapping, (before, after) =>
      assert.deepEqual(fromYaml(updateYaml(before, after)), after),
    ),
  )
})
