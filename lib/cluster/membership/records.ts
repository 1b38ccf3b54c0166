import { describeError } from '../../base/core/errors.ts'
import type { AttestationRegistry } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Metrics } from '../../base/core/ports.ts'
import type { RecordWithProof } from './machine/exchange.ts'
import { readRecord, type SignedRecord } from './machine/record.ts'

/**
 * Validates a relayed record: its signature, its node's attestation, and the certificate's key and name. A rejected
 * record is logged and counted, and undefined is returned.
 */
export function admitRecord(
  received: RecordWithProof,
  parts: { attestations: AttestationRegistry; self: PeerId; logger: Logger; metrics: Metrics },
): SignedRecord | undefined {
  const { attestations, logger, metrics } = parts
  const refuse = (reason: string, fields: object): undefined => {
    metrics.count('starling_membership_records_refused_total', { reason })
    logger.warn({ reason, ...fields }, 'rejected a member record')
    return undefined
  }
  let signed: SignedRecord
  try {
    signed = readRecord(received.record)
  } catch (error) {
    return refuse('malformed', { detail: describeError(error) })
  }
  const { peerId, certificateKeyHash, name } = signed.record
  if (peerId === parts.self) return signed
  const isSameKey = (key: Uint8Array) => Buffer.compare(key, certificateKeyHash) === 0
  let attestation = attestations.get(peerId)
  // Admit a renewed certificate even if its key is unchanged, because it outlives the old certificate and CA.
  if (attestation === undefined || Buffer.compare(attestation.bytes, received.attestation) !== 0) {
    const known = attestation
    attestation = attestations.admit(received.attestation)
    if (attestation?.peerId !== peerId && known !== undefined && isSameKey(known.certificateKeyHash))
      attestation = known
  }
  if (attestation?.peerId !== peerId || !attestations.isAttested(peerId))
    return refuse('unattested', { peerId, name })
  if (!isSameKey(attestation.certificateKeyHash)) return refuse('certificate-key', { peerId, name })
  if (!attestations.isNamed(attestation, name)) {
    return refuse('name', { peerId, name, certificate: attestation.subject })
  }
  return signed
}
