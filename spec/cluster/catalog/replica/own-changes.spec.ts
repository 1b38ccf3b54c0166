import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { OfferFilter } from '../../../../lib/base/core/reference.ts'
import {
  deltaContentBytes,
  encodeDelta,
  maxDeltaSizeBytes,
} from '../../../../lib/cluster/catalog/replica/delta.ts'
import { LocalInventory } from '../../../../lib/cluster/catalog/replica/local-inventory.ts'
import { takeOwnChanges } from '../../../../lib/cluster/catalog/replica/own-changes.ts'
import { createReplicaState } from '../../../../lib/cluster/catalog/replica/replica-state.ts'
import { blob, image } from './store-changes.ts'
import { makeIdentity, registry, TestOrigin } from './support.ts'

describe('pending changes', () => {
  it('are split to fit the message limit, or taken together if there are many', () => {
    const local = new LocalInventory(new OfferFilter())
    const names = Array.from({ length: 900 }, (_, index) => `${index}`)
    const pending = local.apply({
      type: 'snapshot',
      images: names.map((name) => image(`${registry}/${'a'.repeat(200)}:t${name}`, name)),
      blobs: names.map((name) => blob(name, [])),
    })
    const state = createReplicaState(registry, makeIdentity().peerId, 1)
    const take = (maxMessages: number) =>
      takeOwnChanges(state, local, pending, { messageBytes: deltaContentBytes, maxMessages })
    const { change, isLarge } = take(5)
    assert.ok(!isLarge && pending.size > 0)
    assert.ok(encodeDelta({ ...new TestOrigin().step({}), change }).length <= maxDeltaSizeBytes)
    assert.ok(take(1).isLarge)
    assert.equal(pending.size, 0)
  })
})
