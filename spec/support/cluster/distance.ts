import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { runOrFail } from '../processes.ts'
import type { ClusterNetwork } from './network.ts'

export interface DistantLink extends Disposable {
  /** The bytes that the first node has sent to the other, including packet headers. */
  sentBytes(): number
}

/**
 * Routes all packets between the first node and `otherIndex` over a link with a long round trip. Many kernels lack netem, so the
 * packets pass through a VXLAN tunnel whose datagrams this process delays. Unlike a TCP forwarder, that also delays UDP,
 * the TCP handshake and slow start. Needs ethtool.
 */
export async function addDistantLink(
  network: ClusterNetwork,
  roundTripMs: number,
  rateMbit: number,
  otherIndex = 1,
): Promise<DistantLink> {
  using undo = new DisposableStack()
  const [first, second] = [network.addressOf(0), network.addressOf(otherIndex)]
  const device = `far${otherIndex}`
  let sentBytes = 0
  let isOpen = true
  const relay = createSocket({ type: 'udp4', recvBufferSize: 2 ** 22 }).bind(0, network.hostAddress)
  undo.defer(() => {
    isOpen = false
    relay.close()
  })
  await once(relay, 'listening')
  const { port } = relay.address()
  relay.on('message', (packet, { address }) => {
    if (address === first) sentBytes += packet.length
    setTimeout(() => isOpen && relay.send(packet, port, address === first ? second : first), roundTripMs / 2)
  })
  const onBoth = (command: (own: string, other: string) => string) =>
    Promise.all(
      [command(first, second), command(second, first)].map((line, index) => {
        const [program = '', ...words] = line.split(' ')
        const [file, ...args] = network.commandFor(index === 0 ? 0 : otherIndex, program, words)
        return runOrFail(file, args)
      }),
    )
  const tunnel = `type vxlan id ${otherIndex} remote ${network.hostAddress} dstport ${port} nolearning`
  await onBoth(() => `ip link add ${device} mtu 1450 up ${tunnel}`)
  // The relay needs complete packets, so checksums and segmentation must not be left to the device.
  await onBoth(() => `ethtool --offload ${device} tx off`)
  await onBoth(
    () => `tc qdisc add dev ${device} root tbf rate ${rateMbit}mbit burst 32kb latency ${roundTripMs}ms`,
  )
  await onBoth((own, other) => `ip route add ${other} dev ${device} src ${own}`)
  const cleanup = undo.move()
  return { sentBytes: () => sentBytes, [Symbol.dispose]: () => cleanup.dispose() }
}
