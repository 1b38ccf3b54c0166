import type { X509Certificate } from 'node:crypto'
import type { MessageStream } from '@libp2p/interface'
import type { Credentials } from '../../base/core/credentials.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { Attestation, AttestationRegistry } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import { FieldWriter, readVersioned } from '../../base/core/wire.ts'
import { AttestationRefusedError, checkAttestation, maxAttestationSizeBytes } from '../trust/attestation.ts'
import { certificateKeyHashOf } from '../trust/certificate-chain.ts'
import {
  type ChannelBinding,
  type ChannelRole,
  signChannelProof,
  verifyChannelProof,
} from '../trust/channel-proof.ts'
import { ed25519SignatureSizeBytes } from '../trust/key-signature.ts'
import type { ChannelCertificates } from './channel-certificate.ts'
import { withDeadline } from './deadline.ts'
import { readFirstFrame } from './frame-stream.ts'
import { encodeFrame } from './frames.ts'
import { GateError, RefusedByPeerError, unexpectedPeer } from './gate-error.ts'
import type { TlsConnection } from './tls-gate.ts'

const maxHelloSizeBytes = maxAttestationSizeBytes + ed25519SignatureSizeBytes + 64
const maxReplySizeBytes = 128
const maxReasonSizeBytes = 64
const rejectionTimeoutMs = 500
/** Length of the TLS channel binding (RFC 9266). */
const exportedSizeBytes = 32
const exporterLabel = 'EXPORTER-Channel-Binding'

export interface CertificateGateOptions {
  readonly credentials: Credentials
  readonly attestations: AttestationRegistry
  readonly clock: Clock
  readonly certificates: ChannelCertificates
}

/** Connection state that the PSK and TLS gates hand to the certificate gate. */
export interface HandshakeState {
  /** Channel key derived by the PSK gate. */
  readonly channelKey: Uint8Array
  /** Attestation of the certificate that this node presented in TLS, even if it has since been renewed. */
  readonly own: Attestation
  /** The peer that the dialer expects to reach, if known. */
  readonly expected: PeerId | undefined
}

/**
 * Gate 3 of the p2p port. Each side sends the attestation of its TLS certificate and signs the channel binding with its
 * identity key. The sides then exchange replies, so the dialer knows that it was accepted before it treats the
 * connection as open. Any further bytes remain in `stream`.
 * @returns the authenticated remote PeerId
 * @throws GateError
 */
export async function passCertificateGate(
  { socket, stream }: TlsConnection,
  role: ChannelRole,
  { channelKey, own, expected }: HandshakeState,
  options: CertificateGateOptions,
  signal: AbortSignal,
): Promise<PeerId> {
  const exported = socket.exportKeyingMaterial(exportedSizeBytes, exporterLabel, Buffer.alloc(0))
  const binding = { key: channelKey, exported }
  const { identityPrivateKey } = options.credentials.current()
  const hello = new FieldWriter()
    .bytes(1, own.bytes)
    .bytes(2, signChannelProof(identityPrivateKey, role, binding))
    .finishVersioned()
  stream.send(encodeFrame(hello))
  const received = await receive(stream, maxHelloSizeBytes, signal)
  let peerId: PeerId
  try {
    const certificate = socket.getPeerX509Certificate()
    peerId = check(received, certificate, role, binding, options)
    if (expected !== undefined && peerId !== expected) {
      throw new GateError('certificate', unexpectedPeer, `expected peer ${expected} but reached ${peerId}`)
    }
    if (certificate !== undefined) await checkPeerId(certificate, peerId, options.certificates)
  } catch (error) {
    await sendRejection(stream, encodeReply(error instanceof GateError ? error.reason : 'malformed'))
    throw error
  }
  stream.send(encodeReply())
  readReply(await receive(stream, maxReplySizeBytes, signal))
  return peerId
}

/** Verifies the PeerId in the TLS certificate. This is expensive, so it runs after the peer has proved membership. */
async function checkPeerId(
  certificate: X509Certificate,
  peerId: PeerId,
  certificates: ChannelCertificates,
): Promise<void> {
  let named: PeerId
  try {
    named = await certificates.peerIdOf(certificate)
  } catch (error) {
    const message = `the TLS certificate of ${peerId} is not a valid libp2p certificate: ${describeError(error)}`
    throw new GateError('certificate', 'peer-id', message, error)
  }
  if (named === peerId) return
  throw new GateError(
    'certificate',
    'peer-id',
    `the TLS certificate of ${peerId} contains a different PeerId, ${named}`,
  )
}

function check(
  hello: Uint8Array,
  certificate: X509Certificate | undefined,
  role: ChannelRole,
  binding: ChannelBinding,
  options: CertificateGateOptions,
): PeerId {
  let bytes: Uint8Array = new Uint8Array()
  let proof: Uint8Array = new Uint8Array()
  decode(hello, (field) => {
    if (field.number === 1) bytes = field.bytes(maxAttestationSizeBytes)
    if (field.number === 2) proof = field.bytes(ed25519SignatureSizeBytes)
  })
  const attestation = options.attestations.admit(bytes)
  if (attestation === undefined) throw rejectionError(bytes, options)
  const { peerId, certificateKeyHash } = attestation
  if (
    certificate === undefined ||
    Buffer.compare(certificateKeyHashOf(certificate), certificateKeyHash) !== 0
  ) {
    throw new GateError(
      'certificate',
      'certificate-key',
      `the peer does not hold the certificate key of ${peerId}`,
    )
  }
  if (!verifyChannelProof(peerId, proof, role === 'dialer' ? 'listener' : 'dialer', binding)) {
    throw new GateError('certificate', 'peer-id', `the peer does not hold the identity key of ${peerId}`)
  }
  return peerId
}

/** Repeats the attestation check to obtain a reason for the log, because `admit` does not return one. */
function rejectionError(bytes: Uint8Array, { credentials, clock }: CertificateGateOptions): GateError {
  try {
    const { serverCaPem, kubeletsOnly } = credentials.current()
    checkAttestation(bytes, serverCaPem, clock.wallMs(), kubeletsOnly)
  } catch (error) {
    const reason = error instanceof AttestationRefusedError ? error.reason : 'malformed'
    return new GateError('certificate', reason, describeError(error), error)
  }
  return new GateError(
    'certificate',
    'revoked',
    "the peer's certificate is revoked or belongs to another peer",
  )
}

async function sendRejection(stream: MessageStream, reply: Uint8Array): Promise<void> {
  try {
    stream.send(reply)
    await withDeadline(rejectionTimeoutMs, [], (signal) => stream.close({ signal }))
  } catch {
    // The connection is dropped in any case.
  }
}

/** @param reason why the peer is rejected; omit it to accept the peer */
function encodeReply(reason?: string): Uint8Array {
  const reply = new FieldWriter().bool(1, reason === undefined)
  return encodeFrame((reason === undefined ? reply : reply.string(2, reason)).finishVersioned())
}

function readReply(reply: Uint8Array): void {
  let admitted = false
  let reason = ''
  decode(reply, (field) => {
    if (field.number === 1) admitted = field.bool()
    if (field.number === 2) reason = field.string(maxReasonSizeBytes)
  })
  if (admitted) return
  const shown = reason.replace(/[^a-z-]/g, '') || 'no reason given'
  throw new RefusedByPeerError(shown)
}

async function receive(
  stream: MessageStream,
  maxFrameSizeBytes: number,
  signal: AbortSignal,
): Promise<Uint8Array> {
  try {
    return await readFirstFrame(stream, { maxFrameSizeBytes, signal })
  } catch (error) {
    if (error instanceof StarlingError) throw new GateError('certificate', 'too-large', error.message, error)
    if (signal.aborted) {
      throw new GateError('certificate', 'silent', "timed out waiting for the peer's certificate", error)
    }
    const message = 'the peer closed the connection during the certificate exchange'
    throw new GateError('certificate', 'closed', message, error)
  }
}

function decode(bytes: Uint8Array, visit: Parameters<typeof readVersioned>[1]): void {
  try {
    readVersioned(bytes, visit)
  } catch (error) {
    throw new GateError(
      'certificate',
      'malformed',
      'the peer sent a malformed certificate exchange message',
      error,
    )
  }
}
