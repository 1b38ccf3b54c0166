import type { SecureContext } from 'node:tls'
import type { PeerId as Libp2pPeerId, MultiaddrConnection } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { CODE_P2P } from '@multiformats/multiaddr'
import type { KeyPair } from '../../base/core/credentials.ts'
import { describeError, systemErrorCode } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { ChannelRole } from '../trust/channel-proof.ts'
import { type CertificateGateOptions, passCertificateGate } from './certificate-gate.ts'
import { ChannelCertificates } from './channel-certificate.ts'
import { ownIdentity } from './connection-failures.ts'
import { withDeadline } from './deadline.ts'
import { GateError, RefusedByPeerError } from './gate-error.ts'
import { describeAddress } from './multiaddrs.ts'
import { passPskGate } from './psk-gate.ts'
import type { Refusals } from './refusals.ts'
import { channelContext, handshakeTimeoutMs, passTlsGate } from './tls-gate.ts'

const preambleTimeoutMs = 3_000
/** The dialer waits longer than the listener: a CPU-starved host responds late, and a retry would add to its load. */
const answerTimeoutMs = 10_000
const maxChannels = 256

export interface GatesOptions extends Omit<CertificateGateOptions, 'certificates'> {
  readonly refusals: Refusals
  /** Timeout for the peer to prove that it knows the PSK. */
  readonly pskTimeoutMs?: number
}

/** A connection whose other end is a member of the cluster. */
export interface AuthenticatedConnection {
  readonly connection: MultiaddrConnection
  readonly remotePeer: Libp2pPeerId
}

/** Authenticates inbound and outbound p2p connections in three steps (gates): PSK, TLS and certificate. */
export class Gates {
  readonly #options: GatesOptions & CertificateGateOptions
  /** Recent channel keys. A key that appears twice means that this process has connected to itself. */
  readonly #channels: string[] = []
  #context: { readonly serving: KeyPair; readonly secure: Promise<SecureContext> } | undefined

  constructor(options: GatesOptions) {
    this.#options = { ...options, certificates: new ChannelCertificates() }
  }

  /**
   * Creates this node's p2p certificate.
   * @throws Error if the serving key cannot sign it
   */
  async start(): Promise<void> {
    await this.#secureContext()
  }

  /**
   * Authenticates a connection. Failures are counted and logged here, and the caller must close the connection.
   * @throws GateError
   */
  async pass(connection: MultiaddrConnection, signal: AbortSignal): Promise<AuthenticatedConnection> {
    const { direction, remoteAddr } = connection
    try {
      return await this.#pass(connection, direction === 'outbound' ? 'dialer' : 'listener', signal)
    } catch (error) {
      const { gate, reason } = error instanceof GateError ? error : { gate: 'tls' as const, reason: 'failed' }
      const remote = describeAddress(remoteAddr)
      this.#options.refusals.refuse(gate, reason, {
        remote,
        direction,
        detail: describeError(error),
        ...(error instanceof RefusedByPeerError && { peerReason: error.peerReason }),
      })
      throw error
    }
  }

  /** Records a dial that failed before a TCP connection was established. */
  recordConnectFailure(address: string, error: unknown): void {
    const reason = systemErrorCode(error) ?? 'silent'
    const detail = describeError(error)
    this.#options.refusals.connectionFailures.note({
      address,
      direction: 'outbound',
      gate: 'connect',
      reason,
      detail,
    })
  }

  async #pass(
    connection: MultiaddrConnection,
    role: ChannelRole,
    signal: AbortSignal,
  ): Promise<AuthenticatedConnection> {
    const { attestations, credentials, pskTimeoutMs } = this.#options
    const { remoteAddr } = connection
    const timeoutMs = pskTimeoutMs ?? (role === 'dialer' ? answerTimeoutMs : preambleTimeoutMs)
    const { keyring } = credentials.current()
    const channelKey = await withDeadline(timeoutMs, [signal], (bounded) =>
      passPskGate(connection, role, keyring, bounded),
    )
    const channel = Buffer.from(channelKey).toString('hex')
    this.#channels.push(channel)
    if (this.#channels.length > maxChannels) this.#channels.shift()
    return withDeadline(handshakeTimeoutMs, [signal], async (bounded) => {
      const expected = remoteAddr.getComponents().findLast(({ code }) => code === CODE_P2P)?.value
      const shown = { channelKey, own: attestations.own(), expected: expected as PeerId | undefined }
      const secured = await passTlsGate(connection, role, await this.#secureContext(), bounded)
      const peerId = await passCertificateGate(secured, role, shown, this.#options, bounded)
      if (peerId === credentials.current().peerId && !this.#isOwnChannel(channel))
        throw new GateError('certificate', ownIdentity, 'the peer has the same identity as this node')
      // libp2p requires `remoteAddr` on every connection.
      const admitted = Object.assign(secured.stream, { remoteAddr }) as MultiaddrConnection
      return { connection: admitted, remotePeer: peerIdFromString(peerId) }
    })
  }

  #isOwnChannel(channel: string): boolean {
    return this.#channels.indexOf(channel) !== this.#channels.lastIndexOf(channel)
  }

  #secureContext(): Promise<SecureContext> {
    const set = this.#options.credentials.current()
    if (this.#context?.serving !== set.serving) {
      this.#context = { serving: set.serving, secure: channelContext(set) }
    }
    return this.#context.secure
  }
}
