import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { StoreBlob } from '../../../../lib/base/core/content-store.ts'
import { type Digest, digestToBytes } from '../../../../lib/base/core/digest.ts'
import {
  completeSets,
  holdersOfImage,
  soleDigests,
} from '../../../../lib/cluster/catalog/replica/image-holders.ts'
import { createReplicaState } from '../../../../lib/cluster/catalog/replica/replica-state.ts'
import { fc } from '../../../support/fast-check.ts'
import { digestOf, makeIdentity, registry } from './support.ts'

const self = makeIdentity('self').peerId
const peers = Array.from({ length: 70 }, (_, index) => makeIdentity(`peer ${index}`).peerId)
const digests = Array.from({ length: 12 }, (_, index) => digestOf(index)).sort()

/** A replica in which `held[i]` lists the digests of peer i, and the peers in `gone` are not live. */
function replicaOf(held: readonly (readonly number[])[], gone: ReadonlySet<number>) {
  const state = createReplicaState(registry, self, 3)
  held.forEach((numbers, index) => {
    const entry = state.origins.add(peers[index]!)!
    state.origins.setLive(entry, !gone.has(index))
    const ids = [...new Set(numbers)].map((number) => {
      const id = state.digests.table.intern(digestToBytes(digests[number]!))
      state.digests.postings.add(id, entry.index)
      return id
    })
    ids.sort((a, b) => state.digests.table.compare(a, b))
    entry.sets = { ...entry.sets, digests: Uint32Array.from(ids) }
  })
  return state
}

const number = fc.nat({ max: digests.length - 1 })
const cluster = fc.record({
  held: fc.array(fc.array(number, { maxLength: 12 }), { minLength: 1, maxLength: peers.length }),
  gone: fc.uniqueArray(fc.nat({ max: peers.length - 1 })).map((gone) => new Set(gone)),
})

describe('queries across inventories', () => {
  it('image holders are the live nodes that have at least one complete digest set', async () => {
    const ways = fc.array(fc.array(number, { minLength: 1, maxLength: 4 }), { maxLength: 3 })
    await fc.assert(
      fc.property(cluster, ways, ({ held, gone }, wanted) => {
        const expected = held.flatMap((numbers, index) =>
          !gone.has(index) && wanted.some((way) => way.every((each) => numbers.includes(each)))
            ? [peers[index]!]
            : [],
        )
        const asked = wanted.map((way) => way.map((each) => digests[each]!))
        assert.deepEqual(holdersOfImage(replicaOf(held, gone), asked), expected)
      }),
    )
  })

  it('sole digests are those that no other live node holds', async () => {
    await fc.assert(
      fc.property(cluster, ({ held, gone }) => {
        const state = replicaOf(held, gone)
        const expected = digests.filter(
          (_, each) =>
            held[0]!.includes(each) &&
            !held.some((other, index) => index > 0 && !gone.has(index) && other.includes(each)),
        )
        assert.deepEqual([...soleDigests(state, peers[0]!)], expected)
      }),
    )
  })
})

describe('the complete digest sets of an image', () => {
  const [index, amd64, arm64, config, layer] = ['index', 'amd64', 'arm64', 'config', 'layer'].map(
    digestOf,
  ) as [Digest, Digest, Digest, Digest, Digest]
  const blob = (digest: Digest, children?: readonly Digest[]): StoreBlob => ({
    digest,
    sizeBytes: 1,
    sources: [],
    children,
  })
  const finder = (...blobs: readonly StoreBlob[]) => {
    const all = new Map(blobs.map((each) => [each.digest, each]))
    return (digest: Digest) => all.get(digest)
  }

  it('include every blob that a manifest references, stored or not', () => {
    const find = finder(blob(amd64, [config, layer]), blob(config))
    assert.deepEqual(completeSets(amd64, find), [[amd64, config, layer]])
  })

  it('include one set per locally stored manifest of an index', () => {
    const find = finder(blob(index, [amd64, arm64]), blob(amd64, [config, layer]), blob(config))
    assert.deepEqual(completeSets(index, find), [[index, amd64, config, layer]])
  })

  it('are unknown if no platform manifest is stored locally', () => {
    assert.equal(completeSets(amd64, finder()), undefined)
    assert.equal(completeSets(index, finder(blob(index, [arm64]))), undefined)
  })

  it('are limited for an index that references itself', () => {
    assert.equal(completeSets(index, finder(blob(index, [index]))), undefined)
  })
})
