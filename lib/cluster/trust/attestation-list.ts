import { hash, timingSafeEqual } from 'node:crypto'
import { StarlingError } from '../../base/core/errors.ts'
import { FieldWriter, readVersioned } from '../../base/core/wire.ts'
import { maxAttestationSizeBytes } from './attestation.ts'

const checksumSizeBytes = 32
const attestationField = 1

/** Encodes attestations for storage: a SHA-256 checksum, a version byte, then one field per attestation. */
export function encodeAttestationList(list: Iterable<Uint8Array>): Uint8Array {
  const writer = new FieldWriter()
  for (const bytes of list) writer.bytes(attestationField, bytes)
  const body = writer.finishVersioned()
  return Buffer.concat([hash('sha256', body, 'buffer'), body])
}

/**
 * Decodes stored attestations without verifying them. The results are views into the input.
 * @throws StarlingError WIRE_MALFORMED on a checksum mismatch or more than `maxEntries` entries
 */
export function decodeAttestationList(bytes: Uint8Array, maxEntries: number): Uint8Array[] {
  const checksum = bytes.subarray(0, checksumSizeBytes)
  const body = bytes.subarray(checksumSizeBytes)
  if (checksum.length < checksumSizeBytes || !timingSafeEqual(checksum, hash('sha256', body, 'buffer'))) {
    throw new StarlingError('WIRE_MALFORMED', 'checksum mismatch')
  }
  const list: Uint8Array[] = []
  readVersioned(body, (field) => {
    if (field.number !== attestationField) return
    if (list.length === maxEntries)
      throw new StarlingError('WIRE_MALFORMED', `more than ${maxEntries} entries`)
    list.push(field.bytes(maxAttestationSizeBytes))
  })
  return list
}
