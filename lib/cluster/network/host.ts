// Peer-to-peer transport on port 5001. This file assembles the TCP side: a libp2p node that carries RPC (rpc.ts) and
// gossipsub broadcasts (bus.ts). Every connection first passes three authentication steps, called gates: pre-shared key
// (PSK), TLS and cluster certificate (gates.ts). Membership probes use UDP on the same port (udp-transport.ts).

import type { Connection } from '@libp2p/interface'
import type { ClusterConnection, PeerConnector } from '../../base/core/cluster.ts'
import type { Credentials } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import type {
  AttestationRegistry,
  BroadcastBus,
  PeerRpc,
  RpcOptions,
  RpcProtocol,
} from '../../base/core/messaging.ts'
import { type Endpoint, formatEndpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics, Service } from '../../base/core/ports.ts'
import { every } from '../../base/system/ticker.ts'
import { Bus, type BusListener } from './bus.ts'
import type { ConnectionFailure, ConnectionFailures } from './connection-failures.ts'
import { type ConnectionListener, peerIdOf } from './connection-table.ts'
import { Connector } from './connector.ts'
import { Gates } from './gates.ts'
import { repairGossipStream, repairGossipStreams } from './gossip-repair.ts'
import { toLibp2pKey } from './identity-key.ts'
import { defaultInboundLimits, InboundLimiter, type InboundLimits } from './inbound-limiter.ts'
import { type ClusterNode, createNode } from './libp2p-node.ts'
import { bindAll } from './listeners.ts'
import { toEndpoint } from './multiaddrs.ts'
import { Refusals } from './refusals.ts'
import { Rpc } from './rpc.ts'
import { defaultRpcLimits, type RpcLimits } from './rpc-limits.ts'
import type { RpcHandler } from './rpc-server.ts'

const defaultMaintenanceIntervalMs = 5_000
const stopTimeoutMs = 3_000

export interface HostOptions {
  readonly credentials: Credentials
  readonly attestations: AttestationRegistry
  /** TCP endpoints to listen on. If empty, this node only dials. Port 0 selects a free port. */
  readonly listen: readonly Endpoint[]
  readonly clock: Clock
  readonly logger: Logger
  readonly metrics: Metrics
  /** Shared record of connection failures. By default the host creates its own. */
  readonly connectionFailures?: ConnectionFailures
  readonly inboundLimits?: Partial<InboundLimits>
  readonly rpcLimits?: Partial<RpcLimits>
  /** Timeout for the peer to prove that it knows the PSK. */
  readonly pskTimeoutMs?: number
  /** How long duplicate connections to a peer may coexist before the older one is closed. */
  readonly duplicateGraceMs?: number
  /** Interval for reopening gossip streams and disconnecting peers whose attestation is no longer valid. */
  readonly maintenanceIntervalMs?: number
}

/** Authenticated TCP communication between nodes: connections, RPC and broadcasts. */
export interface ClusterHost extends Service, PeerRpc, PeerConnector, BroadcastBus {
  /** The endpoints that are bound, with their real ports; empty before `start`. */
  listening(): readonly Endpoint[]
  /** Returns recent connection failures, for diagnostics. */
  connectionFailures(): readonly ConnectionFailure[]
}

/** Creates the libp2p host. Its `start` throws StarlingError PORT_IN_USE if a port is already bound. */
export function createHost(options: HostOptions): ClusterHost {
  return new Libp2pHost(options)
}

class Libp2pHost implements ClusterHost {
  readonly #options: HostOptions
  readonly #refusals: Refusals
  readonly #connector: Connector
  readonly #rpc: Rpc
  readonly #bus: Bus
  readonly #limiter: InboundLimiter
  readonly #limits: InboundLimits
  #node: ClusterNode | undefined
  #stopMaintenance: (() => void) | undefined
  #listening: readonly Endpoint[] = []
  #starting: Promise<void> | undefined

  constructor(options: HostOptions) {
    const { logger, metrics, clock, connectionFailures } = options
    this.#options = options
    this.#limits = { ...defaultInboundLimits, ...options.inboundLimits }
    this.#refusals = new Refusals({ logger, metrics, clock, connectionFailures })
    const { duplicateGraceMs } = options
    this.#connector = new Connector({
      self: options.credentials.current().peerId,
      logger,
      metrics,
      ...(duplicateGraceMs === undefined ? {} : { duplicateGraceMs }),
    })
    this.#rpc = new Rpc({ limits: { ...defaultRpcLimits, ...options.rpcLimits }, logger, metrics, clock })
    this.#bus = new Bus({ logger, metrics, clock })
    this.#limiter = new InboundLimiter({
      limits: this.#limits,
      clock,
      refusals: this.#refusals,
      open: () => this.#connector.table.size,
    })
  }

  async start(): Promise<void> {
    if (this.#node !== undefined) return
    this.#starting ??= this.#start().finally(() => {
      this.#starting = undefined
    })
    await this.#starting
  }

  async #start(): Promise<void> {
    const { credentials, attestations, clock, logger, pskTimeoutMs } = this.#options
    const gates = new Gates({
      credentials,
      attestations,
      clock,
      refusals: this.#refusals,
      ...(pskTimeoutMs === undefined ? {} : { pskTimeoutMs }),
    })
    await gates.start()
    const node = await createNode({
      privateKey: toLibp2pKey(credentials.current().identityPrivateKey),
      gates,
      inbound: this.#limiter,
      gossip: this.#bus.service(),
      maxConnections: this.#limits.maxConnections,
    })
    this.#node = node
    try {
      node.libp2p.addEventListener('connection:open', this.#onOpen)
      this.#connector.attach(node.libp2p)
      node.libp2p.addEventListener('connection:close', ({ detail }) => this.#onClosed(node, detail))
      await node.libp2p.start()
      await this.#rpc.attach({
        handle: (protocol, handler, limits) => node.libp2p.handle(protocol, handler, limits),
        connectionTo: (peer, signal) => this.#connector.connectionTo(peer, signal),
        openConnections: (peer) => this.#connector.table.of(peer),
      })
      this.#bus.attach(node.pubsub)
      this.#listening = await bindAll(this.#options.listen, (endpoint) => node.transport.listen(endpoint))
    } catch (error) {
      await this.#stop()
      throw error
    }
    const { maintenanceIntervalMs = defaultMaintenanceIntervalMs } = this.#options
    this.#stopMaintenance = every(maintenanceIntervalMs, () => this.#maintain(node))
    logger.info({ listen: this.#listening.map(formatEndpoint) }, 'p2p host started')
  }

  async stop(): Promise<void> {
    // A failed start has already cleaned up after itself.
    await this.#starting?.catch(() => {})
    await this.#stop()
  }

  async #stop(): Promise<void> {
    const node = this.#node
    if (node === undefined) return
    this.#node = undefined
    this.#stopMaintenance?.()
    this.#listening = []
    this.#bus.detach()
    this.#rpc.stop()
    // A peer that has stopped reading must not block shutdown.
    const cutOff = setTimeout(() => {
      for (const connection of node.libp2p.getConnections())
        connection.abort(new Error('this node is stopping'))
    }, stopTimeoutMs)
    try {
      await node.stop()
    } catch (error) {
      this.#options.logger.warn({ error: describeError(error) }, 'p2p host did not stop cleanly')
    } finally {
      clearTimeout(cutOff)
      this.#connector.detach()
    }
  }

  listening(): readonly Endpoint[] {
    return this.#listening
  }

  connectionFailures(): readonly ConnectionFailure[] {
    return this.#refusals.connectionFailures.current()
  }

  request(
    peer: PeerId,
    protocol: RpcProtocol,
    frame: Uint8Array,
    options: RpcOptions,
  ): Promise<Uint8Array[]> {
    return this.#rpc.request(peer, protocol, frame, options)
  }

  handle(protocol: RpcProtocol, answer: RpcHandler): void {
    this.#rpc.handle(protocol, answer)
  }

  connect(endpoint: Endpoint, timeoutMs: number, onReached?: () => void): Promise<PeerId> {
    return this.#connector.connect(endpoint, timeoutMs, onReached)
  }

  connectPeer(peerId: PeerId, endpoints: readonly Endpoint[], timeoutMs: number): Promise<void> {
    return this.#connector.connectPeer(peerId, endpoints, timeoutMs)
  }

  setAddressBook(addressesOf: (peerId: PeerId) => readonly Endpoint[]): void {
    this.#connector.setAddressBook(addressesOf)
  }

  disconnect(peerId: PeerId, minAgeMs = 0): Promise<void> {
    const openedUntilMs = minAgeMs === 0 ? Number.POSITIVE_INFINITY : this.#options.clock.wallMs() - minAgeMs
    return this.#connector.disconnect(peerId, openedUntilMs)
  }

  connections(): readonly ClusterConnection[] {
    return this.#connector.connections()
  }

  onConnection(listener: ConnectionListener): () => void {
    return this.#connector.onConnection(listener)
  }

  join(registry: string): void {
    this.#bus.join(registry)
  }

  leave(registry: string): void {
    this.#bus.leave(registry)
  }

  publish(registry: string, message: Uint8Array): Promise<void> {
    return this.#bus.publish(registry, message)
  }

  onMessage(listener: BusListener): void {
    this.#bus.onMessage(listener)
  }

  readonly #onOpen = (event: CustomEvent<Connection>): void => {
    const host = toEndpoint(event.detail.remoteAddr)?.host
    if (host === undefined) return
    this.#limiter.met(host)
    this.#refusals.connectionFailures.met(host)
  }

  /** Restores gossip after a duplicate connection closes: the older connection is the one that carried the stream. */
  #onClosed({ pubsub, parts }: ClusterNode, connection: Connection): void {
    repairGossipStream(pubsub, parts.registrar, this.#connector.table, peerIdOf(connection)).catch(
      (error: unknown) => {
        this.#options.logger.debug({ error: describeError(error) }, 'failed to reopen a gossip stream')
      },
    )
  }

  async #maintain({ pubsub, parts }: ClusterNode): Promise<void> {
    const { clock, logger, attestations } = this.#options
    const { table } = this.#connector
    try {
      for (const peer of [...table.peers()].filter((peerId) => !attestations.isAttested(peerId))) {
        logger.warn({ peer }, "p2p connection closed: the peer's certificate is no longer valid")
        await this.#connector.disconnect(peer)
      }
      const repaired = await repairGossipStreams(pubsub, parts.registrar, table, clock.wallMs())
      if (repaired > 0) logger.debug({ repaired }, 'reopened gossip streams')
    } catch (error) {
      logger.warn({ error: describeError(error) }, 'p2p maintenance failed')
    }
  }
}
