import assert from 'node:assert/strict'
import { it } from 'node:test'
import { initialTagValues, tagsText } from '../../../lib/tools/cluster-installer/plan/tag-values.ts'
import { type ChartValues, mergeValues } from '../../../lib/tools/cluster-installer/plan/values.ts'

it('a new release checks the tags of every registry for which the operator has not chosen otherwise', () => {
  const settingWith = (given: ChartValues) => mergeValues(initialTagValues(given), given).resolveTags
  assert.equal(settingWith({}), 'current')
  assert.equal(settingWith({ resolveTags: true }), true)
  assert.deepEqual(settingWith({ resolveTags: { 'a.test': false } }), { '*': 'current', 'a.test': false })
})

it('the plan offers the check only where tags keep their old build', () => {
  const offers = (values: ChartValues) => tagsText(values).includes('--set resolveTags=current')
  assert.deepEqual(
    [true, 'current', false].map((resolveTags) => offers({ resolveTags })),
    [true, false, false],
  )
  assert.equal(offers({ resolveTags: true, config: { resolveTags: 'current' } }), false)
})
