import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasCandidates } from '../../../../lib/base/core/lookup.ts'
import { orderCandidates } from '../../../../lib/mirror/routing/ranking/order-candidates.ts'
import { fc } from '../../../support/fast-check.ts'
import { idOf, pullingNode } from './pulling-node.ts'

const numbered = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, index) => `${prefix}${index}`)

for (const { says, holders, busy, failed = [], order } of [
  { says: 'returns no candidates without holders', holders: [], order: 'registry' },
  { says: 'keeps another zone in reserve', holders: ['far', 'near'], order: 'near (far)' },
  {
    says: 'prefers the holder with fewer active transfers',
    holders: ['busy', 'free'],
    busy: 'busy',
    order: 'free busy',
  },
  {
    says: 'prefers a busy local holder to an idle one elsewhere',
    holders: ['far', 'busy'],
    busy: 'busy',
    order: 'busy (far)',
  },
  {
    says: 'keeps a holder that has failed in reserve',
    holders: ['shaky', 'solid'],
    failed: ['shaky'],
    order: 'solid (shaky)',
  },
  {
    says: 'puts penalized holders last, ordered by the end of their penalties',
    holders: ['later', 'sooner', 'far'],
    failed: ['sooner', 'later'],
    order: 'far (sooner) (later)',
  },
]) {
  test(says, async () => {
    const node = pullingNode({ holders })
    if (busy !== undefined) node.selector.started(idOf(busy))
    for (const name of failed) node.report(name, 'broken', 100)
    for (let round = 0; round < 10; round++) assert.equal(await node.sourceOf('layer'), order)
  })
}

for (const farCount of [12, 200]) {
  test(`finds the one local holder among ${farCount} remote ones, and limits the number of candidates`, async () => {
    const node = pullingNode({ holders: [...numbered('far', farCount), 'near'] })
    assert.match(await node.sourceOf('layer'), /^near(?: \(far\d+\)){7}$/)
  })
}

test('offers only the local holders for stripes', async () => {
  const node = pullingNode({ holders: [...numbered('far', 4), ...numbered('near', 2)] })
  assert.match(await node.sourceOf('layer'), /^near\d near\d(?: \(far\d\)){4}$/)
})

test('lists every holder exactly once for any random sequence', async () => {
  const standing = fc.record({
    isNear: fc.boolean(),
    running: fc.nat(3),
    avoidedUntilMs: fc.option(fc.nat(), { nil: undefined }),
  })
  const draws = fc.array(fc.double({ min: 0, max: 0.999, noNaN: true }), { minLength: 1, maxLength: 40 })
  const property = fc.property(fc.array(standing, { maxLength: 12 }), draws, (holders, chances) => {
    let count = 0
    const found = orderCandidates(holders, { next: () => chances[count++ % chances.length] ?? 0 })
    return found.length === holders.length && holders.every((holder) => found.includes(holder))
  })
  await fc.assert(property, { seed: 1 })
})

test('balances requests across equal holders, and counts each until it ends', async () => {
  const node = pullingNode({ holders: numbered('near', 4) })
  const load = new Map<string, number>()
  for (let request = 0; request < 400; request++) {
    const [name = ''] = (await node.sourceOf('layer')).split(' ')
    node.selector.started(idOf(name))
    load.set(name, (load.get(name) ?? 0) + 1)
  }
  for (const count of load.values()) assert.ok(count >= 90 && count <= 110, `${count} of 400`)
  node.state.holders = ['near0', 'near1']
  for (let round = 0; round < 20; round++) node.report('near1', 'complete', 1)
  assert.equal(await node.sourceOf('layer'), 'near1 near0')
})

test('a candidate carries its round trip, or that of its zone until it has been probed', async () => {
  const node = pullingNode({ holders: ['far0', 'far1', 'near'], roundTripsMs: { far0: 600 } })
  await node.lookup('config')
  const answer = await node.lookup('layer')
  assert.ok(hasCandidates(answer))
  assert.deepEqual(
    answer.candidates.map(({ roundTripMs }) => roundTripMs),
    [undefined, 600, 600],
  )
})
