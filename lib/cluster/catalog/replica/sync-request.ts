import { StarlingError } from '../../../base/core/errors.ts'
import { shortIdSizeBytes } from '../../../base/core/peer-id.ts'
import { FieldWriter, readFields, readVersioned } from '../../../base/core/wire.ts'
import { bucketCount } from './set-hash.ts'

/** Maximum number of registries that a node announces or discovers. */
export const maxRegistries = 256

/** Maximum number of inventories per request. */
export const maxWants = 2048

const shortHashesSizeBytes = bucketCount * 8

/** Requests one inventory. It describes the requester's copy, so that only newer, differing content is sent. */
export interface InventoryWant {
  readonly shortId: string
  /** 0 if the requester has no copy. */
  readonly epoch: number
  readonly sequence: number
  /** Short bucket hashes of the requester's copy, or undefined to request the complete inventory. */
  readonly buckets: Uint8Array | undefined
  /** Requests only the signed checkpoint. */
  readonly proofOnly: boolean
}

/**
 * A catalog request, sent as one frame.
 * - `compare`: bucket hashes of the sender's replica. `answering` stops the receiver from starting a comparison in
 *   return.
 * - `fetch`: requests inventories.
 */
export type SyncRequest =
  | {
      readonly kind: 'compare'
      readonly registry: string
      readonly origins: Uint8Array
      readonly answering: boolean
    }
  | { readonly kind: 'fetch'; readonly registry: string; readonly wants: readonly InventoryWant[] }

/** The kind 3 and the field 6 are retired. */
const kinds = { compare: 1, fetch: 2 } as const

export function encodeRequest(request: SyncRequest): Uint8Array {
  const writer = new FieldWriter().uint(1, kinds[request.kind])
  switch (request.kind) {
    case 'compare':
      writer.string(2, request.registry).bytes(3, request.origins)
      if (request.answering) writer.bool(4, true)
      break
    case 'fetch':
      writer.string(2, request.registry).messages(5, request.wants, (want, { shortId, ...known }) => {
        want.bytes(1, Buffer.from(shortId, 'hex')).uint(2, known.epoch).uint(3, known.sequence)
        want.bytes(4, known.buckets)
        if (known.proofOnly) want.bool(5, true)
      })
  }
  return writer.finishVersioned()
}

/**
 * Returns undefined for an unknown kind.
 * @throws StarlingError WIRE_MALFORMED
 */
export function decodeRequest(bytes: Uint8Array): SyncRequest | undefined {
  let kind = 0
  let registry = ''
  let origins: Uint8Array | undefined
  let answering = false
  const wants: InventoryWant[] = []
  readVersioned(bytes, (field) => {
    if (field.number === 1) kind = field.uint()
    else if (field.number === 2) registry = field.string(255)
    else if (field.number === 3) origins = field.fixedBytes(shortHashesSizeBytes)
    else if (field.number === 4) answering = field.bool()
    else if (field.number === 5 && wants.length < maxWants) wants.push(readWant(field.bytes()))
  })
  if (kind === kinds.fetch) return { kind: 'fetch', registry, wants }
  if (kind !== kinds.compare) return undefined
  if (origins === undefined)
    throw new StarlingError('WIRE_MALFORMED', 'a comparison request lacks its hashes')
  return { kind: 'compare', registry, origins, answering }
}

function readWant(bytes: Uint8Array): InventoryWant {
  let shortId: string | undefined
  let epoch = 0
  let sequence = 0
  let buckets: Uint8Array | undefined
  let proofOnly = false
  readFields(bytes, (field) => {
    if (field.number === 1) shortId = field.hex(shortIdSizeBytes)
    else if (field.number === 2) epoch = field.uint()
    else if (field.number === 3) sequence = field.uint()
    else if (field.number === 4) buckets = field.fixedBytes(shortHashesSizeBytes)
    else if (field.number === 5) proofOnly = field.bool()
  })
  if (shortId === undefined)
    throw new StarlingError('WIRE_MALFORMED', 'an inventory request lacks its origin')
  return { shortId, epoch, sequence, buckets, proofOnly }
}
