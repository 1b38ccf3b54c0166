import { type DatagramTransport, type PeerRpc, rpcProtocols } from '../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import type { Machine } from './machine.ts'
import { receiveSample } from './samples.ts'

export type Handlers = Map<string, (from: PeerId, body: Uint8Array) => Uint8Array[]>

/** A machine's datagrams and requests to its peers. */
export function transportsOf(
  node: Machine,
  handlers: Handlers,
  roundTripMs: (peerId: PeerId) => number,
): { datagrams: DatagramTransport; rpc: PeerRpc } {
  const { cluster } = node
  const { time, rng, network } = cluster
  const delayMs = (to: Machine) => cluster.roundTripMs(node, to) / 2 + 2 * rng.next()
  const datagrams: DatagramTransport = {
    available: () => true,
    onDatagram: (listener) => Object.assign(node, { onDatagram: listener }),
    send: (endpoint, body) => {
      const to = cluster.nodes[endpoint.port] as Machine
      cluster.messages++
      if (rng.next() >= network.lossRate)
        time.after(delayMs(to), () => to.onDatagram(node.peerId, body, endpoint), to)
    },
  }
  const request = (
    peerId: PeerId,
    protocol: string,
    body: Uint8Array,
    { timeoutMs }: { timeoutMs: number },
  ) =>
    new Promise((resolve, reject) => {
      const to = cluster.node(peerId)
      cluster.messages++
      time.after(timeoutMs + 6 * roundTripMs(peerId), () => reject(new Error('timeout')), node)
      if (node.fault === 'isolated' || to.fault === 'isolated') return
      const respond = async () => {
        const frames = await Array.fromAsync(to.handlers.get(protocol)?.(node.peerId, body) ?? [])
        if (protocol === rpcProtocols.capacity && frames.length > 1) {
          const maxBytes = frames.reduce((sum, { length }) => sum + length, 0)
          if ((await receiveSample(node, to, { maxBytes, maxMs: timeoutMs })).bytes < maxBytes) return
        }
        time.after(delayMs(to), () => resolve(frames), node)
      }
      time.after(delayMs(to), respond, to)
    })
  const handle = handlers.set.bind(handlers)
  return { datagrams, rpc: { request, handle } as unknown as PeerRpc }
}
