import { hash } from 'node:crypto'
import { StarlingError } from '../../../base/core/errors.ts'
import { FieldWriter, readFields, readVersioned } from '../../../base/core/wire.ts'
import { maxAttestationSizeBytes, type RecordWithProof } from './exchange.ts'
import { maxRecordSizeBytes } from './record.ts'

/** Membership state that is persisted across restarts. */
export interface MembershipSnapshot {
  /** Sequence number of this node's last record. */
  readonly sequence: number
  readonly incarnation: number
  readonly members: readonly RecordWithProof[]
}

/** A subset is enough to rejoin, because any reachable member supplies the rest. */
export const maxSnapshotMembers = 2048
/** The size limit of a valid snapshot file. */
export const maxSnapshotSizeBytes = maxSnapshotMembers * (maxRecordSizeBytes + maxAttestationSizeBytes + 16)

const checksumSizeBytes = 32
const field = { sequence: 1, incarnation: 2, member: 3 } as const
const memberField = { record: 1, attestation: 2 } as const

/** Encodes a snapshot, prefixed with the SHA-256 of its body. */
export function encodeSnapshot(snapshot: MembershipSnapshot): Uint8Array {
  const body = new FieldWriter()
    .uint(field.sequence, snapshot.sequence)
    .uint(field.incarnation, snapshot.incarnation)
    .messages(field.member, snapshot.members.slice(0, maxSnapshotMembers), (writer, member) =>
      writer.bytes(memberField.record, member.record).bytes(memberField.attestation, member.attestation),
    )
    .finishVersioned()
  return Buffer.concat([hash('sha256', body, 'buffer'), body])
}

/** @throws StarlingError WIRE_MALFORMED if the checksum or encoding is invalid */
export function decodeSnapshot(bytes: Uint8Array): MembershipSnapshot {
  const body = bytes.subarray(checksumSizeBytes)
  const sum = bytes.subarray(0, checksumSizeBytes)
  if (sum.length < checksumSizeBytes || !hash('sha256', body, 'buffer').equals(sum))
    throw new StarlingError('WIRE_MALFORMED', 'checksum mismatch')
  let sequence = 0
  let incarnation = 0
  const members: RecordWithProof[] = []
  readVersioned(body, (part) => {
    if (part.number === field.sequence) sequence = part.uint()
    else if (part.number === field.incarnation) incarnation = part.uint()
    else if (part.number === field.member && members.length < maxSnapshotMembers)
      members.push(readMember(part.bytes()))
  })
  return { sequence, incarnation, members }
}

function readMember(bytes: Uint8Array): RecordWithProof {
  let record: Uint8Array | undefined
  let attestation: Uint8Array | undefined
  readFields(bytes, (part) => {
    if (part.number === memberField.record) record = part.bytes(maxRecordSizeBytes)
    else if (part.number === memberField.attestation) attestation = part.bytes(maxAttestationSizeBytes)
  })
  if (record === undefined || attestation === undefined)
    throw new StarlingError('WIRE_MALFORMED', 'a saved member lacks its record or attestation')
  return { record, attestation }
}
