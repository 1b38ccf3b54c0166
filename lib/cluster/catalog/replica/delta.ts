import { publicKeySizeBytes } from '../../../base/core/peer-id.ts'
import { FieldWriter, readVersioned, wireVersion } from '../../../base/core/wire.ts'
import { type Checkpoint, readCheckpoint, writeCheckpoint } from './checkpoint.ts'
import { checkPacked, readTagPair, writeTagPair } from './element-codec.ts'
import { type ElementChange, noChange, type TagPair } from './elements.ts'

/** Maximum size of a broadcast message. */
export const maxDeltaSizeBytes = 65_536

/** Space for changes in a delta, after reserving space for the registry, checkpoint and headers. */
export const deltaContentBytes = maxDeltaSizeBytes - 1024

/**
 * An origin's broadcast message. A delta transforms the previous inventory (the empty set for sequence 1) into the one
 * that the checkpoint describes. A bare checkpoint has no changes: receivers with a matching set adopt it, and the
 * others fetch the difference.
 */
export interface Delta {
  readonly registry: string
  /** Raw Ed25519 public key. */
  readonly origin: Uint8Array
  readonly checkpoint: Checkpoint
  readonly change: ElementChange | undefined
}

const kinds = { delta: 1, checkpoint: 2 } as const

export function encodeDelta(delta: Delta): Uint8Array {
  const writer = new FieldWriter()
    .uint(1, delta.change === undefined ? kinds.checkpoint : kinds.delta)
    .string(2, delta.registry)
    .bytes(3, delta.origin)
    .messages(4, [delta.checkpoint], writeCheckpoint)
  if (delta.change !== undefined) {
    const { addDigests, removeDigests, addTags, removeTags } = delta.change
    const some = (keys: Uint8Array) => (keys.length === 0 ? undefined : keys)
    writer
      .bytes(5, some(addDigests))
      .bytes(6, some(removeDigests))
      .messages(7, addTags, writeTagPair)
      .bytes(8, some(removeTags))
  }
  return writer.finishVersioned()
}

/**
 * Returns `reserved` for an unknown version or kind, which is ignored without penalizing the sender.
 * @throws StarlingError WIRE_MALFORMED
 */
export function decodeDelta(bytes: Uint8Array): Delta | 'reserved' | 'malformed' {
  if (bytes.length > 0 && bytes[0] !== wireVersion) return 'reserved'
  let kind = 0
  let registry = ''
  let origin: Uint8Array | undefined
  let checkpoint: Checkpoint | undefined
  let { addDigests, removeDigests, removeTags } = noChange
  const addTags: TagPair[] = []
  readVersioned(bytes, (field) => {
    if (field.number === 1) kind = field.uint()
    else if (field.number === 2) registry = field.string(255)
    else if (field.number === 3) origin = field.fixedBytes(publicKeySizeBytes)
    else if (field.number === 4) checkpoint = readCheckpoint(field.bytes())
    else if (field.number === 5) addDigests = checkPacked(field.bytes())
    else if (field.number === 6) removeDigests = checkPacked(field.bytes())
    else if (field.number === 7) addTags.push(readTagPair(field.bytes()))
    else if (field.number === 8) removeTags = checkPacked(field.bytes())
  })
  if (kind !== kinds.delta && kind !== kinds.checkpoint) return kind === 0 ? 'malformed' : 'reserved'
  if (registry === '' || origin === undefined || checkpoint === undefined) return 'malformed'
  const change = kind === kinds.delta ? { addDigests, removeDigests, addTags, removeTags } : undefined
  return { registry, origin, checkpoint, change }
}
