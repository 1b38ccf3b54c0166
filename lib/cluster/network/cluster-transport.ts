import type { Server } from 'node:net'
import {
  type ComponentLogger,
  type Connection,
  type CreateListenerOptions,
  type DialTransportOptions,
  type Listener,
  type MultiaddrConnection,
  type Transport,
  transportSymbol,
  type Upgrader,
  type UpgraderOptions,
} from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import type { Multiaddr } from '@multiformats/multiaddr'
import { describeError } from '../../base/core/errors.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import { RateBlockList } from '../../base/system/rate-block-list.ts'
import { withDeadline } from './deadline.ts'
import type { Gates } from './gates.ts'
import { toListenError } from './listeners.ts'
import { describeAddress, toEndpoint, toMultiaddr } from './multiaddrs.ts'

/** Dial progress event emitted once the TCP connection is established. libp2p has no equivalent. */
export const reachedEvent = 'starling:reached'

const backlog = 512
/** TCP connect timeout: enough for one SYN retransmission (RFC 6298 §2) and the reply. */
const connectTimeoutMs = 2_500
/** Upper limit on a dial. Callers use shorter timeouts. */
const maxDialMs = 60_000

/** Admission control for inbound connections, applied before authentication. */
export interface InboundPolicy {
  isRateLimited(host: string): boolean
  /**
   * Whether to reject a connection. An accepted one counts as pending until `settled` is called.
   * @param remote address in `formatEndpoint` format
   */
  denies(remote: string): boolean
  settled(remote: string): void
  /** Reports that accept(2) failed, for example because file descriptors ran out. */
  failed(detail: string): void
}

interface Components {
  readonly logger: ComponentLogger
  readonly upgrader: Upgrader
}

/**
 * Wraps libp2p's TCP transport so that `Gates` authenticates and encrypts each connection first. libp2p's upgrader
 * allocates objects and timers that live for seconds, so it receives only authenticated connections.
 */
export class ClusterTransport implements Transport {
  readonly [transportSymbol] = true
  readonly [Symbol.toStringTag] = 'starling'
  readonly #tcp: Transport
  readonly #components: Components
  readonly #gates: Gates
  readonly #inbound: InboundPolicy
  readonly #listeners: Listener[] = []
  #isStopping = false

  constructor(components: Components, gates: Gates, inbound: InboundPolicy) {
    // Node's `net.Server` supports `blockList`, although libp2p's types omit it.
    const listenOpts = { noDelay: true, blockList: new RateBlockList((host) => inbound.isRateLimited(host)) }
    this.#tcp = tcp({ backlog, listenOpts })(components)
    this.#components = components
    this.#gates = gates
    this.#inbound = inbound
  }

  async dial(address: Multiaddr, options: DialTransportOptions): Promise<Connection> {
    // libp2p's TCP transport drops the zone of a link-local address, which the kernel needs for routing.
    const host = toEndpoint(address)?.host
    const named = { ...options, ...(host?.includes('%') ? { host } : {}) }
    // Time out the TCP connect early, so that an unresponsive address leaves time to try the peer's next one.
    const silence = new AbortController()
    const timer = setTimeout(() => silence.abort(new Error('connection timed out')), connectTimeoutMs)
    let isReached = false
    const onProgress: DialTransportOptions['onProgress'] = (event) => {
      if (event.type === reachedEvent) {
        clearTimeout(timer)
        isReached = true
      }
      options.onProgress?.(event)
    }
    try {
      return await withDeadline(maxDialMs, [options.signal, silence.signal], (signal) =>
        this.#tcp.dial(address, { ...named, signal, onProgress, upgrader: this.#gated(options.upgrader) }),
      )
    } catch (error) {
      // An aborted dial is not a failure: the caller aborts when another address connects first.
      if (!isReached && !options.signal.aborted)
        this.#gates.recordConnectFailure(describeAddress(address), error)
      throw error
    } finally {
      clearTimeout(timer)
    }
  }

  dialFilter(addresses: Multiaddr[]): Multiaddr[] {
    return this.#tcp.dialFilter(addresses)
  }

  listenFilter(addresses: Multiaddr[]): Multiaddr[] {
    return this.#tcp.listenFilter(addresses)
  }

  createListener(options: CreateListenerOptions): Listener {
    const listener = this.#tcp.createListener({ ...options, upgrader: this.#gated(options.upgrader) })
    hideZones(listener)
    return listener
  }

  /**
   * Starts listening and returns the bound endpoint, with the assigned port if port 0 was requested.
   * @throws StarlingError PORT_IN_USE, or CONFIG_INVALID with the system error
   */
  async listen(endpoint: Endpoint): Promise<Endpoint> {
    const { host } = endpoint
    // Pass the host explicitly to preserve the zone of a link-local address.
    const options = { upgrader: this.#components.upgrader, ...(host.includes('%') ? { host } : {}) }
    const listener = this.createListener(options)
    try {
      await listener.listen(toMultiaddr(endpoint))
    } catch (error) {
      throw toListenError(error, endpoint, 'TCP')
    }
    this.#listeners.push(listener)
    listener.addEventListener('error', ({ detail }) => this.#inbound.failed(describeError(detail)))
    const [address] = listener.getAddrs()
    return { host, port: (address && toEndpoint(address)?.port) ?? endpoint.port }
  }

  /** Rejects new inbound connections. Existing ones stay open until `close`. */
  stopAccepting(): void {
    this.#isStopping = true
  }

  async close(): Promise<void> {
    await Promise.all(this.#listeners.splice(0).map((listener) => listener.close()))
  }

  #gated(upgrader: Upgrader): Upgrader {
    const admit = async (connection: MultiaddrConnection, { signal }: UpgraderOptions) => {
      const [muxerFactory] = upgrader.getStreamMuxers().values()
      if (muxerFactory === undefined) throw new Error('libp2p has no muxer')
      const { connection: admitted, remotePeer } = await this.#gates.pass(connection, signal)
      const passed = { signal, skipProtection: true, skipEncryption: true, remotePeer, muxerFactory } as const
      return [admitted, passed] as const
    }
    return {
      upgradeInbound: async (connection: MultiaddrConnection, options: UpgraderOptions) => {
        if (this.#isStopping) throw new Error('this node is stopping')
        const remote = describeAddress(connection.remoteAddr)
        if (this.#inbound.denies(remote)) throw new Error('too many connections')
        try {
          await upgrader.upgradeInbound(...(await admit(connection, options)))
        } finally {
          this.#inbound.settled(remote)
        }
      },
      upgradeOutbound: async (connection: MultiaddrConnection, options: UpgraderOptions) => {
        const { onProgress } = options as DialTransportOptions
        onProgress?.(new CustomEvent(reachedEvent))
        return upgrader.upgradeOutbound(...(await admit(connection, options)))
      },
      createInboundAbortSignal: (signal) => upgrader.createInboundAbortSignal(signal),
      getStreamMuxers: () => upgrader.getStreamMuxers(),
      getConnectionEncrypters: () => upgrader.getConnectionEncrypters(),
    }
  }
}

/** Strips the IPv6 zone from remote addresses, because libp2p's TCP transport closes connections that have one. */
function hideZones(listener: Listener): void {
  const { server } = listener as Listener & { readonly server?: Server }
  server?.prependListener('connection', (socket) => {
    const [address, zone] = socket.remoteAddress?.split('%') ?? []
    if (zone !== undefined) Object.defineProperty(socket, 'remoteAddress', { value: address })
  })
}
