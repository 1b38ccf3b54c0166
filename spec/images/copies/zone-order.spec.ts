import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { orderAcrossZones } from '../../../lib/images/copies/plan/zone-order.ts'

it('places copies round-robin across zones, with holders first and unreachable nodes last', () => {
  const member = (name: string, isReachable = true) => {
    return { peerId: name as PeerId, name, zone: name.slice(0, 1), isReachable }
  }
  const members = [member('a1'), member('a2'), member('b1', false), member('b2'), member('c1', false)]
  const names = orderAcrossZones(members, new Set(['a2', 'b1'] as PeerId[])).map(({ name }) => name)
  assert.deepEqual(names, ['a2', 'b2', 'c1', 'a1', 'b1'])
})
