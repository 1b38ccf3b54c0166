import { isDeepStrictEqual } from 'node:util'
import type { PeerConnector } from '../../base/core/cluster.ts'
import { type DatagramTransport, observeSenders } from '../../base/core/messaging.ts'
import type { Endpoint, MemberRecord } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { endpointsToTry } from '../../base/core/reach.ts'
import { type AddressHints, advertisedEndpoints, ownEndpoints } from './addresses.ts'
import { type MachineAddress, machineAddresses } from './machine-addresses.ts'

const maxDatagramSources = 4_096

export interface PeerAddressesOptions {
  readonly listen: readonly Endpoint[]
  /** Explicitly configured endpoints to advertise. */
  readonly advertise: readonly Endpoint[]
  readonly hints: AddressHints
  readonly machine?: () => readonly MachineAddress[]
}

/**
 * Chooses the addresses to advertise and to dial. A host can have several addresses, and some, such as bridge
 * addresses, are the same on many hosts.
 */
export class PeerAddresses {
  readonly #options: PeerAddressesOptions
  readonly #machine: () => readonly MachineAddress[]
  #seen: readonly MachineAddress[] | undefined
  #own: readonly Endpoint[] = []
  #isOwn: (endpoint: Endpoint) => boolean = () => false
  /** IP addresses of open connections. */
  readonly #connected = new Map<PeerId, string>()
  /** Source address of the latest datagram from each member that has several addresses. */
  readonly #datagramSources = new Map<PeerId, string>()

  constructor(options: PeerAddressesOptions) {
    this.#options = options
    this.#machine = options.machine ?? machineAddresses
    this.look()
  }

  /** This node's advertised endpoints, best first. */
  get own(): readonly Endpoint[] {
    return this.#own
  }

  isOwn(endpoint: Endpoint): boolean {
    return this.#isOwn(endpoint)
  }

  /** Rereads the local addresses, which can appear or change after startup. */
  look(machine = this.#machine()): void {
    if (isDeepStrictEqual(machine, this.#seen)) return
    this.#seen = structuredClone(machine)
    const { listen, advertise, hints } = this.#options
    this.#own = advertisedEndpoints(listen, advertise, hints, machine)
    this.#isOwn = ownEndpoints(listen, machine)
  }

  /** Returns a member's endpoints, best first, excluding those that point back to this node. */
  of({ peerId, p2p }: MemberRecord): readonly Endpoint[] {
    const metAt = this.#connected.get(peerId) ?? this.#datagramSources.get(peerId)
    return endpointsToTry(p2p, { own: this.#own, isOwn: this.#isOwn, metAt })
  }

  /** Wraps a datagram transport to learn peer addresses from incoming datagrams. */
  listenTo(
    datagrams: DatagramTransport,
    recordOf: (peerId: PeerId) => MemberRecord | undefined,
  ): DatagramTransport {
    return observeSenders(datagrams, (from, replyTo) => {
      if ((recordOf(from)?.p2p.length ?? 0) > 1) this.#recordSource(from, replyTo.host)
    })
  }

  /** Learns peer addresses from open connections. Returns a function that unsubscribes. */
  follow(connector: PeerConnector): () => void {
    return connector.onConnection((peerId, state) => {
      const connection = connector.connections().findLast((candidate) => candidate.peerId === peerId)
      if (state === 'open' && connection?.remote !== undefined)
        this.#connected.set(peerId, connection.remote.host)
      else this.#connected.delete(peerId)
    })
  }

  #recordSource(peerId: PeerId, host: string): void {
    if (this.#datagramSources.get(peerId) === host) return
    // Clearing is safe: each peer's next datagram restores its entry.
    if (this.#datagramSources.size >= maxDatagramSources) this.#datagramSources.clear()
    this.#datagramSources.set(peerId, host)
  }
}
