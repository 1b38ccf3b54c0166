// Go, and thus Kubernetes and containerd, ends a chain at any certificate of a CA bundle. OpenSSL, and thus Node.js, ends
// it only at a self-signed certificate or at a `TRUSTED CERTIFICATE` block, as written by `openssl x509 -addtrust`.

import type { X509Certificate } from 'node:crypto'
import { isSelfSigned, readCertificates } from './certificate-chain.ts'

/** The DER of OpenSSL's trust settings: trusted for serverAuth and clientAuth. */
const tlsTrustSettings = Buffer.from('3016301406082b0601050507030106082b06010505070302', 'hex')

export interface CaBundle {
  readonly certificates: readonly X509Certificate[]
  /** The certificates at which OpenSSL ends a chain. */
  readonly anchors: readonly X509Certificate[]
}

function trustedBlockOf({ raw }: X509Certificate): string {
  const lines = Buffer.concat([raw, tlsTrustSettings])
    .toString('base64')
    .replace(/.{1,64}/g, '$&\n')
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`
}

/**
 * Formats a bundle in which every certificate is an anchor for both libraries. Go skips the trusted blocks. They come
 * first, because OpenSSL keeps only the first copy of a certificate.
 */
export function formatAnchors(certificates: readonly X509Certificate[]): string {
  const intermediates = certificates.filter((certificate) => !isSelfSigned(certificate))
  return [...intermediates.map(trustedBlockOf), ...certificates].join('')
}

/** @throws Error if a certificate is invalid or there are too many */
export function readCaBundle(pem: string): CaBundle {
  const certificates = readCertificates(pem)
  const anchors = certificates.filter(
    (certificate) => isSelfSigned(certificate) || pem.includes(trustedBlockOf(certificate)),
  )
  return { certificates, anchors }
}
