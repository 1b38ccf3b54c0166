import { type FaultName, faults, type Role } from './faults.ts'
import { nodeCount } from './testbed.ts'

/** Covers packet headers, TLS, manifests, and data that was in transit when a download moved to another node. */
const overheadFactor = 1.1
/** Each node's TLS handshakes and tag requests, which occur even if peers serve every blob. */
const handshakeBytes = 32 * 1024
const trialCopies = 0.25

/**
 * The copies of the image that the mirror nodes may need from the registry. Without this limit, falling back to the
 * registry would be the easiest way to pass every round.
 *
 * - The nodes share one copy if no holder can serve the image.
 * - A pulling victim needs a copy of its own if its peers cannot serve it.
 * - Without a holder, the data that a victim downloaded is lost to the others if it stops serving. That is at most one
 *   copy, and the same one as in the previous rule.
 */
export function unavoidableCopies(round: {
  readonly fault: FaultName
  readonly role: Role
  readonly holderCount: number
}): number {
  const { fault, role, holderCount } = round
  const loss = faults[fault].loss[role]
  if (role === 'holder') return loss !== undefined && holderCount === 1 ? 1 : 0
  if (holderCount === 0) return loss === undefined ? 1 : 2
  return loss === 'peers' ? 1 : 0
}

/** The unavoidable copies, or a few small layers for trials if a slow node makes no copy necessary. */
export function allowedCopies(round: Parameters<typeof unavoidableCopies>[0]): number {
  return Math.max(unavoidableCopies(round), faults[round.fault].slowsTransfers ? trialCopies : 0)
}

/** The most bytes that all mirror nodes together may receive from the registry in a round. */
export function registryLimitBytes(copies: number, imageBytes: number): number {
  return Math.round(overheadFactor * copies * imageBytes + nodeCount * handshakeBytes)
}
