// The keys of the transfers and the tags. access/separation.spec.ts has those of the access rules.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { toCandidate } from '../../lib/base/core/candidate.ts'
import type { TransferReport } from '../../lib/base/core/lookup.ts'
import { OfferFilter } from '../../lib/base/core/reference.ts'
import { markGrant } from '../../lib/cluster/catalog/replica/marks.ts'
import type { HeldImage } from '../../lib/mirror/access/verdict.ts'
import { keyText } from '../../lib/mirror/flights/planner/flight-key.ts'
import { peerKeyOf } from '../../lib/mirror/registry/peers/peer-identity.ts'
import { BlobRefusals } from '../../lib/mirror/routing/ranking/refusals.ts'
import { ExcludedPulls } from '../../lib/mirror/tags/excluded-pulls.ts'
import { PullRecords } from '../../lib/mirror/tags/pull-records.ts'
import { TagPulls } from '../../lib/mirror/tags/tag-pulls.ts'
import { fakeDigest, fakeMember } from '../support/fake-cluster.ts'
import { assertSeparate } from '../support/similar-names.ts'

const image = { registry: 'a.io', repository: 'team/app', reference: '1', digest: fakeDigest('1') }
const clock = { monotonicMs: () => 0, wallMs: () => 0 }
const { peer } = toCandidate(fakeMember('a'))
const other = toCandidate(fakeMember('b')).peer

it("a peer's connections and TLS sessions belong to one ID, key and name", () => {
  for (const change of [{ peerId: other.peerId }, { certificateKeyHash: '00' }, { name: other.name }])
    assert.notEqual(peerKeyOf({ ...peer, ...change }), peerKeyOf(peer))
})

it('a flight belongs to one registry and digest', () =>
  assertSeparate(image, ['registry', 'digest'], (name) => keyText(name) === keyText(image)))

it("a peer's refusal applies to no other peer, registry, repository or digest", async () => {
  const refusals = new BlobRefusals()
  refusals.finished(
    { peerId: peer.peerId, blob: image, outcome: 'refused' } as Partial<TransferReport> as TransferReport,
    0,
  )
  await assertSeparate(image, ['registry', 'repository', 'digest'], (name) =>
    refusals.of(peer.peerId, name, 0),
  )
  assert.equal(refusals.of(other.peerId, image, 0), undefined)
})

it("an excluded tag's pull applies to no other registry or repository", () => {
  const pulls = new ExcludedPulls(new OfferFilter({ excluded: [/:1$/] }), clock)
  pulls.asked(image.registry, image.repository, image.reference)
  return assertSeparate(image, ['registry', 'repository'], (name) =>
    pulls.has(name.registry, name.repository),
  )
})

it("the record of a tag's pull applies to no other registry, repository or tag", async () => {
  const tagOf = (name: HeldImage) => ({ ...name, tag: name.reference })
  const pulls = new TagPulls(new PullRecords(), clock)
  pulls.begin({
    name: tagOf(image),
    source: 'registry',
    digest: undefined,
    check: undefined,
    notes: [],
    sequence: 0,
  })
  await assertSeparate(image, ['registry', 'repository', 'reference'], (name) => pulls.last(tagOf(name)))
  await assertSeparate(image, ['registry', 'repository'], (name) =>
    pulls.unserved({ ...name, isManifest: true }),
  )
})

it('a mark in the catalog depends on all of its text, also with a value', async () => {
  for (const value of [{}, { value: 1 }]) {
    const grantOf = (name: HeldImage) =>
      JSON.stringify(
        markGrant({
          ...value,
          registry: name.registry,
          repository: 'starling/x',
          text: `${name.repository}@${name.digest}`,
        }),
      )
    await assertSeparate(
      image,
      ['registry', 'repository', 'digest'],
      (name) => grantOf(name) === grantOf(image),
    )
  }
})
