import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { preferConnected } from '../../../lib/cluster/catalog/partners.ts'

const peers = Array.from({ length: 50 }, (_, index) => `peer-${index}` as PeerId)
const rng = (value: number) => ({ next: () => value })

describe('the peer chosen for a catalog comparison', () => {
  it('is a connected one nine times out of ten if enough are connected', () => {
    const connected = new Set(peers.slice(0, 12))
    assert.deepEqual(preferConnected(peers, connected, false, rng(0.1)), peers.slice(0, 12))
    assert.deepEqual(preferConnected(peers, connected, false, rng(0.09)), peers)
  })

  it('is any mirror of the registry while few are connected', () => {
    const connected = new Set([...peers.slice(0, 7), 'another' as PeerId])
    assert.deepEqual(preferConnected(peers, connected, false, rng(0.9)), peers)
    assert.deepEqual(preferConnected([], connected, false, rng(0.9)), [])
  })

  it('is a connected one during catch-up, unless none is connected', () => {
    const connected = new Set(peers.slice(0, 1))
    assert.deepEqual(preferConnected(peers, connected, true, rng(0)), peers.slice(0, 1))
    assert.deepEqual(preferConnected(peers, new Set(), true, rng(0.9)), peers)
  })
})
