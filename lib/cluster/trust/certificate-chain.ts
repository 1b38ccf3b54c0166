import { createHash, X509Certificate } from 'node:crypto'
import { ignoreErrors } from '../../base/core/errors.ts'
import { extensionIds, readCertificateExtensions } from './certificate-extensions.ts'
import { keyProblemOf } from './key-signature.ts'

const maxBundleCertificates = 64
/** Maximum chain length, including the leaf and excluding the root. */
export const maxChainCertificates = 5

export const serverAuthUsage = '1.3.6.1.5.5.7.3.1'
export const clientAuthUsage = '1.3.6.1.5.5.7.3.2'

/** Why a chain is refused; `certificate` is the one at fault. */
export interface ChainFault {
  readonly reason: 'untrusted' | 'expired' | 'not-yet-valid' | 'usage' | 'unsupported'
  readonly message: string
  readonly certificate: X509Certificate
}

const handledExtensions: ReadonlySet<string> = new Set(Object.values(extensionIds))

/**
 * Parses the certificates in PEM text, ignoring any text between blocks.
 * @throws Error if a block is invalid or there are more than 64
 */
export function readCertificates(pem: string): X509Certificate[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[\s\S]*?-----END CERTIFICATE-----/g) ?? []
  if (blocks.length > maxBundleCertificates)
    throw new Error(`more than ${maxBundleCertificates} certificates`)
  return blocks.map((block) => readCertificate(block))
}

/** Like `readCertificates`, but empty if the text is invalid. */
export function certificatesIn(pem = ''): X509Certificate[] {
  return ignoreErrors(() => readCertificates(pem)) ?? []
}

/**
 * Parses a PEM or DER certificate eagerly, so that later access to its key, dates and extensions cannot throw.
 * @throws Error if the certificate is malformed
 */
export function readCertificate(encoded: string | Uint8Array): X509Certificate {
  const certificate = new X509Certificate(encoded)
  const dates = [certificate.validFromDate.getTime(), certificate.validToDate.getTime()]
  if (certificate.publicKey.type !== 'public' || dates.some(Number.isNaN)) {
    throw new RangeError('the certificate has no usable key or dates')
  }
  extensionsOf(certificate)
  return certificate
}

/** Memoizes a function per certificate, because the same CA is inspected once for every cluster member. */
function memoized<T>(find: (certificate: X509Certificate) => T): (certificate: X509Certificate) => T {
  const known = new WeakMap<X509Certificate, { readonly found: T }>()
  return (certificate) => {
    const before = known.get(certificate)
    if (before !== undefined) return before.found
    const found = find(certificate)
    known.set(certificate, { found })
    return found
  }
}

const idOf = memoized((certificate) => certificate.fingerprint256)

/** @throws RangeError if the DER is malformed, which cannot happen for a result of `readCertificate` */
export const extensionsOf = memoized((certificate) => readCertificateExtensions(certificate.raw))

/** Returns the SHA-256 hash of a certificate's SubjectPublicKeyInfo. For a PEM bundle, uses the first certificate. */
export function certificateKeyHashOf(cert: string | Uint8Array | X509Certificate): Uint8Array {
  const { publicKey } = cert instanceof X509Certificate ? cert : new X509Certificate(cert)
  return createHash('sha256')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest()
}

/** Returns the common name, or the full subject if there is none, truncated to 200 characters. */
export function subjectOf(certificate: X509Certificate): string {
  const subject = certificate.subject ?? ''
  const name = /^CN=(.*)$/m.exec(subject)?.[1] ?? subject.replaceAll('\n', ', ')
  return (name === '' ? '(no subject)' : name).slice(0, 200)
}

/** Whether a certificate is valid for a host name or IP address. */
export function isNamedBy(leaf: X509Certificate, name: string): boolean {
  const checks = [() => leaf.checkHost(name), () => leaf.checkIP(name)]
  // OpenSSL throws if the argument is not a well-formed host name or IP address.
  return checks.some((check) => ignoreErrors(check) !== undefined)
}

export const isSelfSigned = memoized((certificate) => isIssuedBy(certificate, certificate))

/**
 * Returns the leaf and its intermediates. A verifier needs no root from its peer, and OpenSSL stops at one even if a
 * cross-signed copy follows, as after a CA rotation in K3s.
 */
export function withoutRoots(chain: readonly X509Certificate[]): X509Certificate[] {
  return chain.filter((certificate, index) => index === 0 || !isSelfSigned(certificate))
}

/**
 * Searches for a chain from `leaf` to one of the `anchors` in which every certificate is valid at `nowMs` (RFC 5280
 * §6). Policies, names and name constraints are not checked. A leaf without extended key usages is valid for any usage
 * (§4.2.1.12).
 * @returns undefined if a valid chain exists, otherwise the most specific failure
 */
export function findChainFault(
  leaf: X509Certificate,
  intermediates: readonly X509Certificate[],
  anchors: readonly X509Certificate[],
  options: { nowMs: number; skewToleranceMs: number; usage: string },
): ChainFault | undefined {
  const usages: readonly string[] | undefined = leaf.keyUsage
  if (usages !== undefined && usages.length > 0 && !usages.includes(options.usage)) {
    const wanted = options.usage === serverAuthUsage ? 'serverAuth' : 'clientAuth'
    return { reason: 'usage', message: `lacks the extended key usage ${wanted}`, certificate: leaf }
  }
  const search = new ChainSearch([...anchors, ...intermediates], new Set(anchors.map(idOf)), options)
  return search.verifyIssuers(leaf, 0)
}

class ChainSearch {
  readonly #issuers: readonly X509Certificate[]
  readonly #anchors: ReadonlySet<string>
  readonly #options: { nowMs: number; skewToleranceMs: number }
  readonly #visited = new Set<string>()

  constructor(
    issuers: readonly X509Certificate[],
    anchors: ReadonlySet<string>,
    options: { nowMs: number; skewToleranceMs: number },
  ) {
    this.#issuers = issuers
    this.#anchors = anchors
    this.#options = options
  }

  verifyIssuers(certificate: X509Certificate, depth: number): ChainFault | undefined {
    this.#visited.add(idOf(certificate))
    const own = this.#faultOf(certificate)
    if (own !== undefined) return own
    if (this.#anchors.has(idOf(certificate))) return undefined
    let nearest: ChainFault | undefined
    if (depth < maxChainCertificates) {
      for (const issuer of this.#issuers) {
        if (this.#visited.has(idOf(issuer)) || !issuer.ca || !isIssuedBy(certificate, issuer)) continue
        const limit = extensionsOf(issuer).pathLength
        if (limit !== undefined && depth > limit) continue
        const fault = this.verifyIssuers(issuer, depth + 1)
        if (fault === undefined) return undefined
        if (nearest === undefined || nearest.reason === 'untrusted') nearest = fault
      }
    }
    const message = `is issued by ${issuerOf(certificate)}, which does not chain to a trusted root`
    return nearest ?? { reason: 'untrusted', message, certificate }
  }

  #faultOf(certificate: X509Certificate): ChainFault | undefined {
    const { nowMs, skewToleranceMs } = this.#options
    const [from, to] = [certificate.validFromDate, certificate.validToDate]
    if (nowMs < from.getTime() - skewToleranceMs) {
      return { reason: 'not-yet-valid', message: `is not valid before ${from.toISOString()}`, certificate }
    }
    if (nowMs > to.getTime() + skewToleranceMs) {
      return { reason: 'expired', message: `expired at ${to.toISOString()}`, certificate }
    }
    const problem = keyProblemOf(certificate.publicKey)
    if (problem !== undefined)
      return { reason: 'unsupported', message: `cannot be used: ${problem}`, certificate }
    const { critical } = extensionsOf(certificate)
    const unknown = critical.find((id) => !handledExtensions.has(id))
    if (unknown === undefined) return undefined
    const message = `has an unsupported critical extension (DER ${unknown.slice(0, 40)})`
    return { reason: 'unsupported', message, certificate }
  }
}

export function isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return ignoreErrors(() => certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey)) === true
}

function issuerOf(certificate: X509Certificate): string {
  const issuer = certificate.issuer ?? ''
  return JSON.stringify((/^CN=(.*)$/m.exec(issuer)?.[1] ?? issuer.replaceAll('\n', ', ')).slice(0, 200))
}
