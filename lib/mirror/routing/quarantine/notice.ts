import { type Digest, digestFromBytes, digestSizeBytes, digestToBytes } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { CorruptionEvidence } from '../../../base/core/lookup.ts'
import { FieldWriter, readVersioned } from '../../../base/core/wire.ts'
import { evidences } from './evidence.ts'

/** Longer durations in a notice are capped at this value. */
const maxNoticeMs = 30 * 86_400_000

/**
 * Notifies a peer that the sender has quarantined or released it. A notice always concerns its receiver, so no node
 * can accuse a third one. The connection authenticates the sender.
 */
export type QuarantineNotice =
  | {
      readonly kind: 'quarantined'
      readonly digest: Digest
      readonly evidence: CorruptionEvidence['evidence']
      /** The remaining duration in milliseconds. */
      readonly lengthMs: number
    }
  | { readonly kind: 'released' }

export function encodeNotice(notice: QuarantineNotice): Uint8Array {
  const writer = new FieldWriter()
  if (notice.kind === 'released') return writer.uint(1, 2).finishVersioned()
  return writer
    .uint(1, 1)
    .bytes(2, digestToBytes(notice.digest))
    .string(3, notice.evidence)
    .uint(4, Math.max(0, Math.round(notice.lengthMs)))
    .finishVersioned()
}

/** @throws StarlingError WIRE_MALFORMED */
export function decodeNotice(bytes: Uint8Array): QuarantineNotice {
  let kind = 0
  let digest: Digest | undefined
  let decoded = ''
  let lengthMs = 0
  readVersioned(bytes, (field) => {
    if (field.number === 1) kind = field.uint()
    else if (field.number === 2) digest = digestFromBytes(field.fixedBytes(digestSizeBytes))
    else if (field.number === 3) decoded = field.string(32)
    else if (field.number === 4) lengthMs = field.uint()
  })
  if (kind === 2) return { kind: 'released' }
  // A later version may know other evidence.
  const evidence = evidences.find((known) => known === decoded) ?? 'copy'
  if (kind !== 1 || digest === undefined)
    throw new StarlingError('WIRE_MALFORMED', 'the quarantine notice is malformed')
  return { kind: 'quarantined', digest, evidence, lengthMs: Math.min(lengthMs, maxNoticeMs) }
}
