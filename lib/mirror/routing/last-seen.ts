import { createLru } from '../../base/core/lru.ts'
import { type DatagramTransport, observeSenders } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'

const maxPeers = 16_384

/** The time of the last message from each peer. The oldest entries are evicted first. */
export class LastSeen {
  readonly #clock: Clock
  readonly #times = createLru<PeerId, number>(maxPeers)

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Wraps a transport to record the sender of each datagram. */
  listenTo(datagrams: DatagramTransport): DatagramTransport {
    return observeSenders(datagrams, (from) => this.heard(from))
  }

  heard(peerId: PeerId): void {
    this.#times.set(peerId, this.#clock.monotonicMs())
  }

  /** Milliseconds since the peer's last message, if there was one. */
  agoMs(peerId: PeerId): number | undefined {
    const atMs = this.#times.peek(peerId)
    return atMs === undefined ? undefined : this.#clock.monotonicMs() - atMs
  }
}
