import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { UpstreamView } from '../../../lib/base/core/activity-view.ts'
import { type Miss, miss } from '../../../lib/base/core/lookup.ts'
import { OfferFilter } from '../../../lib/base/core/reference.ts'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import { obstacleOf } from '../../../lib/mirror/access/namespace-access.ts'
import { FailedPulls } from '../../../lib/mirror/tags/failed-pulls.ts'

const registry = 'r.test'
const name = { registry, repository: 'app', reference: '1' }
const down = { state: 'down', problem: 'refused; set HTTPS_PROXY' } as const
const refused = { state: 'refused', hasCredentials: false } as const
const declined = (decision?: Parameters<typeof obstacleOf>[1]): Miss => ({
  ...miss(registry, 'private', ''),
  obstacle: decision && obstacleOf(name, decision),
})

function failuresWith(check: TagCheck, isHeld: boolean, health: Partial<UpstreamView> = {}) {
  return new FailedPulls({
    pulls: { unserved: () => undefined },
    check: async () => check,
    isHeld: () => isHeld,
    health: {
      list: () => [{ registry, state: 'unknown', servedPulls: 0, servedPrivatePulls: 0, ...health }],
    },
    filter: new OfferFilter(),
    clock: { wallMs: () => 1_000_000, monotonicMs: () => 0 },
  })
}

for (const [title, check, isHeld, answer, fix] of [
  ['an image that no node has', down, false, declined(), /starling import/],
  [
    'a namespace that has never run it',
    down,
    true,
    declined({ state: 'no-pod', lacks: 'record' }),
    /namespace/,
  ],
  ['a blocking pod', down, true, declined({ state: 'no-record', pod: 'a/b' }), /^Delete/],
  ['a refused secret', refused, true, declined({ state: 'unproven' }), /credentials.*outage r\.test/],
  [
    'a refusal for a namespace without a record',
    refused,
    true,
    declined({ state: 'no-pod', lacks: 'record' }),
    /^(?!.*outage).*credentials/,
  ],
] as const)
  it(`advises one step for ${title}, and tells the pod nothing about the cluster`, async () => {
    const failures = failuresWith(check, isHeld)
    const { cause } = await failures.unresolved(name, answer)
    assert.equal(cause, (await failuresWith(check, !isHeld).unresolved(name, declined())).cause)
    const [found] = failures.problems()
    assert.deepEqual(
      [found?.images, found?.registry],
      [['r.test/app:1'], check === down ? registry : undefined],
    )
    assert.match(found?.fix ?? '', fix)
    if (check === down) assert.doesNotMatch(found?.fix ?? '', /PROXY|credentials|secret/i)
  })

it('no longer advises waiting for a registry that has recovered', async () => {
  const failures = failuresWith(down, false, { state: 'up', since: new Date(1_000_001).toISOString() })
  await failures.unresolved(name, declined())
  assert.deepEqual(
    failures.problems().map((one) => [one.registry, one.fix]),
    [[undefined, 'Pull it again']],
  )
})

it('lists every image, however many causes there are', async () => {
  const failures = failuresWith(down, false)
  for (let index = 0; index < 40; index++)
    await failures.unresolved({ ...name, registry: `r${index}.test` }, declined())
  const problems = failures.problems()
  assert.deepEqual([problems.length, problems.flatMap(({ images = [] }) => images).length], [17, 40])
})
