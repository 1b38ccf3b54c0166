import { certificatesIn, isIssuedBy, isSelfSigned } from './certificate-chain.ts'
import { rootHashOf } from './join-token.ts'

/**
 * Extracts the trusted certificates from an unverified bundle: the root that the token pins, and the CA certificates
 * that chain to it, including cross-signed roots. Other self-signed certificates are excluded.
 * @returns PEM certificates with the root first, or undefined if the bundle lacks the pinned root
 */
export function anchorsOf(bundlePem: string, rootHash: string): readonly string[] | undefined {
  const certificates = certificatesIn(bundlePem)
  const root = certificates.find(({ raw, ca }) => ca && rootHashOf(raw) === rootHash)
  if (root === undefined || !isSelfSigned(root)) return undefined
  const trusted = [root]
  const rest = new Set(certificates.filter((certificate) => certificate.ca && !isSelfSigned(certificate)))
  for (let grew = true; grew;) {
    grew = false
    for (const certificate of rest) {
      if (!trusted.some((issuer) => isIssuedBy(certificate, issuer))) continue
      trusted.push(certificate)
      rest.delete(certificate)
      grew = true
    }
  }
  return trusted.map((certificate) => certificate.toString())
}

/** Returns all self-signed roots in a bundle with their hashes. Used for tokens that do not pin a root. */
export function rootsOf(bundlePem: string): readonly { readonly pem: string; readonly hash: string }[] {
  return certificatesIn(bundlePem)
    .filter((certificate) => certificate.ca && isSelfSigned(certificate))
    .map((certificate) => ({ pem: certificate.toString(), hash: rootHashOf(certificate.raw) }))
}
