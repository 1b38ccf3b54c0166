import type { GossipSub, GossipSubComponents } from '@chainsafe/libp2p-gossipsub'
import { type Ed25519PrivateKey, type Libp2p, type PeerStore, serviceCapabilities } from '@libp2p/interface'
import { createLibp2p } from 'libp2p'
import { ClusterTransport, type InboundPolicy } from './cluster-transport.ts'
import type { Gates } from './gates.ts'
import { notifyGossipOfPeers } from './gossip-peers.ts'
import { streamMuxer } from './stream-muxer.ts'

export interface Libp2pNodeOptions {
  readonly privateKey: Ed25519PrivateKey
  readonly gates: Gates
  readonly inbound: InboundPolicy
  readonly gossip: (components: GossipSubComponents) => GossipSub
  readonly maxConnections: number
}

export interface ClusterNode {
  readonly libp2p: Libp2p
  readonly pubsub: GossipSub
  /** Internal libp2p components that Starling accesses directly. */
  readonly parts: GossipSubComponents
  /** Exposed so that the host can open its listeners. */
  readonly transport: ClusterTransport
  stop(): Promise<void>
}

/**
 * Disables libp2p's peer store, which records protocols and addresses on every stream and dial and keeps them for
 * hours. Membership has more current addresses, and each update costs as much as a small request.
 */
function disablePeerStore(store: PeerStore): void {
  const nothing: PeerStore['merge'] = async (id) => {
    return { id, addresses: [], protocols: [], metadata: new Map(), tags: new Map() }
  }
  store.merge = nothing
  store.patch = nothing
}

/** Disables libp2p's inbound limits, which reject silently. `InboundLimiter` enforces the limits instead. */
const noLimit = 1_000_000

/**
 * Creates a stopped libp2p node without listeners. Discovery, relaying, routing, connection monitoring and automatic
 * reconnection are all disabled.
 */
export async function createNode(options: Libp2pNodeOptions): Promise<ClusterNode> {
  let parts: GossipSubComponents | undefined
  let transport: ClusterTransport | undefined
  const libp2p = await createLibp2p({
    start: false,
    privateKey: options.privateKey,
    nodeInfo: { name: 'starling', version: '1', userAgent: 'starling' },
    addresses: { listen: [] },
    transports: [
      (components) => {
        transport = new ClusterTransport(components, options.gates, options.inbound)
        return transport
      },
    ],
    streamMuxers: [
      streamMuxer({
        maxInboundStreams: 256,
        maxOutboundStreams: 256,
        maxEarlyStreams: 32,
        streamOptions: { maxStreamWindowSize: 2 ** 20, maxReadBufferLength: 2 * 2 ** 20 },
      }),
    ],
    connectionGater: { denyDialMultiaddr: () => false },
    connectionMonitor: { enabled: false },
    connectionManager: {
      // Leave headroom, so that libp2p never prunes connections itself.
      maxConnections: options.maxConnections + 64,
      inboundConnectionThreshold: noLimit,
      maxIncomingPendingConnections: noLimit,
      maxParallelDials: 32,
      maxDialQueueLength: 256,
      maxPeerAddrsToDial: 8,
      // The dial timeout includes the handshake, which can take seconds on CPU-starved nodes.
      addressDialTimeout: 10_000,
      addressSorter: () => 0,
      inboundUpgradeTimeout: 10_000,
      inboundStreamProtocolNegotiationTimeout: 5_000,
      outboundStreamProtocolNegotiationTimeout: 5_000,
      reconnectRetries: 0,
      resolvers: {},
    },
    services: {
      pubsub: options.gossip,
      parts: (components: GossipSubComponents) => {
        parts = components
        // Gossipsub requires the identify capability. `notifyGossipOfPeers` takes its place.
        return { [serviceCapabilities]: ['@libp2p/identify'] }
      },
    },
  })
  if (parts === undefined || transport === undefined)
    throw new Error('libp2p did not initialize its components')
  disablePeerStore(libp2p.peerStore)
  const { pubsub } = libp2p.services
  notifyGossipOfPeers(libp2p, pubsub, parts.registrar)
  return { libp2p, pubsub, parts, transport, stop: () => stop(libp2p, transport as ClusterTransport) }
}

/** Closes connections before listeners, so that pending data is still delivered. */
async function stop(libp2p: Libp2p, transport: ClusterTransport): Promise<void> {
  transport.stopAccepting()
  try {
    await libp2p.stop()
  } finally {
    await transport.close()
  }
}
