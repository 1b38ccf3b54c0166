import { type Digest, isDigest } from '../core/digest.ts'
import { FieldWriter, readVersioned } from '../core/wire.ts'
import type { AccessVerdict } from './evidence.ts'

/** Requests a peer's evidence about an image. Version 0.1 sends and reads only `registry`. */
export interface EvidenceQuery {
  readonly registry: string
  readonly repository: string
  readonly digest: Digest | undefined
}

/** A peer's evidence. Version 0.1 sends and reads only `wasReached`. */
export interface EvidenceReport {
  readonly wasReached: boolean
  readonly isImported: boolean
  /** Carries an age instead of a time, so that clock skew cannot reorder verdicts. */
  readonly verdict: (Omit<AccessVerdict, 'atMs'> & { readonly ageMs: number }) | undefined
}

const queryField = { registry: 1, repository: 2, digest: 3 } as const
const reportField = {
  wasReached: 1,
  isImported: 2,
  hasVerdict: 3,
  isPublic: 4,
  age: 5,
  isVerified: 6,
} as const

export function encodeQuery({ registry, repository, digest }: EvidenceQuery): Uint8Array {
  return new FieldWriter()
    .string(queryField.registry, registry)
    .string(queryField.repository, repository)
    .string(queryField.digest, digest ?? '')
    .finishVersioned()
}

/** @throws StarlingError WIRE_MALFORMED */
export function decodeQuery(frame: Uint8Array): EvidenceQuery {
  let [registry, repository, digest] = ['', '', '']
  readVersioned(frame, (field) => {
    if (field.number === queryField.registry) registry = field.string(300)
    else if (field.number === queryField.repository) repository = field.string(300)
    else if (field.number === queryField.digest) digest = field.string(300)
  })
  return { registry, repository, digest: isDigest(digest) ? digest : undefined }
}

export function encodeReport({ wasReached, isImported, verdict }: EvidenceReport): Uint8Array {
  return new FieldWriter()
    .bool(reportField.wasReached, wasReached)
    .bool(reportField.isImported, isImported)
    .bool(reportField.hasVerdict, verdict !== undefined)
    .bool(reportField.isPublic, verdict?.isPublic === true)
    .uint(reportField.age, verdict?.ageMs)
    .bool(reportField.isVerified, verdict?.isVerified === true)
    .finishVersioned()
}

/** @throws StarlingError WIRE_MALFORMED */
export function decodeReport(frame: Uint8Array): EvidenceReport {
  let [wasReached, isImported, hasVerdict, isPublic, isVerified] = [false, false, false, false, false]
  let ageMs = 0
  readVersioned(frame, (field) => {
    if (field.number === reportField.wasReached) wasReached = field.bool()
    else if (field.number === reportField.isImported) isImported = field.bool()
    else if (field.number === reportField.hasVerdict) hasVerdict = field.bool()
    else if (field.number === reportField.isPublic) isPublic = field.bool()
    else if (field.number === reportField.age) ageMs = field.uint()
    else if (field.number === reportField.isVerified) isVerified = field.bool()
  })
  return { wasReached, isImported, verdict: hasVerdict ? { isPublic, isVerified, ageMs } : undefined }
}
