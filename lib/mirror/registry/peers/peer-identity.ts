import { createHash, type X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import { type ConnectionOptions, createSecureContext, type SecureContext } from 'node:tls'
import { LRUCache } from 'lru-cache'
import type { CredentialSet } from '../../../base/core/credentials.ts'
import type { CandidatePeer } from '../../../base/core/lookup.ts'
import type { Clock } from '../../../base/core/ports.ts'
import { cipherOptions } from '../../../base/system/tls-ciphers.ts'
import { ecdhCurve } from '../../../base/system/tls-groups.ts'
import { kubeletOfServing } from '../../../cluster/trust/kubelet-names.ts'
import type { PeerConnection } from './peer-connection.ts'

const maxPeers = 256

export type ClientCredentials = Pick<CredentialSet, 'serverCaPem' | 'client' | 'kubeletsOnly'>

interface Known {
  /** When the certificate expires. */
  readonly untilMs: number
  session: Buffer | undefined
}

/** Authenticates peers by their certificates, and caches the result for session resumption. */
export class PeerIdentity {
  readonly #clock: Clock
  readonly #known = new LRUCache<string, Known>({ max: maxPeers })
  #credentials: ClientCredentials
  /** Shared by all connections, because parsing the certificates costs more than a resumed handshake. */
  #context: SecureContext | undefined

  constructor(credentials: ClientCredentials, clock: Clock) {
    this.#credentials = credentials
    this.#clock = clock
  }

  setCredentials(credentials: ClientCredentials): void {
    this.#credentials = credentials
    this.#context = undefined
    this.#known.clear()
  }

  /**
   * A resumed session presents no certificate, so it is bound to the peer ID, key and name that were verified. TLS 1.3
   * is required, because TLS 1.2 issues the session before that verification.
   */
  tlsOptions(peer: CandidatePeer): ConnectionOptions {
    const { serverCaPem, client } = this.#credentials
    // A session keeps only this node's leaf certificate, which a peer that lacks its intermediates could not verify.
    const hasIntermediates = client.certPem.split('-----BEGIN CERTIFICATE-----').length > 2
    const session = hasIntermediates ? undefined : this.#valid(peer)?.session
    this.#context ??= createSecureContext({
      ...cipherOptions,
      ca: serverCaPem,
      cert: client.certPem,
      key: client.keyPem,
      ecdhCurve,
      minVersion: 'TLSv1.3',
    })
    return {
      secureContext: this.#context,
      servername: isIP(peer.name) === 0 ? peer.name : '',
      // The whole identity is checked by `examine`.
      checkServerIdentity: () => undefined,
      ...(session === undefined ? {} : { session }),
    }
  }

  /** Authenticates a new connection. Returns the reason for rejecting it, or undefined. */
  examine(connection: PeerConnection, peer: CandidatePeer): string | undefined {
    const { socket } = connection
    const key = peerKeyOf(peer)
    if (!socket.isSessionReused()) {
      const certificate = socket.getPeerX509Certificate()
      if (certificate === undefined) return 'the peer presented no certificate'
      if (certificate.checkHost(peer.name, { subject: 'never', wildcards: false }) === undefined) {
        return `the certificate was not issued to the node ${peer.name}`
      }
      const mismatch = this.#mismatchOf(certificate, peer)
      if (mismatch !== undefined) return mismatch
      this.#known.set(key, { untilMs: certificate.validToDate.getTime(), session: undefined })
    }
    connection.validUntilMs = this.#known.get(key)?.untilMs ?? 0
    socket.on('session', (session) => {
      const known = this.#known.get(key)
      if (known !== undefined) known.session = session
    })
    return this.expiryOf(connection)
  }

  #mismatchOf(certificate: X509Certificate, peer: CandidatePeer): string | undefined {
    // Kubernetes vouches for the name, so a renewed key is accepted before the new member record arrives.
    if (this.#credentials.kubeletsOnly === true) {
      const isKubelet = kubeletOfServing(certificate) === peer.name
      return isKubelet ? undefined : `the certificate was not issued to the kubelet of ${peer.name}`
    }
    const publicKey = certificate.publicKey.export({ type: 'spki', format: 'der' })
    const keyHash = createHash('sha256').update(publicKey).digest('hex')
    return keyHash === peer.certificateKeyHash
      ? undefined
      : 'the certificate key does not match the member record'
  }

  expiryOf({ validUntilMs }: PeerConnection): string | undefined {
    return this.#clock.wallMs() > validUntilMs ? 'its certificate is expired' : undefined
  }

  #valid(peer: CandidatePeer): Known | undefined {
    const known = this.#known.get(peerKeyOf(peer))
    return known !== undefined && this.#clock.wallMs() <= known.untilMs ? known : undefined
  }
}

export function peerKeyOf(peer: CandidatePeer): string {
  return `${peer.peerId} ${peer.certificateKeyHash} ${peer.name}`
}
