import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import type { ClusterNetwork } from '../../support/cluster/network.ts'
import { runOrFail } from '../../support/processes.ts'

export interface DistantLink extends Disposable {
  /** The bytes that the first node has sent to the second, including packet headers. */
  sentBytes(): number
}

/**
 * Routes all packets between the first two nodes over a link with a long round trip. Many kernels lack netem, so the
 * packets pass through a VXLAN tunnel whose datagrams this process delays. Unlike a TCP forwarder, that also delays UDP,
 * the TCP handshake and slow start. Needs ethtool.
 */
export async function addDistantLink(
  network: ClusterNetwork,
  roundTripMs: number,
  rateMbit: number,
): Promise<DistantLink> {
  using undo = new DisposableStack()
  const [first, second] = [network.addressOf(0), network.addressOf(1)]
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
        const [file, ...args] = network.commandFor(index, program, words)
        return runOrFail(file, args)
      }),
    )
  const tunnel = `type vxlan id 1 remote ${network.hostAddress} dstport ${port} nolearning`
  await onBoth(() => `ip link add far0 mtu 1450 up ${tunnel}`)
  // The relay needs complete packets, so checksums and segmentation must not be left to the device.
  await onBoth(() => 'ethtool --offload far0 tx off')
  await onBoth(
    () => `tc qdisc add dev far0 root tbf rate ${rateMbit}mbit burst 32kb latency ${roundTripMs}ms`,
  )
  await onBoth((own, other) => `ip route add ${other} dev far0 src ${own}`)
  const cleanup = undo.move()
  return { sentBytes: () => sentBytes, [Symbol.dispose]: () => cleanup.dispose() }
}
