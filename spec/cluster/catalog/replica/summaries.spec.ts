import assert from 'node:assert/strict'
import { it } from 'node:test'
import { encodeDelta } from '../../../../lib/cluster/catalog/replica/delta.ts'
import { makeNode } from './catalog-node.ts'
import { ManualTime } from './manual-time.ts'
import { TestOrigin } from './support.ts'

it('counts an origin whose first broadcast is an empty inventory', async () => {
  const time = new ManualTime()
  const { catalog, receive } = makeNode({ clock: time.clock, timers: time.timers })
  const origin = new TestOrigin()
  origin.sequence = 1
  const counts = () => catalog.summaries().map(({ origins }) => origins)
  await catalog.start()
  catalog.setOriginState(origin.peerId, 'live')
  assert.deepEqual(counts(), [0])
  receive(encodeDelta(origin.bare()))
  assert.deepEqual(counts(), [1])
  await catalog.stop()
})
