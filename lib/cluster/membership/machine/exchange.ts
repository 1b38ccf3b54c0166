import { StarlingError } from '../../../base/core/errors.ts'
import { type Field, FieldWriter, readVersioned } from '../../../base/core/wire.ts'
import { type MemberUpdate, readUpdate, writeUpdate } from './messages.ts'
import { maxRecordSizeBytes, recordHashSizeBytes } from './record.ts'
import { isLive, overrides } from './states.ts'

/**
 * A request of `/starling/membership/1`. `state` pulls the member table, `push` sends updates, and `records` and
 * `registries` fetch by hash. Kinds from 5 are reserved and get an empty response.
 */
export type ExchangeRequest =
  | { readonly kind: 'state' }
  | { readonly kind: 'push'; readonly updates: readonly MemberUpdate[] }
  | { readonly kind: 'records'; readonly hashes: readonly string[] }
  | { readonly kind: 'registries'; readonly hash: string }

/** A record with the proof that its node belongs to the cluster, both verbatim. */
export interface RecordWithProof {
  readonly record: Uint8Array
  readonly attestation: Uint8Array
}

/** Timeout for each request of an exchange. */
export const exchangeTimeoutMs = 10_000
/** Updates in one frame: about 50 KiB. */
export const maxUpdatesPerFrame = 1000
/** Records in one request. */
export const maxRecordsPerRequest = 64
/** Records in one answer frame: each has up to 600 bytes and an attestation. */
const recordsPerFrame = 8
export const maxAttestationSizeBytes = 16_384
export const maxRegistriesAnswerSizeBytes = 262_144
export const maxRegistries = 4096
/** Maximum size of a `state` response, enough for 50,000 members. */
export const maxStateAnswerSizeBytes = 4 * 2 ** 20

const kind = { state: 1, push: 2, records: 3, registries: 4 } as const
const field = { kind: 1, update: 2, hash: 3, registry: 4, record: 5, attestation: 6 } as const

export function encodeRequest(request: ExchangeRequest): Uint8Array {
  const writer = new FieldWriter().uint(field.kind, kind[request.kind])
  if (request.kind === 'push') writer.messages(field.update, request.updates, writeUpdate)
  if (request.kind === 'records') for (const hash of request.hashes) writer.hex(field.hash, hash)
  if (request.kind === 'registries') writer.hex(field.hash, request.hash)
  return writer.finishVersioned()
}

/** Undefined for a reserved kind. @throws StarlingError WIRE_MALFORMED, FRAME_TOO_LARGE */
export function decodeRequest(frame: Uint8Array): ExchangeRequest | undefined {
  let code = 0
  const updates: MemberUpdate[] = []
  const hashes: string[] = []
  readVersioned(frame, (part) => {
    if (part.number === field.kind) code = part.uint()
    else if (part.number === field.update) pushUpdate(updates, part)
    else if (part.number === field.hash) hashes.push(Buffer.from(part.bytes(32)).toString('hex'))
    if (hashes.length > maxRecordsPerRequest) throw tooMany('hashes')
  })
  if (code === kind.state) return { kind: 'state' }
  if (code === kind.push) return { kind: 'push', updates }
  if (code === kind.records) {
    if (!hashes.every((hash) => hash.length === 2 * recordHashSizeBytes))
      throw new StarlingError('WIRE_MALFORMED', 'a record hash has an invalid length')
    return { kind: 'records', hashes }
  }
  if (code !== kind.registries) return undefined
  const [hash] = hashes
  if (hash?.length !== 64)
    throw new StarlingError('WIRE_MALFORMED', 'a registry list hash must have 32 bytes')
  return { kind: 'registries', hash }
}

/** Encodes the response to `state` in one or more frames. */
export function* encodeUpdates(updates: readonly MemberUpdate[]): Iterable<Uint8Array> {
  for (let start = 0; start === 0 || start < updates.length; start += maxUpdatesPerFrame) {
    const chunk = updates.slice(start, start + maxUpdatesPerFrame)
    yield new FieldWriter().messages(field.update, chunk, writeUpdate).finishVersioned()
  }
}

/** @throws StarlingError WIRE_MALFORMED, FRAME_TOO_LARGE */
export function decodeUpdates(frame: Uint8Array): MemberUpdate[] {
  const updates: MemberUpdate[] = []
  readVersioned(frame, (part) => {
    if (part.number === field.update) pushUpdate(updates, part)
  })
  return updates
}

/**
 * Returns the updates to push to a peer that reported `theirs`. Dead members are included only if the peer knows them.
 */
export function updatesMissingFrom(
  theirs: readonly MemberUpdate[],
  ours: readonly MemberUpdate[],
): MemberUpdate[] {
  const known = new Map(theirs.map((update) => [update.shortId, update]))
  return ours.filter((update) => {
    const their = known.get(update.shortId)
    if (their === undefined) return isLive(update.state)
    return (
      overrides(update, their) || (update.incarnation === their.incarnation && update.hash !== their.hash)
    )
  })
}

/** Encodes the response to `records`, with a limited number of records per frame. */
export function* encodeRecords(records: readonly RecordWithProof[]): Iterable<Uint8Array> {
  for (let start = 0; start < records.length; start += recordsPerFrame) {
    const writer = new FieldWriter()
    for (const { record, attestation } of records.slice(start, start + recordsPerFrame))
      writer.bytes(field.record, record).bytes(field.attestation, attestation)
    yield writer.finishVersioned()
  }
}

/** A record is followed by its attestation. @throws StarlingError WIRE_MALFORMED, FRAME_TOO_LARGE */
export function decodeRecords(frame: Uint8Array): RecordWithProof[] {
  const records: RecordWithProof[] = []
  let record: Uint8Array | undefined
  readVersioned(frame, (part) => {
    if (part.number === field.record) record = part.bytes(maxRecordSizeBytes)
    else if (part.number === field.attestation && record !== undefined) {
      records.push({ record, attestation: part.bytes(maxAttestationSizeBytes) })
      record = undefined
    }
    if (records.length > maxRecordsPerRequest) throw tooMany('records')
  })
  return records
}

/** @throws StarlingError FRAME_TOO_LARGE if the list exceeds 256 KiB or `maxRegistries` */
export function encodeRegistries(registries: readonly string[]): Uint8Array {
  const frame = new FieldWriter().strings(field.registry, registries).finishVersioned()
  if (frame.length > maxRegistriesAnswerSizeBytes || registries.length > maxRegistries)
    throw tooMany('registries')
  return frame
}

/** @throws StarlingError WIRE_MALFORMED, FRAME_TOO_LARGE */
export function decodeRegistries(frame: Uint8Array): string[] {
  const registries: string[] = []
  readVersioned(frame, (part) => {
    if (part.number === field.registry) registries.push(part.string(255))
    if (registries.length > maxRegistries) throw tooMany('registries')
  })
  return registries
}

function pushUpdate(updates: MemberUpdate[], field: Field): void {
  if (updates.length >= maxUpdatesPerFrame) throw tooMany('updates')
  const update = readUpdate(field)
  if (update !== undefined) updates.push(update)
}

function tooMany(what: string): StarlingError {
  return new StarlingError('FRAME_TOO_LARGE', `too many ${what} in one frame`)
}
