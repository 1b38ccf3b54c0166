import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { digestFromBytes, digestToBytes } from '../../../../lib/base/core/digest.ts'
import { type ApplyOutcome, applyDelta } from '../../../../lib/cluster/catalog/replica/apply-delta.ts'
import type { Delta } from '../../../../lib/cluster/catalog/replica/delta.ts'
import { packKeys, tagKey } from '../../../../lib/cluster/catalog/replica/elements.ts'
import { findHolders, findTag } from '../../../../lib/cluster/catalog/replica/lookups.ts'
import { forgetOrigin } from '../../../../lib/cluster/catalog/replica/replace.ts'
import {
  createReplicaState,
  type ReplicaState,
} from '../../../../lib/cluster/catalog/replica/replica-state.ts'
import { seededRng } from '../../../sim/random.ts'
import { announcesTag, holdsDigest } from './replica-facts.ts'
import { digestOf, makeIdentity, registry, TestOrigin, tagPair } from './support.ts'

const rng = seededRng(1)

function setUp(): { state: ReplicaState; origin: TestOrigin; apply: (delta: Delta) => ApplyOutcome } {
  const state = createReplicaState(registry, makeIdentity().peerId, 7)
  const origin = new TestOrigin()
  const entry = state.origins.add(origin.peerId)!
  state.origins.setLive(entry, true)
  return {
    state,
    origin,
    apply: (delta) => applyDelta(state, entry, delta.checkpoint, delta.change),
  }
}

const [a, b, c] = [digestOf('a'), digestOf('b'), digestOf('c')]

describe('applying a delta', () => {
  it('the first delta of an origin is applied, and the next one on top of it', () => {
    const { state, origin, apply } = setUp()
    assert.equal(apply(origin.step({ add: [a, b], tag: [tagPair('app', '1', a)] })), 'applied')
    assert.equal(apply(origin.step({ add: [c], remove: [b] })), 'applied')
    assert.deepEqual(findHolders(state, a, 3, rng), { holders: 1, peers: [origin.peerId] })
    assert.equal(findHolders(state, b, 3, rng).holders, 0)
    assert.equal(findHolders(state, c, 3, rng).holders, 1)
    assert.deepEqual(findTag(state, 'app', '1'), { state: 'agreed', digest: a, holders: 1 })
  })

  it('a missing sequence is a gap and changes nothing', () => {
    const { state, origin, apply } = setUp()
    apply(origin.step({ add: [a] }))
    origin.step({ add: [b] })
    assert.equal(apply(origin.step({ add: [c] })), 'gap')
    assert.equal(findHolders(state, c, 3, rng).holders, 0)
    assert.equal(findHolders(state, a, 3, rng).holders, 1)
  })

  it("reports a gap if the first delta received is not the origin's first", () => {
    const { origin, apply } = setUp()
    origin.step({ add: [a] })
    assert.equal(apply(origin.step({ add: [b] })), 'gap')
  })

  it('classifies old messages as duplicate, reordered or replayed', () => {
    const { origin, apply } = setUp()
    const first = origin.step({ add: [a] })
    apply(first)
    assert.equal(apply(first), 'duplicate')
    apply(origin.step({ add: [b] }))
    assert.equal(apply(first), 'reordered')
    for (let step = 0; step < 80; step += 1) apply(origin.step({ add: [digestOf(step)] }))
    assert.equal(apply(first), 'replayed')
  })

  it('reports a conflict if an origin signs two sets with one sequence number', () => {
    const { origin, apply } = setUp()
    const twin = new TestOrigin(origin.identity)
    apply(origin.step({ add: [a] }))
    assert.equal(apply(twin.step({ add: [b] })), 'conflict')
  })

  it('treats a previous epoch as older regardless of its sequence number', () => {
    const { origin, apply } = setUp()
    apply(origin.step({ add: [a] }))
    const late = origin.step({ add: [b] })
    apply(late)
    assert.equal(apply(origin.restart()), 'adopted')
    assert.equal(apply(late), 'older-epoch')
  })

  it('replaces the inventory when an origin restarts with different content', () => {
    const { state, origin, apply } = setUp()
    apply(origin.step({ add: [a, b], tag: [tagPair('app', '1', a)] }))
    origin.elements.clear()
    origin.epoch += 1
    origin.sequence = 0
    assert.equal(apply(origin.step({ add: [b, c], tag: [tagPair('app', '1', c)] })), 'applied')
    assert.equal(findHolders(state, a, 3, rng).holders, 0)
    assert.equal(findHolders(state, b, 3, rng).holders, 1)
    assert.deepEqual(findTag(state, 'app', '1'), { state: 'agreed', digest: c, holders: 1 })
  })

  it('a bare checkpoint is adopted where the set is the same, and a gap where it is not', () => {
    const { origin, apply } = setUp()
    assert.equal(apply(origin.step({ add: [a] })), 'applied')
    origin.epoch += 1
    origin.sequence = 1
    assert.equal(apply(origin.bare()), 'adopted')
    origin.step({ add: [b] })
    assert.equal(apply(origin.bare()), 'gap')
  })

  it('adopts a bare checkpoint from an unknown origin only if its inventory is empty', () => {
    const { state, origin, apply } = setUp()
    const empty = origin.bare()
    assert.equal(apply({ ...empty, checkpoint: { ...empty.checkpoint, setHash: new Uint8Array(32) } }), 'gap')
    assert.equal(apply(empty), 'adopted')
    assert.equal(apply(origin.step({ add: [a] })), 'applied')
    assert.equal(findHolders(state, a, 3, rng).holders, 1)
  })

  it('rejects a change that does not match the signed set hash, without side effects', () => {
    const { state, origin, apply } = setUp()
    apply(origin.step({ add: [a] }))
    const delta = origin.step({ add: [b] })
    const forged = {
      ...delta,
      change: {
        addDigests: packKeys([digestToBytes(c)]),
        removeDigests: packKeys([digestToBytes(a)]),
        addTags: [tagPair('app', 'evil', c)],
        removeTags: new Uint8Array(0),
      },
    }
    const before = state.digests.table.size
    assert.equal(apply(forged), 'wrong-set-hash')
    assert.equal(state.digests.table.size, before)
    assert.equal(state.tags.table.size, 0)
    assert.equal(findHolders(state, a, 3, rng).holders, 1)
    assert.deepEqual(findTag(state, 'app', 'evil'), { state: 'unknown' })
    assert.equal(apply(delta), 'applied', 'the true one is still welcome')
  })

  it('does not mistake a digest for a tag pair with the same key', () => {
    const { origin, apply } = setUp()
    const pair = tagPair('app', 'evil', c)
    const asDigest = digestFromBytes(tagKey(pair))
    const delta = origin.step({ add: [asDigest] })
    const none = new Uint8Array(0)
    const forged = {
      ...delta,
      change: { addDigests: none, removeDigests: none, addTags: [pair], removeTags: none },
    }
    assert.equal(apply(forged), 'wrong-set-hash')
  })
})

describe('holder liveness', () => {
  it('excludes an origin while it is down and restores it without a transfer', () => {
    const { state, origin, apply } = setUp()
    apply(origin.step({ add: [a], tag: [tagPair('app', '1', a)] }))
    const entry = state.origins.get(origin.peerId)!
    state.origins.setLive(entry, false)
    assert.equal(findHolders(state, a, 3, rng).holders, 0)
    assert.deepEqual(findTag(state, 'app', '1'), { state: 'unknown' })
    assert.ok(holdsDigest(state, origin.peerId, a))
    assert.ok(announcesTag(state, origin.peerId, tagPair('app', '1', a)))
    state.origins.setLive(entry, true)
    assert.equal(findHolders(state, a, 3, rng).holders, 1)
  })

  it('removing an origin frees the elements that only it held', () => {
    const { state, origin, apply } = setUp()
    const other = new TestOrigin()
    const entry = state.origins.add(other.peerId)!
    state.origins.setLive(entry, true)
    const delta = other.step({ add: [a, b] })
    applyDelta(state, entry, delta.checkpoint, delta.change)
    apply(origin.step({ add: [a], tag: [tagPair('app', '1', a)] }))
    forgetOrigin(state, entry)
    assert.equal(state.origins.get(other.peerId), undefined)
    assert.equal(state.digests.table.size, 1)
    assert.deepEqual(findHolders(state, a, 3, rng), { holders: 1, peers: [origin.peerId] })
  })

  it('a tag on which live origins disagree is disputed, with the larger side first', () => {
    const { state, origin, apply } = setUp()
    apply(origin.step({ add: [a], tag: [tagPair('app', '1', a)] }))
    for (let index = 0; index < 2; index += 1) {
      const other = new TestOrigin()
      const entry = state.origins.add(other.peerId)!
      state.origins.setLive(entry, true)
      const delta = other.step({ add: [b], tag: [tagPair('app', '1', b)] })
      assert.equal(applyDelta(state, entry, delta.checkpoint, delta.change), 'applied')
    }
    assert.deepEqual(findTag(state, 'app', '1'), {
      state: 'disputed',
      sides: [
        { digest: b, holders: 2 },
        { digest: a, holders: 1 },
      ],
    })
    state.origins.setLive(state.origins.get(origin.peerId)!, false)
    assert.deepEqual(findTag(state, 'app', '1'), { state: 'agreed', digest: b, holders: 2 })
  })
})
