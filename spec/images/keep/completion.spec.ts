import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { CatalogMark } from '../../../lib/base/core/cluster.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { claimBlobs } from '../../../lib/images/keep/completion.ts'
import { repairClaim } from '../../../lib/images/keep/plan/cluster.ts'
import { acceptsDownload } from '../../../lib/images/keep/plan/policy.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { keptCopy } from '../../support/fixtures.ts'

it('one node at a time downloads a missing layer, also for different images', async (t) => {
  const announced = new Map<string, readonly CatalogMark[]>()
  const nodeOf = (name: string) => ({ peerId: name as PeerId, name, zone: '' })
  const marked = ({ text }: CatalogMark) =>
    [...announced].flatMap(([name, marks]) =>
      marks.some((one) => one.text === text) ? { node: nodeOf(name), value: 1 } : [],
    )
  const claim = (name: string, ...layers: string[]) =>
    claimBlobs(
      keptCopy({ repository: name }),
      layers.map((layer) => fakeDigest(layer)),
      {
        cluster: () => ({ self: nodeOf(name), marked }),
        announce: (marks) => queueMicrotask(() => announced.set(name, marks)),
        wait: () => setImmediate(),
      },
      t.signal,
    ).catch(() => undefined)
  const claims = await Promise.all([claim('c', 'base', 'top'), claim('b', 'base'), claim('d', 'other')])
  assert.deepEqual(claims.map(Boolean), [false, true, true])
  assert.equal(await claim('a', 'base'), undefined)
  claims[1]?.[Symbol.dispose]()
  await setImmediate()
  assert.ok(await claim('e', 'base', 'top'))
})

it('a node leaves a missing layer to its own repair', async (t) => {
  const self = { peerId: 'a' as PeerId, name: 'a', zone: '' }
  const cluster = () => ({ self, marked: () => [{ node: self, value: repairClaim }] })
  const claim = claimBlobs(keptCopy({}), [fakeDigest('base')], { cluster, announce: () => {} }, t.signal)
  await assert.rejects(claim, { code: 'NOT_FOUND' })
})

it('a node downloads no copy across a metered link, or if it accepts no orders', () => {
  const plain = { isMetered: false, acceptsOrders: true, zone: '' }
  const metered = { ...plain, isMetered: true }
  for (const [own, sender, expected] of [
    [plain, plain, true],
    [{ ...plain, acceptsOrders: false }, plain, false],
    [metered, plain, false],
    [metered, metered, true],
    [{ ...metered, zone: 'a' }, { ...plain, zone: 'a' }, true],
    [{ ...metered, zone: 'a' }, { ...metered, zone: 'b' }, false],
  ] as const)
    assert.equal(acceptsDownload(own, sender), expected, JSON.stringify([own, sender]))
})
