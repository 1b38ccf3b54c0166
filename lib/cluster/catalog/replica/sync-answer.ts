import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { StarlingError } from '../../../base/core/errors.ts'
import { shortIdSizeBytes } from '../../../base/core/peer-id.ts'
import { isRegistryHost } from '../../../base/core/reference.ts'
import { FieldWriter, readFields, readVersioned } from '../../../base/core/wire.ts'
import { type Checkpoint, readCheckpoint, writeCheckpoint } from './checkpoint.ts'
import { checkPacked, readTagPair, writeTagPair } from './element-codec.ts'
import type { TagPair } from './elements.ts'
import { maxRegistries } from './sync-request.ts'

/** Maximum size of one frame in a catalog response. */
export const maxSyncFrameBytes = 65_536

export const setHashPrefixBytes = 8

/** Minimum number of tag pairs worth compressing. */
const deflateFrom = 8
/** Senders fill frames by uncompressed size, so a valid frame never inflates beyond this limit. */
const maxInflatedBytes = 2 * maxSyncFrameBytes

/** An unsigned summary of an origin's checkpoint, used only to decide whether to fetch its inventory. */
export interface OriginSummary {
  readonly shortId: string
  readonly epoch: number
  readonly sequence: number
  /** The first 8 bytes of the set hash. */
  readonly setHashPrefix: Uint8Array
  readonly count: number
}

/**
 * One frame of a catalog response.
 * - `comparison`: the origins in differing buckets. `mirrored` is false if the responder does not mirror the registry.
 * - `inventory`: a signed checkpoint and the buckets that follow (undefined for all).
 * - `elements`: part of the preceding inventory, digests first. `last` marks the final part.
 * - `registries`: the registries that the responder mirrors.
 */
export type SyncAnswer =
  | { readonly kind: 'comparison'; readonly mirrored: boolean; readonly origins: readonly OriginSummary[] }
  | {
      readonly kind: 'inventory'
      readonly shortId: string
      readonly checkpoint: Checkpoint
      readonly buckets: readonly number[] | undefined
    }
  | {
      readonly kind: 'elements'
      readonly digests: Uint8Array
      readonly tags: readonly TagPair[]
      readonly last: boolean
    }
  | { readonly kind: 'registries'; readonly registries: readonly string[] }

const kinds = { comparison: 1, inventory: 2, elements: 3, registries: 4 } as const

export function encodeAnswer(answer: SyncAnswer): Uint8Array {
  const writer = new FieldWriter().uint(1, kinds[answer.kind])
  switch (answer.kind) {
    case 'comparison':
      writer.bool(2, answer.mirrored).messages(3, answer.origins, (summary, origin) => {
        summary
          .bytes(1, Buffer.from(origin.shortId, 'hex'))
          .uint(2, origin.epoch)
          .uint(3, origin.sequence)
          .bytes(4, origin.setHashPrefix)
          .uint(5, origin.count)
      })
      break
    case 'inventory':
      writer.bytes(4, Buffer.from(answer.shortId, 'hex')).messages(5, [answer.checkpoint], writeCheckpoint)
      if (answer.buckets !== undefined) writer.bytes(6, Uint8Array.from(answer.buckets))
      break
    case 'elements':
      if (answer.digests.length > 0) writer.bytes(7, answer.digests)
      writeTags(writer, answer.tags)
      if (answer.last) writer.bool(9, true)
      break
    case 'registries':
      writer.strings(10, answer.registries)
  }
  return writer.finishVersioned()
}

/** Compresses long tag lists with DEFLATE (RFC 1951), because repository names repeat. */
function writeTags(writer: FieldWriter, tags: readonly TagPair[]): void {
  if (tags.length < deflateFrom) writer.messages(8, tags, writeTagPair)
  else
    writer.bytes(11, deflateRawSync(new FieldWriter().messages(1, tags, writeTagPair).finish(), { level: 1 }))
}

function inflateTags(bytes: Uint8Array): TagPair[] {
  let fields: Uint8Array
  try {
    fields = inflateRawSync(bytes, { maxOutputLength: maxInflatedBytes })
  } catch (cause) {
    throw new StarlingError('WIRE_MALFORMED', 'compressed tags are corrupt or exceed the size limit', {
      cause,
    })
  }
  const tags: TagPair[] = []
  readFields(fields, (field) => {
    if (field.number === 1) tags.push(readTagPair(field.bytes()))
  })
  return tags
}

/**
 * Whether a frame is of the kind `elements`, without the cost of decoding them.
 * @throws StarlingError WIRE_MALFORMED
 */
export function hasElements(bytes: Uint8Array): boolean {
  let kind = 0
  readVersioned(bytes, (field) => {
    if (field.number === 1) kind = field.uint()
  })
  return kind === kinds.elements
}

/**
 * Returns undefined for an unknown kind.
 * @throws StarlingError WIRE_MALFORMED
 */
export function decodeAnswer(bytes: Uint8Array): SyncAnswer | undefined {
  let kind = 0
  let mirrored = false
  const origins: OriginSummary[] = []
  let shortId: string | undefined
  let checkpoint: Checkpoint | undefined
  let buckets: number[] | undefined
  let digests: Uint8Array = new Uint8Array(0)
  const tags: TagPair[] = []
  let last = false
  const registries: string[] = []
  readVersioned(bytes, (field) => {
    if (field.number === 1) kind = field.uint()
    else if (field.number === 2) mirrored = field.bool()
    else if (field.number === 3) origins.push(readSummary(field.bytes()))
    else if (field.number === 4) shortId = field.hex(shortIdSizeBytes)
    else if (field.number === 5) checkpoint = readCheckpoint(field.bytes())
    else if (field.number === 6) buckets = [...field.bytes(64)].filter((bucket) => bucket < 64)
    else if (field.number === 7) digests = checkPacked(field.bytes())
    else if (field.number === 8) tags.push(readTagPair(field.bytes()))
    else if (field.number === 11) for (const pair of inflateTags(field.bytes())) tags.push(pair)
    else if (field.number === 9) last = field.bool()
    else if (field.number === 10) addRegistry(registries, field.string(255))
  })
  if (kind === kinds.comparison) return { kind: 'comparison', mirrored, origins }
  if (kind === kinds.elements) return { kind: 'elements', digests, tags, last }
  if (kind === kinds.registries) return { kind: 'registries', registries }
  if (kind !== kinds.inventory) return undefined
  if (shortId === undefined || checkpoint === undefined) {
    throw new StarlingError('WIRE_MALFORMED', 'an inventory lacks its origin or checkpoint')
  }
  return { kind: 'inventory', shortId, checkpoint, buckets }
}

function readSummary(bytes: Uint8Array): OriginSummary {
  let shortId: string | undefined
  let epoch = 0
  let sequence = 0
  let setHashPrefix: Uint8Array | undefined
  let count = 0
  readFields(bytes, (field) => {
    if (field.number === 1) shortId = field.hex(shortIdSizeBytes)
    else if (field.number === 2) epoch = field.uint()
    else if (field.number === 3) sequence = field.uint()
    else if (field.number === 4) setHashPrefix = field.fixedBytes(setHashPrefixBytes)
    else if (field.number === 5) count = field.uint()
  })
  if (shortId === undefined || setHashPrefix === undefined) {
    throw new StarlingError('WIRE_MALFORMED', 'a summary lacks its origin or set hash')
  }
  return { shortId, epoch, sequence, setHashPrefix, count }
}

/** Appends a registry name unless it is invalid or the list is full. */
function addRegistry(registries: string[], registry: string): void {
  if (registries.length < maxRegistries && isRegistryHost(registry)) registries.push(registry)
}
