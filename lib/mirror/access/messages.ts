import { type Digest, isDigest } from '../../base/core/digest.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { FieldWriter, readVersioned } from '../../base/core/wire.ts'
import type { AccessVerdict } from './verdict.ts'

/**
 * With `recheck`, the sender gets no verdict from the registry, and the recipient queries the registry first. Any other purpose only
 * requests evidence.
 */
const purposes = ['outage', 'recheck', 'read'] as const

/** Requests a peer's evidence about an image. */
export interface EvidenceQuery {
  readonly registry: string
  readonly repository: string
  readonly digest: Digest | undefined
  /** The requested tag or digest. */
  readonly reference: string
  readonly purpose: (typeof purposes)[number]
}

/** Carries an age instead of a time, so that clock skew cannot reorder verdicts. */
export type ReportedVerdict = Omit<AccessVerdict, 'atMs'> & { readonly ageMs: number }

/** A peer's evidence. */
export interface EvidenceReport {
  readonly wasReached: boolean
  /** The verdict of the manifest. */
  readonly verdict?: ReportedVerdict | undefined
  readonly tagVerdict?: ReportedVerdict | undefined
  /** The image that contains the requested digest. The other fields then describe that image. */
  readonly partOf?: Digest | undefined
  /** The response to `recheck`: the peer or its containerd reaches the registry. */
  readonly isRegistryUp?: boolean
  /** The response to `recheck`: every host has failed for the peer. */
  readonly isRegistryDown?: boolean
  /** With `isRegistryUp`: it responds only with a rate limit. */
  readonly isRegistryLimited?: boolean
}

const maxReportSizeBytes = 512
const readTimeoutMs = 2_000
/** The peer queries the registry first. */
const recheckTimeoutMs = 4_500

/** The number 6 is reserved. */
const queryField = { registry: 1, repository: 2, digest: 3, reference: 4, purpose: 5 } as const
/** The numbers 2, 6, 14 and 18 are reserved. */
const reportField = {
  wasReached: 1,
  partOf: 15,
  isRegistryUp: 16,
  isRegistryDown: 17,
  isRegistryLimited: 19,
} as const
const manifestField = { isPresent: 3, isPublic: 4, age: 5, isVerified: 7, source: 8 }
const tagField = { isPresent: 9, isPublic: 10, age: 11, isVerified: 12, source: 13 }
const textFields: readonly number[] = [manifestField.source, tagField.source, reportField.partOf]

/** @throws the errors of `PeerRpc.request` */
export async function askPeer(rpc: PeerRpc, peerId: PeerId, query: EvidenceQuery): Promise<EvidenceReport> {
  const [frame] = await rpc.request(peerId, rpcProtocols.reached, encodeQuery(query), {
    timeoutMs: query.purpose === 'recheck' ? recheckTimeoutMs : readTimeoutMs,
    maxAnswerSizeBytes: maxReportSizeBytes,
  })
  return frame === undefined ? { wasReached: false } : decodeReport(frame)
}

export function encodeQuery(query: EvidenceQuery): Uint8Array {
  const { registry, repository, digest, reference, purpose } = query
  return new FieldWriter()
    .string(queryField.registry, registry)
    .string(queryField.repository, repository)
    .string(queryField.digest, digest ?? '')
    .string(queryField.reference, reference)
    .uint(queryField.purpose, purposes.indexOf(purpose))
    .finishVersioned()
}

/** @throws StarlingError WIRE_MALFORMED */
export function decodeQuery(frame: Uint8Array): EvidenceQuery {
  let [registry, repository, digest, reference] = ['', '', '', '']
  let purpose: EvidenceQuery['purpose'] = 'outage'
  readVersioned(frame, (field) => {
    if (field.number === queryField.registry) registry = field.string(300)
    else if (field.number === queryField.repository) repository = field.string(300)
    else if (field.number === queryField.digest) digest = field.string(300)
    else if (field.number === queryField.reference) reference = field.string(300)
    else if (field.number === queryField.purpose) purpose = purposes[field.uint()] ?? 'read'
  })
  return { registry, repository, digest: isDigest(digest) ? digest : undefined, reference, purpose }
}

export function encodeReport(report: EvidenceReport): Uint8Array {
  const writer = new FieldWriter()
    .bool(reportField.wasReached, report.wasReached)
    .string(reportField.partOf, report.partOf)
    .bool(reportField.isRegistryUp, report.isRegistryUp)
    .bool(reportField.isRegistryDown, report.isRegistryDown)
    .bool(reportField.isRegistryLimited, report.isRegistryLimited)
  const write = (fields: typeof tagField, verdict: ReportedVerdict | undefined) =>
    writer
      .bool(fields.isPresent, verdict !== undefined)
      .bool(fields.isPublic, verdict?.isPublic)
      .uint(fields.age, verdict?.ageMs)
      .bool(fields.isVerified, verdict?.isVerified)
      .string(fields.source, verdict?.source)
  write(manifestField, report.verdict)
  write(tagField, report.tagVerdict)
  return writer.finishVersioned()
}

/** @throws StarlingError WIRE_MALFORMED */
export function decodeReport(frame: Uint8Array): EvidenceReport {
  const texts = new Map<number, string>()
  const numbers = new Map<number, number>()
  readVersioned(frame, (field) => {
    if (textFields.includes(field.number)) texts.set(field.number, field.string(150))
    else if (field.number <= reportField.isRegistryDown || field.number === reportField.isRegistryLimited)
      numbers.set(field.number, field.uint())
  })
  const isSet = (field: number) => (numbers.get(field) ?? 0) > 0
  const verdictOf = ({ isPresent, isPublic, isVerified, age, source }: typeof tagField) => {
    if (!isSet(isPresent)) return undefined
    const ageMs = numbers.get(age) ?? 0
    return { isPublic: isSet(isPublic), isVerified: isSet(isVerified), ageMs, source: texts.get(source) }
  }
  const partOf = texts.get(reportField.partOf) ?? ''
  return {
    wasReached: isSet(reportField.wasReached),
    verdict: verdictOf(manifestField),
    tagVerdict: verdictOf(tagField),
    partOf: isDigest(partOf) ? partOf : undefined,
    isRegistryUp: isSet(reportField.isRegistryUp),
    isRegistryDown: isSet(reportField.isRegistryDown),
    ...(numbers.has(reportField.isRegistryLimited) && {
      isRegistryLimited: isSet(reportField.isRegistryLimited),
    }),
  }
}
