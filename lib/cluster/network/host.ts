// Peer-to-peer transport on port 5001. This file assembles the TCP side: a libp2p node that carries RPC (rpc.ts) and
// gossipsub broadcasts (bus.ts). Every connection first passes three authentication steps, called gates: pre-shared key
// (PSK), TLS and cluster certificate (gates.ts). Membership probes use UDP on the same port (udp-transport.ts).

import type { Connection } from '@libp2p/interface'
import type { PeerConnector } from '../../base/core/cluster.ts'
import type { Credentials } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import type { AttestationRegistry, BroadcastBus, PeerRpc } from '../../base/core/messaging.ts'
import { type Endpoint, formatEndpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics, Service } from '../../base/core/ports.ts'
import { every } from '../../base/system/ticker.ts'
import { Bus } from './bus.ts'
import type { ConnectionFailure, ConnectionFailures } from './connection-failures.ts'
import { peerIdOf } from './connection-table.ts'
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
  /** Selects the connected peers that must get no broadcasts. */
  readonly isOutdated?: (peerId: PeerId) => boolean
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
  const { credentials, attestations, clock, logger, metrics } = options
  const limits = { ...defaultInboundLimits, ...options.inboundLimits }
  const refusals = new Refusals(options)
  const connector = new Connector({ ...options, self: credentials.current().peerId })
  const rpc = new Rpc({ limits: { ...defaultRpcLimits, ...options.rpcLimits }, logger, metrics, clock })
  const bus = new Bus(options)
  const limiter = new InboundLimiter({ limits, clock, refusals, open: () => connector.table.size })
  let running: ClusterNode | undefined
  let stopMaintenance: (() => void) | undefined
  let listening: readonly Endpoint[] = []
  let starting: Promise<void> | undefined

  async function start(): Promise<void> {
    if (running !== undefined) return
    starting ??= startNode().finally(() => {
      starting = undefined
    })
    await starting
  }

  async function startNode(): Promise<void> {
    const gates = new Gates({ ...options, refusals })
    await gates.start()
    const node = await createNode({
      privateKey: toLibp2pKey(credentials.current().identityPrivateKey),
      gates,
      inbound: limiter,
      gossip: bus.service(),
      maxConnections: limits.maxConnections,
    })
    running = node
    try {
      node.libp2p.addEventListener('connection:open', onOpen)
      connector.attach(node.libp2p)
      node.libp2p.addEventListener('connection:close', ({ detail }) => onClosed(node, detail))
      await node.libp2p.start()
      await rpc.attach({
        handle: (protocol, handler, streams) => node.libp2p.handle(protocol, handler, streams),
        connectionTo: (peer, signal) => connector.connectionTo(peer, signal),
        openConnections: (peer) => connector.table.of(peer),
      })
      bus.attach(node.pubsub)
      listening = await bindAll(options.listen, (endpoint) => node.transport.listen(endpoint))
    } catch (error) {
      await stopNode()
      throw error
    }
    const { maintenanceIntervalMs = defaultMaintenanceIntervalMs } = options
    stopMaintenance = every(maintenanceIntervalMs, () => maintain(node))
    logger.info({ listen: listening.map(formatEndpoint) }, 'p2p host started')
  }

  async function stop(): Promise<void> {
    // A failed start has already cleaned up after itself.
    await starting?.catch(() => {})
    await stopNode()
  }

  async function stopNode(): Promise<void> {
    const node = running
    if (node === undefined) return
    running = undefined
    stopMaintenance?.()
    listening = []
    bus.detach()
    rpc.stop()
    // A peer that has stopped reading must not block shutdown.
    const cutOff = setTimeout(() => {
      for (const connection of node.libp2p.getConnections())
        connection.abort(new Error('this node is stopping'))
    }, stopTimeoutMs)
    try {
      await node.stop()
    } catch (error) {
      logger.warn({ error: describeError(error) }, 'p2p host did not stop cleanly')
    } finally {
      clearTimeout(cutOff)
      connector.detach()
    }
  }

  function onOpen(event: CustomEvent<Connection>): void {
    const host = toEndpoint(event.detail.remoteAddr)?.host
    if (host === undefined) return
    limiter.met(host)
    refusals.connectionFailures.met(host)
  }

  /** Restores gossip after a duplicate connection closes: the older connection is the one that carried the stream. */
  function onClosed({ pubsub, parts }: ClusterNode, connection: Connection): void {
    repairGossipStream(pubsub, parts.registrar, connector.table, peerIdOf(connection)).catch(
      (error: unknown) => {
        logger.debug({ error: describeError(error) }, 'failed to reopen a gossip stream')
      },
    )
  }

  async function maintain({ pubsub, parts }: ClusterNode): Promise<void> {
    const { table } = connector
    try {
      for (const peer of [...table.peers()].filter((peerId) => !attestations.isAttested(peerId))) {
        logger.warn({ peer }, "p2p connection closed: the peer's certificate is no longer valid")
        await connector.disconnect(peer)
      }
      const repaired = await repairGossipStreams(pubsub, parts.registrar, table, clock.wallMs())
      if (repaired > 0) logger.debug({ repaired }, 'reopened gossip streams')
    } catch (error) {
      logger.warn({ error: describeError(error) }, 'p2p maintenance failed')
    }
  }

  return {
    start,
    stop,
    listening: () => listening,
    connectionFailures: () => refusals.connectionFailures.current(),
    request: rpc.request.bind(rpc),
    handle: rpc.handle.bind(rpc),
    connect: connector.connect.bind(connector),
    connectPeer: connector.connectPeer.bind(connector),
    setAddressBook: connector.setAddressBook.bind(connector),
    connections: connector.connections.bind(connector),
    onConnection: connector.onConnection.bind(connector),
    disconnect(peerId, minAgeMs = 0) {
      const openedUntilMs = minAgeMs === 0 ? Number.POSITIVE_INFINITY : clock.wallMs() - minAgeMs
      return connector.disconnect(peerId, openedUntilMs)
    },
    join: bus.join.bind(bus),
    leave: bus.leave.bind(bus),
    publish: bus.publish.bind(bus),
    onMessage: bus.onMessage.bind(bus),
  }
}
