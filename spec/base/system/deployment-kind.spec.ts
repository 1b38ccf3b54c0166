import assert from 'node:assert/strict'
import { it } from 'node:test'
import { sectionToChange } from '../../../lib/base/system/deployment-kind.ts'

it('hints refer to registries.yaml on a host and to the chart values in a pod', () => {
  assert.equal(sectionToChange('configs', '/r.yaml', 'machine'), 'configs in /r.yaml')
  assert.equal(sectionToChange('configs', '/r.yaml', 'pod'), 'registryConfigs in the chart values')
})
