import { randomBytes } from 'node:crypto'
import type { RemoteInfo } from 'node:dgram'
import type { Credentials } from '../../base/core/credentials.ts'
import { describeError, StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import type { AttestationRegistry, DatagramTransport } from '../../base/core/messaging.ts'
import { type Endpoint, formatEndpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics, Service } from '../../base/core/ports.ts'
import { ThrottledLog } from '../../base/system/throttled-log.ts'
import { DatagramCipher, DatagramOpener } from '../trust/datagram-cipher.ts'
import { bootSaltSizeBytes } from '../trust/datagram-format.ts'
import { PairSecrets } from '../trust/pair-secrets.ts'
import type { ConnectionFailures } from './connection-failures.ts'
import { bindAll } from './listeners.ts'
import { defaultReceiveGate, ReceiveGate, type ReceiveGateOptions } from './receive-gate.ts'
import { chooseSocket } from './socket-choice.ts'
import { type BoundSocket, bindSocket } from './udp-socket.ts'

/** Maximum datagrams queued per socket while the kernel's send buffer is full. */
const maxQueuedSends = 1_024
const maxReplyRoutes = 4_096
/** A joining node's first datagrams can overtake its attestation, so only a source that keeps sending is logged. */
const joinDatagrams = 8
const namedSendErrors = new Set(['ENETUNREACH', 'EHOSTUNREACH', 'EPERM', 'EMSGSIZE', 'ENOBUFS', 'EINVAL'])

export interface UdpTransportOptions {
  readonly credentials: Credentials
  readonly attestations: AttestationRegistry
  readonly listen: readonly Endpoint[]
  /** Set to false for TCP-only mode: no socket is bound and `available` returns false. */
  readonly enabled?: boolean
  readonly clock: Clock
  readonly logger: Logger
  readonly metrics: Metrics
  /** Whether a peer opens paired datagrams. The others receive signed ones. */
  readonly readsPaired?: (peerId: PeerId) => boolean
  readonly receiveGate?: Partial<ReceiveGateOptions>
  /** Records senders that use an unknown PSK. */
  readonly connectionFailures?: Pick<ConnectionFailures, 'note'>
}

export interface UdpTransport extends DatagramTransport, Service {
  /** The endpoints that are bound, with their real ports. */
  listening(): readonly Endpoint[]
}

type Listener = Parameters<DatagramTransport['onDatagram']>[0]

/**
 * Creates a transport for encrypted, authenticated datagrams. Its `start` throws StarlingError PORT_IN_USE if a port is
 * already bound.
 */
export function createUdpTransport(options: UdpTransportOptions): UdpTransport {
  return new EncryptedUdpTransport(options)
}

class EncryptedUdpTransport implements UdpTransport {
  readonly #options: UdpTransportOptions
  readonly #log: ThrottledLog
  readonly #gate: ReceiveGate
  readonly #opener: DatagramOpener
  readonly #datagramCipher: DatagramCipher
  /** The socket that last received from each address. Replies use it so that they have the expected source address. */
  readonly #routes = createLru<string, BoundSocket>(maxReplyRoutes)
  readonly #unattested = createLru<string, number>(maxReplyRoutes)
  #sockets: BoundSocket[] = []
  #listener: Listener | undefined

  constructor(options: UdpTransportOptions) {
    const { credentials, attestations, logger, clock } = options
    this.#options = options
    this.#log = new ThrottledLog(logger, clock)
    this.#gate = new ReceiveGate({ ...defaultReceiveGate, ...options.receiveGate })
    const { identityPublicKey, identityPrivateKey, peerId } = credentials.current()
    const keyring = () => credentials.current().keyring
    const secrets = new PairSecrets(identityPrivateKey)
    this.#datagramCipher = new DatagramCipher({
      publicKey: identityPublicKey,
      privateKey: identityPrivateKey,
      keyring,
      secrets,
      bootSalt: randomBytes(bootSaltSizeBytes),
    })
    this.#opener = new DatagramOpener({
      keyring,
      isAttested: (sender) => attestations.isAttested(sender),
      self: peerId,
      secrets,
    })
  }

  async start(): Promise<void> {
    if (this.#sockets.length > 0 || this.#options.enabled === false) return
    try {
      await bindAll(this.#options.listen, (endpoint) => this.#bind(endpoint))
    } catch (error) {
      await this.stop()
      if (error instanceof StarlingError) throw error
      this.#options.logger.warn(
        { error: describeError(error) },
        'UDP is not available; falling back to TCP for probes',
      )
      return
    }
    this.#options.logger.info({ listen: this.listening().map(formatEndpoint) }, 'datagram transport started')
  }

  async #bind(endpoint: Endpoint): Promise<Endpoint> {
    const bound = await bindSocket(endpoint)
    this.#sockets.push(bound)
    bound.socket.on('message', (bytes, source) => this.#receive(bound, bytes, source))
    bound.socket.on('error', (error) => {
      this.#log.warn('socket', 'UDP socket error', () => ({ error: describeError(error) }))
    })
    return bound.endpoint
  }

  async stop(): Promise<void> {
    const sockets = this.#sockets
    this.#sockets = []
    this.#routes.clear()
    await Promise.all(sockets.map(({ socket }) => socket[Symbol.asyncDispose]()))
  }

  listening(): readonly Endpoint[] {
    return this.#sockets.map(({ endpoint }) => endpoint)
  }

  available(): boolean {
    return this.#sockets.length > 0
  }

  onDatagram(listener: Listener): void {
    this.#listener = listener
  }

  send(to: Endpoint, body: Uint8Array, recipient?: PeerId): void {
    const bound = this.#socketFor(to)
    if (bound === undefined || bound.socket.getSendQueueCount() >= maxQueuedSends) {
      this.#dropped(bound === undefined ? 'no-socket' : 'queue-full', to)
      return
    }
    const isPaired = recipient !== undefined && this.#options.readsPaired?.(recipient) === true
    try {
      bound.socket.send(
        this.#datagramCipher.encrypt(body, isPaired ? recipient : undefined),
        to.port,
        to.host,
        (error) => {
          if (error !== null) this.#sendFailed(error, to)
        },
      )
      this.#options.metrics.count('starling_datagrams_sent_total')
    } catch (error) {
      this.#sendFailed(error, to)
    }
  }

  #socketFor(to: Endpoint): BoundSocket | undefined {
    const route = this.#routes.get(formatEndpoint(to))
    if (route !== undefined) return route
    const index = chooseSocket(this.listening(), to.host)
    return index === undefined ? undefined : this.#sockets[index]
  }

  #receive(bound: BoundSocket, bytes: Uint8Array, source: RemoteInfo): void {
    const { clock, metrics, logger } = this.#options
    const replyTo: Endpoint = { host: source.address, port: source.port }
    const address = formatEndpoint(replyTo)
    const nowMs = clock.monotonicMs()
    if (!this.#gate.admits(address, nowMs)) {
      this.#refused('rate', address)
      return
    }
    const opened = this.#opener.open(bytes)
    if (!opened.ok) {
      this.#gate.bad()
      this.#refused(opened.reason, address)
      return
    }
    this.#gate.good(address, nowMs)
    this.#routes.set(address, bound)
    metrics.count('starling_datagrams_received_total')
    try {
      this.#listener?.(opened.from, opened.body, replyTo)
    } catch (error) {
      logger.error({ peer: opened.from, error: describeError(error) }, 'a datagram listener failed')
    }
  }

  #refused(reason: string, source: string): void {
    this.#options.metrics.count('starling_datagrams_refused_total', { reason })
    if (reason === 'unknown-key') {
      const failure = { address: source, direction: 'inbound', gate: 'psk', reason: 'wrong-key' } as const
      this.#options.connectionFailures?.note({
        ...failure,
        detail: "the peer's datagrams are encrypted with a different PSK",
      })
    }
    if (reason === 'unattested') {
      const count = (this.#unattested.get(source) ?? 0) + 1
      this.#unattested.set(source, count)
      if (count <= joinDatagrams) return
    }
    this.#log.warn(`refused ${reason}`, 'datagram refused', () => ({ reason, source }))
  }

  #dropped(reason: string, to: Endpoint): void {
    this.#options.metrics.count('starling_datagrams_dropped_total', { reason })
    this.#log.warn(`dropped ${reason}`, 'datagram not sent', () => ({ reason, to: formatEndpoint(to) }))
  }

  #sendFailed(error: unknown, to: Endpoint): void {
    const code = error instanceof StarlingError ? error.code : (systemErrorCode(error) ?? 'other')
    const reason = namedSendErrors.has(code) || code === 'FRAME_TOO_LARGE' ? code : 'other'
    this.#dropped(reason.toLowerCase().replaceAll('_', '-'), to)
  }
}
