import type { Connection, Libp2p } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import type { ClusterConnection, PeerConnector } from '../../base/core/cluster.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { type Endpoint, formatEndpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Metrics } from '../../base/core/ports.ts'
import { reachedEvent } from './cluster-transport.ts'
import { type ConnectionListener, ConnectionTable, peerIdOf } from './connection-table.ts'
import { withDeadline } from './deadline.ts'
import { isOwnAddressError, toDialError } from './dial-errors.ts'
import { closeDuplicates } from './duplicate-connections.ts'
import { toEndpoint, toMultiaddr } from './multiaddrs.ts'

const closeTimeoutMs = 1_000
const maxEndpointsPerDial = 8
/** Simultaneous dials create two connections. Many more indicate a faulty peer. */
const maxConnectionsPerPeer = 4
const defaultDuplicateGraceMs = 5_000

type DialNode = Pick<Libp2p, 'dial' | 'addEventListener' | 'removeEventListener'>

/** Implements `PeerConnector` over libp2p. It dials on request and tracks connections; membership chooses the peers. */
export class Connector implements PeerConnector {
  readonly table: ConnectionTable
  readonly #self: PeerId
  readonly #metrics: Metrics
  readonly #duplicateGraceMs: number
  #node: DialNode | undefined
  #addressesOf: (peerId: PeerId) => readonly Endpoint[] = () => []
  #duplicateTimer: NodeJS.Timeout | undefined

  /** @param options.duplicateGraceMs how long duplicate connections to a peer may coexist */
  constructor(options: { self: PeerId; logger: Logger; metrics: Metrics; duplicateGraceMs?: number }) {
    this.#self = options.self
    this.#duplicateGraceMs = options.duplicateGraceMs ?? defaultDuplicateGraceMs
    this.#metrics = options.metrics
    this.table = new ConnectionTable(options.logger)
  }

  attach(node: DialNode): void {
    this.#node = node
    node.addEventListener('connection:open', this.#onOpen)
    node.addEventListener('connection:close', this.#onClose)
  }

  detach(): void {
    clearTimeout(this.#duplicateTimer)
    this.#duplicateTimer = undefined
    this.#node?.removeEventListener('connection:open', this.#onOpen)
    this.#node?.removeEventListener('connection:close', this.#onClose)
    this.#node = undefined
    this.table.clear()
  }

  /** Dials an address and returns the authenticated PeerId. Dialing this node's own address returns its own PeerId. */
  async connect(endpoint: Endpoint, timeoutMs: number, onReached?: () => void): Promise<PeerId> {
    const known = this.table
      .list()
      .find(({ direction, remote }) => direction === 'outbound' && isSame(remote, endpoint))
    if (known !== undefined) return known.peerId
    try {
      const dial = (signal: AbortSignal) => this.#dial([toMultiaddr(endpoint)], signal, onReached)
      return peerIdOf(await withDeadline(timeoutMs, [], dial))
    } catch (error) {
      if (isOwnAddressError(error)) return this.#self
      throw toDialError(error, formatEndpoint(endpoint))
    }
  }

  async connectPeer(peerId: PeerId, endpoints: readonly Endpoint[], timeoutMs: number): Promise<void> {
    await withDeadline(timeoutMs, [], (signal) => this.connectionTo(peerId, signal, endpoints))
  }

  /** Returns an open connection to a peer, dialing `endpoints` (by default, those in the address book) if necessary. */
  async connectionTo(
    peerId: PeerId,
    signal: AbortSignal,
    endpoints?: readonly Endpoint[],
  ): Promise<Connection> {
    const open = this.table.pick(peerId)
    if (open !== undefined) return open
    const candidates = (endpoints ?? this.#addressesOf(peerId)).slice(0, maxEndpointsPerDial)
    if (peerId === this.#self || candidates.length === 0) {
      const why = peerId === this.#self ? "the PeerId is this node's own" : 'no address is known'
      throw new StarlingError('PEER_UNREACHABLE', `peer ${peerId} cannot be reached: ${why}`)
    }
    try {
      return await this.#dial(
        candidates.map((endpoint) => toMultiaddr(endpoint).encapsulate(`/p2p/${peerId}`)),
        signal,
      )
    } catch (error) {
      throw toDialError(error, `peer ${peerId} at ${candidates.map(formatEndpoint).join(', ')}`)
    }
  }

  setAddressBook(addressesOf: (peerId: PeerId) => readonly Endpoint[]): void {
    this.#addressesOf = addressesOf
  }

  /** Closes the connections to a peer that were opened at or before `openedUntilMs` (Unix time). */
  async disconnect(peerId: PeerId, openedUntilMs = Number.POSITIVE_INFINITY): Promise<void> {
    const old = this.table.of(peerId).filter(({ timeline }) => timeline.open <= openedUntilMs)
    await Promise.all(
      old.map(async (connection) => {
        try {
          await connection.close({ signal: AbortSignal.timeout(closeTimeoutMs) })
        } catch (error) {
          connection.abort(error instanceof Error ? error : new Error(String(error)))
        }
      }),
    )
  }

  connections(): readonly ClusterConnection[] {
    return this.table.list()
  }

  onConnection(listener: ConnectionListener): () => void {
    return this.table.onConnection(listener)
  }

  async #dial(addresses: Multiaddr[], signal: AbortSignal, onReached?: () => void): Promise<Connection> {
    if (this.#node === undefined) throw new Error('this node is not started')
    try {
      const onProgress = ({ type }: { readonly type: string }) => {
        if (type === reachedEvent) onReached?.()
      }
      const connection = await this.#node.dial(addresses, { signal, onProgress })
      this.table.add(connection)
      this.#metrics.count('starling_p2p_dials_total', { result: 'ok' })
      return connection
    } catch (error) {
      this.#metrics.count('starling_p2p_dials_total', { result: 'failed' })
      throw error
    }
  }

  readonly #onOpen = (event: CustomEvent<Connection>): void => {
    this.table.add(event.detail)
    this.#metrics.set('starling_p2p_connections', this.table.size)
    const connections = this.table.of(peerIdOf(event.detail))
    for (const surplus of connections.slice(0, -maxConnectionsPerPeer)) {
      surplus.abort(new Error('too many connections to the same peer'))
    }
    if (connections.length > 1) this.#scheduleDuplicates()
  }

  readonly #onClose = (event: CustomEvent<Connection>): void => {
    this.table.remove(event.detail)
    this.#metrics.set('starling_p2p_connections', this.table.size)
  }

  #scheduleDuplicates(): void {
    this.#duplicateTimer ??= setTimeout(() => {
      this.#duplicateTimer = undefined
      closeDuplicates(this.table, this.#self)
      const left = [...this.table.peers()].some((peerId) => this.table.of(peerId).length > 1)
      if (left) this.#scheduleDuplicates()
    }, this.#duplicateGraceMs).unref()
  }
}

function isSame(a: Endpoint | undefined, b: Endpoint): boolean {
  return a !== undefined && a.port === b.port && a.host === toEndpoint(toMultiaddr(b))?.host
}
