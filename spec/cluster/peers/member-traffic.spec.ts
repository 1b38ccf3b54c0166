import assert from 'node:assert/strict'
import { it } from 'node:test'
import {
  type DatagramTransport,
  type PeerRpc,
  type RpcProtocol,
  rpcProtocols,
} from '../../../lib/base/core/messaging.ts'
import type { Member, MemberChange } from '../../../lib/base/core/peer.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { dropOutdatedDatagrams, refuseOutdatedRequests } from '../../../lib/cluster/peers/member-traffic.ts'

const [member, outdated, unknown] = ['member', 'outdated', 'unknown'] as [PeerId, PeerId, PeerId]
const listeners = new Set<(change: MemberChange) => void>()
const memberOf = (peerId: PeerId) => ({ record: { peerId } }) as Member
const members = () => ({
  get: (peerId: PeerId) => (peerId === member ? memberOf(peerId) : undefined),
  isOutdated: (peerId: PeerId) => peerId === outdated,
  onChange(listener: (change: MemberChange) => void) {
    listeners.add(listener)
    return () => listeners.delete(listener)
  },
})

async function isServed(from: PeerId, protocol: RpcProtocol): Promise<boolean> {
  let handler: Parameters<PeerRpc['handle']>[1] | undefined
  const handle: PeerRpc['handle'] = (_, answer) => {
    handler = answer
  }
  refuseOutdatedRequests({ handle } as PeerRpc, members).handle(protocol, (_, frame) => [frame])
  const frames = await Array.fromAsync(handler!(from, Uint8Array.of(1))).catch(() => [])
  return frames.length > 0
}

it('serves only membership and revocations to an outdated node', async () => {
  const served = []
  for (const protocol of Object.values(rpcProtocols)) {
    assert.ok(await isServed(member, protocol))
    if (await isServed(outdated, protocol)) served.push(protocol)
  }
  assert.deepEqual(served, [rpcProtocols.membership, rpcProtocols.revocations])
})

it('serves the catalog to an unknown node only once it is admitted', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  for (const admitted of [unknown, member]) {
    const outcome = isServed(unknown, rpcProtocols.catalog)
    for (const listener of listeners) listener({ member: memberOf(admitted), from: undefined })
    t.mock.timers.tick(5_000)
    assert.equal(await outcome, admitted === unknown)
    assert.equal(listeners.size, 0)
  }
  assert.ok(await isServed(unknown, rpcProtocols.flights))
})

it("drops an outdated node's datagrams", () => {
  const senders: PeerId[] = []
  const transport: DatagramTransport = {
    send() {},
    available: () => true,
    onDatagram(listener) {
      for (const from of [member, outdated, unknown])
        listener(from, Uint8Array.of(1), { host: '::1', port: 1 })
    },
  }
  dropOutdatedDatagrams(transport, members).onDatagram((from) => senders.push(from))
  assert.deepEqual(senders, [member, unknown])
})
