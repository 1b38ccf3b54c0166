import { hash, type X509Certificate } from 'node:crypto'
import { extensionsOf, subjectOf } from './certificate-chain.ts'
import { kubeletOf } from './kubelet-names.ts'

/** Maximum length of a common name (RFC 5280 appendix A, ub-common-name). */
const maxCommonNameLength = 64
/** This separator is invalid in node names, so a shortened name cannot collide with a real one. */
const mark = '~'
const digestLength = 32
const shortened = new RegExp(`^.{${maxCommonNameLength - digestLength - 1}}${mark}[0-9a-f]{${digestLength}}$`)

/**
 * Returns the common name for a node's certificates. Kubernetes allows names longer than 64 characters. These are
 * shortened to a prefix plus 128 bits of their SHA-256 hash, and the full name becomes a subject alternative name.
 */
export function commonNameOf(nodeName: string): string {
  if (nodeName.length <= maxCommonNameLength) return nodeName
  const digest = hash('sha256', nodeName, 'hex').slice(0, digestLength)
  return `${nodeName.slice(0, maxCommonNameLength - digestLength - 1)}${mark}${digest}`
}

/** Returns the full node name that a certificate was issued for, even if its common name is shortened. */
export function bearerNameOf(certificate: X509Certificate): string {
  const subject = subjectOf(certificate)
  if (!shortened.test(subject)) return kubeletOf(certificate) ?? subject
  return extensionsOf(certificate).dnsNames.find((name) => commonNameOf(name) === subject) ?? subject
}

/** Whether `text` is the node's name or its shortened common name. */
export function isNameOf(text: string, nodeName: string): boolean {
  return text === nodeName || text === commonNameOf(nodeName)
}
