import { X509Certificate } from 'node:crypto'
import type { KeyPair } from '../../base/core/credentials.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { readCertificates } from '../trust/certificate-chain.ts'
import { type ClusterView, isSignedBy } from '../trust/cluster-view.ts'
import { JoinRefusedError } from '../trust/join-refusal.ts'

/**
 * Computes the renewal time from the certificate that expires first: two thirds into its lifetime, plus up to a tenth
 * as jitter so that nodes do not renew together. `dueMs` and `endMs` are Unix times.
 * @param jitter a number in [0, 1)
 */
export function renewalDueMs(
  certPems: readonly string[],
  jitter: number,
): { readonly dueMs: number; readonly lifeMs: number; readonly endMs: number } {
  const periods = certPems.map((pem) => {
    const { validFromDate, validToDate } = new X509Certificate(pem)
    return { fromMs: validFromDate.getTime(), endMs: validToDate.getTime() }
  })
  const first = periods.reduce((a, b) => (a.endMs <= b.endMs ? a : b))
  const lifeMs = first.endMs - first.fromMs
  return { dueMs: first.fromMs + lifeMs * (2 / 3 + jitter / 10), lifeMs, endMs: first.endMs }
}

/** Whether the serving certificate lacks one of the addresses, for example after an IP address change. */
export function mustRenewNow(servingCertPem: string, addresses: readonly string[]): boolean {
  const [leaf] = readCertificates(servingCertPem)
  return leaf === undefined || addresses.some((address) => leaf.checkIP(address) === undefined)
}

/** Whether both certificates are signed by the currently active CAs. */
export function isSignedByActiveCas(
  { serving, client }: { readonly serving: KeyPair; readonly client: KeyPair },
  { signers, serverCaPem, clientCaPem }: ClusterView,
): boolean {
  return (
    isSignedBy(serving.certPem, serverCaPem, signers.server) &&
    isSignedBy(client.certPem, clientCaPem, signers.client)
  )
}

/** Whether either side rejected the other's certificate, in which case the node must rejoin with its token. */
export function isLockedOut(error: unknown): boolean {
  if (error instanceof JoinRefusedError) return error.reason === 'certificate'
  return error instanceof StarlingError && error.code === 'SERVER_UNTRUSTED'
}
