import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type PeerRpc, type RpcOptions, rpcProtocols } from '../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { allowForDistance } from '../../../lib/cluster/network/rpc-distance.ts'

test("a request's timeout leaves time for a dial to a distant peer, and is unchanged for a nearby one", async () => {
  const sent: RpcOptions[] = []
  const direct: PeerRpc = {
    handle: () => {},
    async request(_peer, _protocol, frame, options) {
      sent.push(options)
      return [frame]
    },
  }
  const rpc = allowForDistance(direct, (peer) => (peer === 'distant' ? 1000 : 0))
  for (const peer of ['nearby', 'distant'] as PeerId[])
    await rpc.request(peer, rpcProtocols.flights, new Uint8Array(), {
      timeoutMs: 2000,
      maxAnswerSizeBytes: 64,
    })
  assert.deepEqual(sent, [
    { timeoutMs: 2000, maxAnswerSizeBytes: 64 },
    { timeoutMs: 9000, maxAnswerSizeBytes: 64 },
  ])
})
