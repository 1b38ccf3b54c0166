import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerRpc } from '../../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import { makeNode } from './catalog-node.ts'
import { ManualTime } from './manual-time.ts'
import { makeIdentity } from './support.ts'

const peer = makeIdentity().peerId

/** Creates a node that is in sync with its peer and has reached the idle interval. */
async function settled() {
  let answer: Parameters<PeerRpc['handle']>[1] = () => []
  const other = makeNode({
    rpc: {
      request: async () => [],
      handle: (_protocol, given) => {
        answer = given
      },
    },
  })
  await other.catalog.start()
  const time = new ManualTime()
  let asked = 0
  const node = makeNode({
    timers: time.timers,
    clock: time.clock,
    partners: () => [peer],
    rpc: {
      handle() {},
      request: async (_peer, _protocol, frame) => {
        asked++
        const frames: Uint8Array[] = []
        for await (const part of answer('asker' as PeerId, frame)) frames.push(part)
        return frames
      },
    },
  })
  await node.catalog.start()
  await time.pass(60_000)
  const comparisonsIn = async (ms: number) => {
    const before = asked
    await time.pass(ms)
    return asked - before
  }
  const stop = () => Promise.all([node.catalog.stop(), other.catalog.stop()])
  return { catalog: node.catalog, comparisonsIn, stop }
}

test('compares an idle registry about every 30 seconds', async () => {
  const { comparisonsIn, stop } = await settled()
  const found = await comparisonsIn(300_000)
  assert.ok(found >= 8 && found <= 13, String(found))
  await stop()
})

test('new members share one comparison, and a returning member triggers prompt ones', async () => {
  const { catalog, comparisonsIn, stop } = await settled()
  let found = 0
  for (let each = 0; each < 20; each++) {
    catalog.setOriginState(makeIdentity().peerId, 'live')
    found += await comparisonsIn(100)
  }
  found += await comparisonsIn(6_000)
  // A periodic comparison may also fall in this window.
  assert.ok(found >= 1 && found <= 2, String(found))
  const back = makeIdentity().peerId
  catalog.setOriginState(back, 'down')
  catalog.setOriginState(back, 'live')
  assert.ok((await comparisonsIn(4_000)) >= 2)
  await stop()
})
