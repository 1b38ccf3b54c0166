import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { foundIn, type TransferReport } from '../../../lib/base/core/lookup.ts'
import type { Member } from '../../../lib/base/core/peer.ts'
import { sourcePolicy } from '../../../lib/mirror/routing/ranking/policy.ts'
import { fakeCatalog, fakeMember, fakeMembership } from '../../support/fake-cluster.ts'
import { testSelector } from '../../support/source-selector.ts'

const blob = { registry: 'docker.io', repository: 'team/app', digest: `sha256:${'a'.repeat(64)}` as Digest }
const [holder, other] = [fakeMember('holder'), fakeMember('other')]

function setUp(members = [other, holder]) {
  const time = { nowMs: 0 }
  const selector = testSelector({
    clock: { monotonicMs: () => time.nowMs, wallMs: () => time.nowMs },
    membership: fakeMembership(members),
    catalog: fakeCatalog({
      registries: [blob.registry],
      holders: { [`${blob.registry} ${blob.digest}`]: members },
    }),
    isReachable: async () => true,
  })
  const candidates = (repository = blob.repository) =>
    selector.candidatesFor(blob.registry, blob.digest, repository).candidates
  return {
    time,
    selector,
    preferred: (repository?: string) =>
      candidates(repository)
        .flatMap(({ peer, isReserve }) => (isReserve ? [] : peer.name))
        .sort(),
    isFound: async () => (await selector.withoutAvoided(blob, foundIn('holders', blob, candidates()))).found,
    report: ({ record: { peerId } }: Member, outcome: TransferReport['outcome'] = 'refused', status = 404) =>
      selector.finished({ peerId, blob, outcome, status, bytes: 0, durationMs: 1 }),
  }
}

test('a refusal makes a holder a reserve for that repository, for a time that doubles', () => {
  const { time, report, preferred } = setUp()
  for (const forMs of [sourcePolicy.penaltyMs, 2 * sourcePolicy.penaltyMs]) {
    report(other)
    time.nowMs += forMs - 1
    assert.deepEqual([preferred(), preferred('team/base')], [['holder'], ['holder', 'other']])
    time.nowMs += 1
    assert.deepEqual(preferred(), ['holder', 'other'])
  }
})

test('a lookup finds the one holder that serves a blob among many that refuse it', () => {
  const others = Array.from({ length: 20 }, (_, index) => fakeMember(`other-${index}`))
  const { report, preferred } = setUp([...others, holder])
  for (const member of others) report(member)
  assert.deepEqual(preferred(), ['holder'])
})

test('a busy holder is an alternative to an avoided one, but a refusing holder is not', async () => {
  const { selector, report, isFound } = setUp()
  selector.unresponsive(holder.record.peerId)
  report(other, 'busy', 429)
  assert.equal(await isFound(), true)
  report(other)
  assert.equal(await isFound(), false)
})

test('holders are requested again if all of them have refused', async () => {
  const { report, isFound } = setUp()
  report(holder)
  report(other)
  assert.equal(await isFound(), true)
})

test('a running transfer gets a failed holder back when its penalty has ended', async () => {
  const { time, selector, report } = setUp()
  const retryable = [other.record.peerId]
  const recovered = async () => {
    const place = {
      peerId: holder.record.peerId,
      offset: 1,
      startOffset: 0,
      sizeBytes: 2,
      bytes: 1,
      waitedMs: 0,
    }
    const flags = { isParent: false, canFallBack: true, hasResponded: true }
    const decision = await selector.progressed({ ...blob, ...place, ...flags, retryable }, undefined)
    return 'recovered' in decision && decision.recovered
  }
  report(other, 'broken', 200)
  assert.equal(await recovered(), false)
  time.nowMs += sourcePolicy.penaltyMs
  assert.deepEqual(await recovered(), retryable)
})
