import assert from 'node:assert/strict'
import { it } from 'node:test'
import {
  isProvisional,
  isServedByEndpoint,
  reviewed,
} from '../../../../lib/mirror/access/rules/verdict-basis.ts'

const served = { isPublic: true, isVerified: true, atMs: 1, source: 'host' }

for (const [fields, facts, standing] of [
  [{}, {}, 'ended'],
  [{}, { source: 'peer-mirror' }, 'ended'],
  [{}, { source: 'local' }, undefined],
  [{ standing: 'ended' }, { source: 'local' }, 'ended'],
  [{ standing: 'ended' }, { source: 'shared' }, undefined],
  [{ standing: 'provisional' }, {}, 'provisional'],
  [{ source: undefined }, {}, 'provisional'],
  [{ source: undefined }, { hasLostEndpoint: true }, 'ended'],
] as const)
  it(`a public verdict is ${standing ?? 'valid'} with ${JSON.stringify([fields, facts])}`, () => {
    const verdict = { standing: undefined, ...served, ...fields }
    const result = reviewed(verdict, { source: 'absent', hasLostEndpoint: false, ...facts })
    assert.equal(result.standing, standing)
    assert.equal(result === verdict, standing === verdict.standing)
  })

it('only a verified public verdict with a source counts as served by an endpoint', () => {
  assert.equal(isServedByEndpoint(served), true)
  for (const fields of [
    { isPublic: false },
    { isVerified: false },
    { source: undefined },
    { standing: 'provisional' } as const,
  ])
    assert.equal(isServedByEndpoint({ ...served, ...fields }), false)
})

it('a refusal is never provisional', () => {
  assert.equal(isProvisional({ ...served, isPublic: false, source: undefined }), false)
})
