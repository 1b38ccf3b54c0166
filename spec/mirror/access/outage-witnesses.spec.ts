import assert from 'node:assert/strict'
import { it } from 'node:test'
import { OutageWitnesses } from '../../../lib/mirror/access/outage-witnesses.ts'
import type { SharedEvidence } from '../../../lib/mirror/access/shared-evidence.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const image = { registry: 'r.test', repository: 'app', reference: '1', digest: fakeDigest('app') }

for (const [own, reports, expected] of [
  ['down', [], 'down'],
  ['down', ['down', 'unclear'], 'down'],
  ['down', ['unclear'], 'unclear'],
  ['down', ['down', 'up'], 'up-for-peer'],
  ['unclear', ['down'], 'unclear'],
  ['up', ['unclear'], 'up'],
] as const)
  it(`a registry that is ${own} for the node and [${reports}] for its peers is ${expected}`, async () => {
    const learn: SharedEvidence['learn'] = async (_image, _audience, _purpose, onReport) => {
      for (const state of reports)
        onReport?.({ wasReached: true, isRegistryUp: state === 'up', isRegistryDown: state === 'down' })
      return reports.length
    }
    const witnesses = new OutageWitnesses({ checkOutage: async () => own }, { learn } as SharedEvidence)
    assert.equal(await witnesses.confirm(image, 60_000), expected)
  })

it('concurrent checks share a request only with those that wait equally long', async () => {
  const modes: string[] = []
  const checkOutage = async (_name: unknown, mode: string) => {
    modes.push(mode)
    return mode === 'patient' ? 'up' : 'down'
  }
  const witnesses = new OutageWitnesses({ checkOutage }, {} as SharedEvidence)
  const checks = (['usual', 'patient', 'patient'] as const).map((mode) => witnesses.check(image, mode))
  assert.deepEqual(await Promise.all(checks), ['down', 'up', 'up'])
  assert.deepEqual(modes, ['usual', 'patient'])
})
