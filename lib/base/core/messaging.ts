import type { Endpoint } from './peer.ts'
import type { PeerId } from './peer-id.ts'

/** The maximum datagram size, which fits the minimum IPv6 MTU of 1280 (RFC 8200 §5). */
export const maxDatagramSizeBytes = 1200

/** The maximum payload, after the header, signature and authentication tag (trust/datagram-cipher). */
export const maxDatagramBodySizeBytes = 1040

/** Unordered, unreliable, encrypted and authenticated datagrams. Only those from attested senders are delivered. */
export interface DatagramTransport {
  /**
   * Sends and forgets; an unreachable address is not an error.
   * @param recipient the peer at that address. Naming it allows cheaper authentication, with a key that only that peer shares.
   */
  send(to: Endpoint, body: Uint8Array, recipient?: PeerId): void
  /** `replyTo` is the source address. A reply to it uses the socket that received the datagram. */
  onDatagram(listener: (from: PeerId, body: Uint8Array, replyTo: Endpoint) => void): void
  /** False where UDP is not bound or known to be blocked: probes then run over `PeerRpc`. */
  available(): boolean
}

/** Wraps a transport, so that its listeners get only the datagrams whose sender `admits` accepts. */
export function filterSenders(
  datagrams: DatagramTransport,
  admits: (from: PeerId, replyTo: Endpoint) => boolean,
): DatagramTransport {
  return {
    send: (to, body, recipient) => datagrams.send(to, body, recipient),
    available: () => datagrams.available(),
    onDatagram: (listener) =>
      datagrams.onDatagram((from, body, replyTo) => {
        if (admits(from, replyTo)) listener(from, body, replyTo)
      }),
  }
}

/** Wraps a transport, so that `observe` sees the sender of each datagram before the listener does. */
export function observeSenders(
  datagrams: DatagramTransport,
  observe: (from: PeerId, replyTo: Endpoint) => void,
): DatagramTransport {
  return filterSenders(datagrams, (from, replyTo) => {
    observe(from, replyTo)
    return true
  })
}

/** The protocols of `PeerRpc`, one libp2p protocol each. */
export const rpcProtocols = {
  membership: '/starling/membership/1',
  probe: '/starling/probe/1',
  catalog: '/starling/catalog/1',
  revocations: '/starling/revocations/1',
  quarantine: '/starling/quarantine/1',
  flights: '/starling/flights/1',
  activity: '/starling/activity/1',
  reached: '/starling/reached/1',
  imports: '/starling/imports/1',
  keep: '/starling/keep/1',
  spread: '/starling/spread/1',
  rates: '/starling/rates/1',
  capacity: '/starling/capacity/1',
} as const

export type RpcProtocol = (typeof rpcProtocols)[keyof typeof rpcProtocols]

export interface RpcOptions {
  readonly timeoutMs: number
  /** The size limit for all response frames together. */
  readonly maxAnswerSizeBytes: number
}

/**
 * Requests with one frame and any number of response frames, over an authenticated libp2p connection that is dialled on
 * demand.
 */
export interface PeerRpc {
  /** @throws StarlingError PEER_UNREACHABLE, FRAME_TOO_LARGE, WIRE_MALFORMED */
  request(peer: PeerId, protocol: RpcProtocol, frame: Uint8Array, options: RpcOptions): Promise<Uint8Array[]>
  /** Registers a handler that yields the response frames, with backpressure. An exception resets the stream. */
  handle(
    protocol: RpcProtocol,
    answer: (from: PeerId, frame: Uint8Array) => AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): void
}

/** The validation result for a broadcast. `reject` is only for messages that no correct node sends. */
export type BroadcastValidation = 'accept' | 'ignore' | 'reject'

/** One gossipsub topic for each mirrored registry. */
export interface BroadcastBus {
  join(registry: string): void
  leave(registry: string): void
  /** Resolves once the message is handed to the mesh. Having no subscribers is not an error. */
  publish(registry: string, message: Uint8Array): Promise<void>
  /** Called for every message of a joined topic, before it is relayed; the validation is applied to it. */
  onMessage(listener: (registry: string, from: PeerId, message: Uint8Array) => BroadcastValidation): void
}

/** A cluster certificate bound to a PeerId. Any node can forward and verify it. */
export interface Attestation {
  readonly peerId: PeerId
  /** Verbatim bytes, see trust/attestation. */
  readonly bytes: Uint8Array
  /** SHA-256 of the SubjectPublicKeyInfo of the certificate; 32 bytes. */
  readonly certificateKeyHash: Uint8Array
  /** Milliseconds since 1970. */
  readonly notAfterMs: number
  /** Name of the node by its certificate. */
  readonly subject: string
}

/** The persistent set of peers that have proved their membership. */
export interface AttestationRegistry {
  isAttested(peerId: PeerId): boolean
  get(peerId: PeerId): Attestation | undefined
  /** Verifies and stores a forwarded attestation. A rejection is logged and counted, and returns undefined. */
  admit(bytes: Uint8Array): Attestation | undefined
  own(): Attestation
  /** Whether the attestation's certificate is valid for this node name. */
  isNamed(attestation: Attestation, name: string): boolean
}
