import { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import type { BootKeyKind } from '../../base/core/boot-entry.ts'
import type { Revocation } from '../../base/core/credentials.ts'
import { ignoreErrors } from '../../base/core/errors.ts'
import { loopbackCommonName } from '../../base/core/loopback-name.ts'
import { clientAuthUsage, readCertificates, subjectOf } from './certificate-chain.ts'
import { isServerCertificate } from './certificate-role.ts'
import { bearerNameOf } from './common-name.ts'
import { kubeletOf } from './kubelet-names.ts'
import { type Bearer, bearerOf, isRevokedBearer } from './revocation-list.ts'

const maxChainLength = 5

export type ClientAuthentication =
  | {
      readonly ok: true
      readonly bearer: Bearer
      readonly isServer: boolean
      /** True if the client was not required to present a certificate. */
      readonly isAnonymous?: boolean
      /** True for a loopback certificate, which no other node accepts. `bearer` is then this node. */
      readonly isLoopback?: boolean
      /** Set on the boot entry's listener, whose clients are no members. */
      readonly boot?: BootKeyKind
    }
  | { readonly ok: false; readonly reason: string; readonly isRevoked?: boolean; readonly isBoot?: true }

/** The CA and revocations that client certificates are checked against. */
export interface ClientTrust {
  readonly clientCaPem: string
  /** See `CredentialSet`. It never changes while a node runs. */
  readonly kubeletsOnly?: boolean
  /** Revocations as a list, or as a record whose keys are ignored. Defaults to none. */
  readonly revocations?: readonly Revocation[] | Readonly<Record<string, Revocation>> | undefined
}

interface Known {
  readonly generation: number
  readonly authentication: ClientAuthentication
  readonly fromMs: number
  readonly toMs: number
}

/**
 * Authenticates the client certificate on every HTTPS request. The handshake is insufficient: resumed sessions skip
 * verification, and a keep-alive connection can outlive a CA change, a revocation or its certificate. Results are
 * cached per socket until the CA or the revocations change.
 */
export class ClientCheck {
  readonly #known = new WeakMap<TLSSocket, Known>()
  /** The client certificate that has signed a socket's loopback certificate. */
  readonly #signers = new WeakMap<TLSSocket, X509Certificate>()
  readonly #trust: () => ClientTrust
  readonly #now: () => number
  #caPem = ''
  #authorities: readonly X509Certificate[] = []
  #revocations: ClientTrust['revocations']
  #generation = 0

  /**
   * @param trust returns the current CA and revocations; changes apply from the next request
   * @param now returns the Unix time in milliseconds
   */
  constructor(trust: () => ClientTrust, now: () => number) {
    this.#trust = trust
    this.#now = now
  }

  check(socket: TLSSocket): ClientAuthentication {
    this.#follow()
    let known = this.#known.get(socket)
    if (known?.generation !== this.#generation) {
      known = this.#examine(socket)
      this.#known.set(socket, known)
    }
    if (!known.authentication.ok) return known.authentication
    const now = this.#now()
    return now >= known.fromMs && now <= known.toMs
      ? known.authentication
      : { ok: false, reason: 'the client certificate is expired or not valid yet' }
  }

  /**
   * Accepts a loopback certificate that a valid client certificate of this node has signed, also one from before a renewal. Later checks
   * of the socket judge that signer. The caller must know that the client runs on this node.
   * @param ownCertPem this node's current client certificate
   */
  admitLoopback(socket: TLSSocket, ownCertPem: string): boolean {
    const leaf = socket.getPeerX509Certificate()
    const signer = leaf?.issuerCertificate
    try {
      if (signer === undefined || leaf === undefined || subjectOf(leaf) !== loopbackCommonName) return false
      const isOwn = bearerNameOf(signer) === bearerNameOf(new X509Certificate(ownCertPem))
      if (!isOwn || !leaf.verify(signer.publicKey)) return false
    } catch {
      return false
    }
    this.#signers.set(socket, signer)
    return this.check(socket).ok
  }

  #follow(): void {
    const { clientCaPem, revocations } = this.#trust()
    if (clientCaPem === this.#caPem && revocations === this.#revocations) return
    if (clientCaPem !== this.#caPem) this.#authorities = readCertificates(clientCaPem)
    this.#caPem = clientCaPem
    this.#revocations = revocations
    this.#generation++
  }

  #examine(socket: TLSSocket): Known {
    const refuse = (reason: string, isRevoked = false): Known => ({
      generation: this.#generation,
      authentication: { ok: false, reason, isRevoked },
      fromMs: 0,
      toMs: 0,
    })
    const signer = this.#signers.get(socket)
    const certificate = signer ?? (socket.authorized ? socket.getPeerX509Certificate() : undefined)
    if (certificate === undefined) return refuse('a client certificate issued by this cluster is required')
    if (!(certificate.keyUsage ?? []).includes(clientAuthUsage)) {
      return refuse('the certificate lacks the extended key usage clientAuth')
    }
    if (!this.#isTrusted(certificate)) return refuse('the client CA did not sign the client certificate')
    if (this.#trust().kubeletsOnly === true && kubeletOf(certificate) === undefined) {
      return refuse('the client certificate was not issued to a kubelet')
    }
    // OpenSSL accepts malformed fields that it does not use.
    const bearer = ignoreErrors(() => bearerOf(certificate))
    if (bearer === undefined) return refuse('the names in the client certificate cannot be read')
    if (isRevokedBearer(Object.values(this.#revocations ?? []), bearer)) {
      return refuse(`the node ${bearer.name} was revoked`, true)
    }
    return {
      generation: this.#generation,
      authentication:
        signer === undefined
          ? { ok: true, bearer, isServer: isServerCertificate(certificate.raw) }
          : { ok: true, bearer, isServer: false, isLoopback: true },
      fromMs: bearer.notBeforeMs,
      toMs: certificate.validToDate.getTime(),
    }
  }

  #isTrusted(leaf: X509Certificate): boolean {
    let certificate: X509Certificate | undefined = leaf
    for (let depth = 0; certificate !== undefined && depth < maxChainLength; depth++) {
      const subject: X509Certificate = certificate
      if (this.#authorities.some((authority) => issued(authority, subject))) return true
      const issuer: X509Certificate | undefined = subject.issuerCertificate
      if (issuer === undefined || !issuer.ca || !issued(issuer, subject)) return false
      certificate = issuer
    }
    return false
  }
}

function issued(authority: X509Certificate, subject: X509Certificate): boolean {
  return subject.checkIssued(authority) && subject.verify(authority.publicKey)
}
