import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { OutageCheck } from '../../../lib/adapters/upstream/outage-check.ts'
import { decodeReport, encodeReport } from '../../../lib/mirror/access/messages.ts'
import { OutageWitnesses } from '../../../lib/mirror/access/outage-witnesses.ts'
import { failsForAll } from '../../../lib/mirror/access/rules/witness-reports.ts'
import type { SharedEvidence } from '../../../lib/mirror/access/shared-evidence.ts'
import type { HeldImage } from '../../../lib/mirror/access/verdict.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const image = { registry: 'r.test', repository: 'app', reference: '1', digest: fakeDigest('app') }

const reportOf = {
  up: { isRegistryUp: true, isRegistryLimited: false },
  limited: { isRegistryUp: true, isRegistryLimited: true },
  down: { isRegistryDown: true },
  unclear: {},
}

function setUp(own: OutageCheck, viewsOf: (asked: HeldImage) => readonly (keyof typeof reportOf)[]) {
  const counts = { checks: 0, queries: 0 }
  const learn: SharedEvidence['learn'] = async (asked, _audience, _purpose, onReport) => {
    counts.queries++
    for (const view of viewsOf(asked))
      onReport?.(decodeReport(encodeReport({ wasReached: true, ...reportOf[view] })))
    return viewsOf(asked).length
  }
  async function checkOutage() {
    counts.checks++
    return own
  }
  return {
    counts,
    witnesses: new OutageWitnesses({ checkOutage }, { learn } as SharedEvidence),
  }
}

for (const [own, reports, expected] of [
  ['down', [], 'down'],
  ['down', ['down', 'unclear'], 'down'],
  ['down', ['unclear'], 'unclear'],
  ['down', ['down', 'up'], 'up-for-peer'],
  ['unclear', ['down'], 'unclear'],
  ['up', ['unclear'], 'up'],
  ['limited', ['down'], 'up'],
  ['down', ['down', 'limited'], 'up-for-peer'],
] as const)
  it(`a registry that is ${own} for the node and [${reports}] for its peers is ${expected}`, async () => {
    const { witnesses } = setUp(own, () => reports)
    assert.equal(await witnesses.confirm(image, 60_000), expected)
    assert.equal(await witnesses.isDown(image, 60_000), expected === 'down')
  })

for (const [own, reports, expected] of [
  ['limited', [], true],
  ['limited', ['limited', 'down'], true],
  ['limited', ['limited', 'up'], false],
  ['limited', ['unclear'], false],
  ['down', ['limited'], true],
  ['down', ['unclear'], false],
  ['unclear', ['unclear'], true],
  ['unclear', ['up'], false],
  ['up', ['down'], undefined],
] as const)
  it(`a registry that is ${own} for the node and [${reports}] for its peers ${expected ? 'fails' : 'may work'} for a new node`, async () => {
    const { witnesses, counts } = setUp(own, () => reports)
    assert.equal(await witnesses.failsForAll(image, 60_000, 'brief'), expected)
    assert.deepEqual(counts, { checks: 1, queries: own === 'up' ? 0 : 1 })
  })

it("a late success of the node's own check overrules its peers' failures", () => {
  assert.equal(failsForAll({ own: 'up', reports: ['down'], isAlone: false }), undefined)
})

it("a registry's images share a running query of the peers, but each has its own check", async () => {
  const { witnesses, counts } = setUp('down', () => ['down'])
  const crowd = Array.from({ length: 100 }, (_, index) => ({ ...image, repository: `app-${index % 50}` }))
  const verdicts = await Promise.all(crowd.map((one) => witnesses.confirm(one, 60_000)))
  assert.deepEqual([new Set(verdicts), counts], [new Set(['down']), { checks: 50, queries: 1 }])
  await witnesses.confirm(image, 60_000)
  assert.equal(counts.queries, 2)
})

it('a query that no peer could answer does not stand for the next image', async () => {
  const { witnesses } = setUp('down', ({ reference }) => [reference === 'unknown' ? 'unclear' : 'down'])
  assert.equal(await witnesses.confirm({ ...image, reference: 'unknown' }, 60_000), 'unclear')
  assert.equal(await witnesses.confirm(image, 60_000), 'down')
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
