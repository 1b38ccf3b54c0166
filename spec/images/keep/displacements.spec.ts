import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Displacements } from '../../../lib/images/keep/displacements.ts'
import { unknownStanding } from '../../../lib/images/keep/plan/value.ts'
import { keptCopy } from '../../support/fixtures.ts'
import { policyOf } from './histories/simulated-cluster.ts'

it('only a last copy waits for the check of its registry', () => {
  const policy = () => policyOf('keepUsed: {enabled: true}')
  const clock = { wallMs: () => 0, monotonicMs: () => 0 }
  const displacements = new Displacements({ policy, clock }, () => undefined)
  const results = (['last', 'second'] as const).map((role) =>
    displacements.allows({ ...unknownStanding, copy: keptCopy(), blobs: [], role }),
  )
  assert.deepEqual(results, [undefined, true])
})
