import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PeerConnector } from '../../../lib/base/core/cluster.ts'
import type { DatagramTransport } from '../../../lib/base/core/messaging.ts'
import { PeerAddresses } from '../../../lib/cluster/network/peer-addresses.ts'
import { fakeMember } from '../../support/fake-cluster.ts'

const at = (host: string) => ({ host, port: 5001 })
const { record } = fakeMember('node-2')
const peer = { ...record, p2p: ['10.0.2.15', '10.1.0.5', '192.168.56.12'].map(at) }
const hostsOf = (addresses: PeerAddresses) => addresses.of(peer).map(({ host }) => host)

function node(machine = [{ device: 'eth0', host: '10.0.2.15', prefixBits: 24 }]) {
  return new PeerAddresses({ listen: [at('0.0.0.0')], advertise: [], hints: {}, machine: () => machine })
}

describe('peer address selection', () => {
  it('prefers the connected address, then the source address of datagrams', () => {
    const addresses = node()
    assert.deepEqual(hostsOf(addresses), ['10.1.0.5', '192.168.56.12'])
    const listeners: Parameters<DatagramTransport['onDatagram']>[0][] = []
    let heard = 0
    const datagrams = {
      send: () => {},
      available: () => true,
      onDatagram: (listener: (typeof listeners)[0]) => void listeners.push(listener),
    }
    addresses.listenTo(datagrams, () => peer).onDatagram(() => heard++)
    listeners[0]?.(peer.peerId, new Uint8Array(), at('192.168.56.12'))
    assert.deepEqual([hostsOf(addresses), heard], [['192.168.56.12', '10.1.0.5'], 1])

    const watchers: Parameters<PeerConnector['onConnection']>[0][] = []
    const connection = {
      peerId: peer.peerId,
      direction: 'inbound',
      remote: { host: '10.1.0.5', port: 40_000 },
    }
    addresses.follow({
      connections: () => [connection],
      onConnection: (listener: (typeof watchers)[0]) => void watchers.push(listener),
    } as unknown as PeerConnector)
    watchers[0]?.(peer.peerId, 'open')
    assert.deepEqual(hostsOf(addresses), ['10.1.0.5', '192.168.56.12'])
    watchers[0]?.(peer.peerId, 'closed')
    assert.deepEqual(hostsOf(addresses), ['192.168.56.12', '10.1.0.5'])
  })

  it('follows a change of the local address', () => {
    const machine = [{ device: 'eth0', host: '10.0.2.15', prefixBits: 24 }]
    const addresses = node(machine)
    machine[0] = { device: 'eth0', host: '192.168.56.12', prefixBits: 24 }
    addresses.look()
    assert.deepEqual([addresses.own, hostsOf(addresses)], [[at('192.168.56.12')], ['10.0.2.15', '10.1.0.5']])
  })
})
