import type { Connection } from '@libp2p/interface'
import type { ClusterConnection } from '../../base/core/cluster.ts'
import { describeError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger } from '../../base/core/ports.ts'
import { toEndpoint } from './multiaddrs.ts'

export type ConnectionListener = (peerId: PeerId, state: 'open' | 'closed') => void

/** Open connections by peer. Two nodes that dial each other simultaneously have two connections for a short time. */
export class ConnectionTable {
  readonly #logger: Logger
  readonly #byPeer = new Map<PeerId, Connection[]>()
  readonly #listeners = new Set<ConnectionListener>()

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /** Number of connections, not of peers. */
  get size(): number {
    let size = 0
    for (const connections of this.#byPeer.values()) size += connections.length
    return size
  }

  add(connection: Connection): void {
    if (connection.status !== 'open') return
    const peerId = peerIdOf(connection)
    const known = this.#byPeer.get(peerId)
    if (known === undefined) this.#byPeer.set(peerId, [connection])
    else if (!known.includes(connection)) known.push(connection)
    if (known === undefined) this.#notify(peerId, 'open')
  }

  remove(connection: Connection): void {
    const peerId = peerIdOf(connection)
    const known = this.#byPeer.get(peerId)
    const index = known?.indexOf(connection) ?? -1
    if (known === undefined || index === -1) return
    known.splice(index, 1)
    if (known.length > 0) return
    this.#byPeer.delete(peerId)
    this.#notify(peerId, 'closed')
  }

  /** Removes all connections from the table and notifies the listeners. */
  clear(): void {
    const peers = [...this.#byPeer.keys()]
    this.#byPeer.clear()
    for (const peerId of peers) this.#notify(peerId, 'closed')
  }

  /** Open connections of a peer, the oldest first. */
  of(peerId: PeerId): readonly Connection[] {
    return (this.#byPeer.get(peerId) ?? []).filter((connection) => connection.status === 'open')
  }

  /** Returns the newest connection to a peer, because older ones may predate a restart of the peer. */
  pick(peerId: PeerId): Connection | undefined {
    return this.of(peerId).at(-1)
  }

  peers(): IterableIterator<PeerId> {
    return this.#byPeer.keys()
  }

  /** Lists all connections. A peer can appear more than once. */
  list(): readonly ClusterConnection[] {
    return [...this.#byPeer].flatMap(([peerId, connections]) =>
      connections.map((connection) => ({
        peerId,
        direction: connection.direction,
        remote: toEndpoint(connection.remoteAddr),
      })),
    )
  }

  onConnection(listener: ConnectionListener): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  #notify(peerId: PeerId, state: 'open' | 'closed'): void {
    for (const listener of this.#listeners) {
      try {
        listener(peerId, state)
      } catch (error) {
        this.#logger.error({ peer: peerId, error: describeError(error) }, 'a connection listener failed')
      }
    }
  }
}

export function peerIdOf(connection: Connection): PeerId {
  return connection.remotePeer.toString() as PeerId
}
