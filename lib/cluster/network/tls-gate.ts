import { Socket } from 'node:net'
import { connect, createSecureContext, type SecureContext, TLSSocket } from 'node:tls'
import type { MessageStream } from '@libp2p/interface'
import { toMessageStream, toNodeDuplex } from '@libp2p/tls/utils'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import { ecdhCurve } from '../../base/system/tls-groups.ts'
import type { ChannelRole } from '../trust/channel-proof.ts'
import { makeChannelCertificate } from './channel-certificate.ts'
import { GateError } from './gate-error.ts'

/** The time limit of the TLS handshake and the certificate gate together, on both ends of a connection. */
export const handshakeTimeoutMs = 8_000

/** A connection that has completed the TLS handshake. */
export interface TlsConnection {
  readonly socket: TLSSocket
  /** libp2p stream that reads and writes through `socket`. */
  readonly stream: MessageStream
}

/** Creates a TLS context compatible with `@libp2p/tls`, but with one certificate reused for all connections. */
export async function channelContext(credentials: CredentialSet): Promise<SecureContext> {
  return createSecureContext({
    cert: await makeChannelCertificate(credentials),
    key: credentials.serving.keyPem,
    ca: [],
    ecdhCurve,
    minVersion: 'TLSv1.3',
    maxVersion: 'TLSv1.3',
  })
}

/**
 * Gate 2 of the p2p port: a mutual TLS 1.3 handshake, in which each side proves possession of its certificate's key.
 * The PeerId in the certificate is verified at the end of gate 3, because that is the most expensive check.
 * @throws GateError
 */
export async function passTlsGate(
  stream: MessageStream,
  role: ChannelRole,
  secureContext: SecureContext,
  signal: AbortSignal,
): Promise<TlsConnection> {
  const socket = await handshake(stream, role, secureContext, signal)
  return { socket, stream: toMessageStream(stream, socket) }
}

function handshake(
  stream: MessageStream,
  role: ChannelRole,
  secureContext: SecureContext,
  signal: AbortSignal,
): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    const below = socketOf(stream) ?? toNodeDuplex(stream)
    // The certificate gate checks afterwards that the certificate belongs to this cluster.
    const options = { secureContext, rejectUnauthorized: false }
    const socket =
      role === 'dialer'
        ? connect({ socket: below, ...options })
        : new TLSSocket(below, { isServer: true, requestCert: true, ...options })
    const settle = (finish: () => void) => {
      socket.off('secure', onReady)
      socket.off('close', onClose)
      signal.removeEventListener('abort', onAbort)
      finish()
    }
    const refuse = (reason: string, message: string, cause?: unknown) =>
      settle(() => reject(new GateError('tls', reason, message, cause)))
    // Both ends have the same timeout, so the end that started later sees the other's timeout as a broken connection.
    const startedMs = performance.now()
    const broken = (reason: string, message: string, cause?: unknown) =>
      refuse(performance.now() - startedMs > handshakeTimeoutMs / 2 ? 'silent' : reason, message, cause)
    const onReady = () => settle(() => resolve(socket))
    const onClose = () => broken('closed', 'the peer closed the connection during the TLS handshake')
    const onAbort = () => refuse('silent', 'the TLS handshake timed out', signal.reason)
    socket.on('secure', onReady)
    socket.on('close', onClose)
    // These listeners are never removed, because an unhandled error event would crash the process.
    below.on('error', (error) => socket.destroy(error))
    socket.on('error', (error) => broken('handshake', describeError(error), error))
    if (signal.aborted) onAbort()
    else signal.addEventListener('abort', onAbort)
  })
}

/**
 * Returns the underlying socket if available. TLS on a native socket costs a third as much as over JavaScript streams.
 */
function socketOf(stream: MessageStream): Socket | undefined {
  const { socket } = stream as MessageStream & { readonly socket?: unknown }
  return socket instanceof Socket && stream.readBufferLength === 0 ? socket : undefined
}
