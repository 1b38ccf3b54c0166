import { createPrivateKey, sign, verify, X509Certificate } from 'node:crypto'
import type { KeyPair, Revocation } from '../../base/core/credentials.ts'
import type { ErrorReason } from '../../base/core/error-reason.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { isPeerId } from '../../base/core/peer-id.ts'
import { peerIdsNamedBy } from './attestation.ts'
import { readCertificates } from './certificate-chain.ts'
import { bearerNameOf, isNameOf } from './common-name.ts'

/** Maximum length of the revocation list. Longer lists are truncated to the most recent entries. */
export const maxRevocations = 2_000
export const maxRevocationListSizeBytes = 2 ** 20
const context = 'starling revocation 1\n'

/** Issued certificates are backdated by this much to tolerate clock skew. */
export const backdateMs = 300_000

/**
 * Offset of about 7,900 years, added to the revocation time while a name is closed (blocked). Every certificate for the
 * name then predates the revocation, even one from a server that was partitioned or had a wrong clock. When the name is
 * released, the revocation time becomes the time of release.
 */
const closedOffsetMs = 250_000_000_000_000

/** Returns the `revokedMs` value that marks a name as blocked since `nowMs`. */
export function closedSince(nowMs: number): number {
  return nowMs + closedOffsetMs
}

export function isClosed({ revokedMs }: Pick<Revocation, 'revokedMs'>): boolean {
  return revokedMs >= closedOffsetMs
}

/** The distinct node names, sorted. */
export const revokedNames = (revocations: readonly Revocation[]): string[] =>
  [...new Set(revocations.map(({ name }) => name))].sort()

/** Returns the Unix time at which the node was revoked or, if its name was later released, the time of release. */
export function revokedAtMs(revocation: Pick<Revocation, 'revokedMs'>): number {
  return isClosed(revocation) ? revocation.revokedMs - closedOffsetMs : revocation.revokedMs
}

/** A revocation signed by the CA, so that peers can forward it but not alter it. */
export interface SignedRevocation extends Revocation {
  /** Base64 signature by the server CA. */
  readonly signature: string
}

/** @throws StarlingError TRUST_FILE_INVALID if the CA's key cannot sign */
export function signRevocation(revocation: Revocation, serverCa: KeyPair): SignedRevocation {
  const { name, peerId, revokedMs } = revocation
  const signature = sign('sha256', signedBytes(revocation), createPrivateKey(serverCa.keyPem))
  return { name, peerId, revokedMs, signature: signature.toString('base64') }
}

export function isSigned(revocation: Revocation): revocation is SignedRevocation {
  return revocation.signature !== undefined
}

/** Whether the given CA signed the revocation. */
export function isSignedBy(entry: SignedRevocation, { certPem }: Pick<KeyPair, 'certPem'>): boolean {
  const { publicKey } = new X509Certificate(certPem)
  return verify('sha256', signedBytes(entry), publicKey, Buffer.from(entry.signature, 'base64'))
}

function signedBytes({ name, peerId, revokedMs }: Revocation): Buffer {
  return Buffer.from(`${context}${JSON.stringify([name, peerId, revokedMs])}`)
}

/** Serializes a revocation list in a deterministic order. */
export function formatRevocations(revocations: readonly SignedRevocation[]): string {
  const sorted = [...revocations].sort((a, b) => (a.peerId < b.peerId ? -1 : 1))
  return `${JSON.stringify({ format: 1, revocations: sorted }, null, 1)}\n`
}

/**
 * Parses a revocation list and verifies each entry.
 * @param serverCaPem the server CA bundle; a signature from any of its certificates is accepted
 * @param file path for error messages
 * @throws StarlingError TRUST_FILE_INVALID
 */
export function readRevocations(
  text: string,
  serverCaPem: string,
  file: string,
): readonly SignedRevocation[] {
  const invalid = (message: string, cause?: unknown, reason: ErrorReason = 'syntax') =>
    new StarlingError('TRUST_FILE_INVALID', `the revocation list ${message}`, {
      reason,
      hint: 'copy it from a server or another node; without the file, this node accepts revoked nodes',
      position: { file },
      cause,
    })
  let entries: unknown
  try {
    const document = JSON.parse(text) as { format?: unknown; revocations?: unknown }
    if (document.format !== 1) throw new Error(`unsupported format ${String(document.format)}, expected 1`)
    entries = document.revocations
  } catch (error) {
    throw invalid('is malformed', error)
  }
  const invalidEntries = 'has invalid entries'
  if (!Array.isArray(entries) || !entries.every(isEntry)) throw invalid(invalidEntries)
  const latest = latestOf(entries)
  const roots = readCertificates(serverCaPem).map(({ publicKey }) => publicKey)
  const before = checked?.serverCaPem === serverCaPem ? checked.entries : new Set<string>()
  const now = new Set<string>()
  for (const entry of latest) {
    const key = `${signedBytes(entry)}${entry.signature}`
    now.add(key)
    if (before.has(key)) continue
    const signature = Buffer.from(entry.signature, 'base64')
    if (!roots.some((root) => verify('sha256', signedBytes(entry), root, signature))) {
      const message = `has an entry for ${JSON.stringify(entry.name)} that the server CA has not signed`
      throw invalid(message, undefined, 'untrusted')
    }
    if (!isPeerId(entry.peerId)) throw invalid(invalidEntries)
  }
  checked = { serverCaPem, entries: now.size === 0 ? before : now }
  return latest
}

/**
 * Cache of the last verified list and its CA bundle. The same entries arrive with every change and connection, and
 * verifying a full list takes about 300 ms.
 */
let checked: { readonly serverCaPem: string; readonly entries: ReadonlySet<string> } | undefined

/** Merges two lists, preferring `a` for duplicate identities, and keeps the latest `maxRevocations` entries. */
export function mergeRevocations<T extends Revocation>(a: readonly T[], b: readonly T[]): readonly T[] {
  const known = new Set(a.map(({ peerId }) => peerId))
  return latestOf([...a, ...b.filter(({ peerId }) => !known.has(peerId))])
}

/** Returns the latest `maxRevocations` entries, breaking ties deterministically. */
export function latestOf<T extends Revocation>(revocations: readonly T[]): readonly T[] {
  if (revocations.length <= maxRevocations) return revocations
  const order = (a: T, b: T) => revokedAtMs(b) - revokedAtMs(a) || (a.peerId < b.peerId ? -1 : 1)
  return [...revocations].sort(order).slice(0, maxRevocations)
}

function isEntry(value: unknown): value is SignedRevocation {
  const { name, peerId, revokedMs, signature } = (value ?? {}) as Partial<SignedRevocation>
  return (
    typeof name === 'string' &&
    name.length <= 255 &&
    typeof signature === 'string' &&
    signature.length <= 1024 &&
    Number.isSafeInteger(revokedMs) &&
    typeof peerId === 'string'
  )
}

/** The subject of a certificate, as needed for revocation checks. */
export interface Bearer {
  readonly name: string
  /** Absent in supervisor certificates, user certificates and certificates from older releases. */
  readonly peerId?: string | undefined
  /** Unix time at which the certificate becomes valid. */
  readonly notBeforeMs: number
}

export function bearerOf(certificate: X509Certificate): Bearer {
  const [peerId] = peerIdsNamedBy(certificate)
  return { name: bearerNameOf(certificate), peerId, notBeforeMs: certificate.validFromDate.getTime() }
}

/**
 * Whether a certificate is revoked. An identity is revoked permanently. A name is revoked until it is released, after
 * which only newly issued certificates for it are accepted.
 */
export function isRevokedBearer(
  revocations: readonly Revocation[],
  { name, peerId, notBeforeMs }: Bearer,
): boolean {
  return revocations.some(
    (entry) =>
      (peerId !== undefined && entry.peerId === peerId) ||
      (isNameOf(entry.name, name) && notBeforeMs + backdateMs <= entry.revokedMs),
  )
}

/** Returns the earliest `notBefore` time at which a new certificate for this name is not covered by a revocation. */
export function earliestNotBeforeMs(revocations: readonly Revocation[], name: string): number {
  const dates = revocations.filter((entry) => isNameOf(entry.name, name)).map(({ revokedMs }) => revokedMs)
  // Round up, because certificate times have a resolution of one second.
  return dates.length === 0 ? 0 : (Math.floor((Math.max(...dates) - backdateMs) / 1000) + 1) * 1000
}
