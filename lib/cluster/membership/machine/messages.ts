import { StarlingError } from '../../../base/core/errors.ts'
import { maxDatagramBodySizeBytes } from '../../../base/core/messaging.ts'
import type { MemberState } from '../../../base/core/peer.ts'
import { shortIdSizeBytes } from '../../../base/core/peer-id.ts'
import { type Field, FieldWriter, readFields, readVersioned } from '../../../base/core/wire.ts'
import { recordHashSizeBytes } from './record.ts'
import { memberStates } from './states.ts'

/** Types 6 to 15 are reserved. Receivers count such messages and still apply their updates. */
export const messageType = { ping: 1, pingReq: 2, ack: 3, nack: 4, gossip: 5 } as const

/** A report of one member's state, encoded in at most 80 bytes. */
export interface MemberUpdate {
  /** Short id of the member, hex. */
  readonly shortId: string
  readonly incarnation: number
  readonly state: MemberState
  /** Hash of the member's record, in hex. */
  readonly hash: string
  /** Hex short ids of up to four nodes that suspect the member. They let receivers count independent confirmations. */
  readonly accusers?: readonly string[]
  /** Number of leading `accusers` whose connection was refused, which indicates that the process has exited. */
  readonly refused?: number
}

export interface Message {
  /** One of `messageType`, or a reserved one. */
  readonly type: number
  /** Matches a ping with its responses. Gossip messages use 0. */
  readonly sequence: number
  /** The sender's own incarnation and record. */
  readonly incarnation: number
  readonly hash: string
  /** The sender's reading of the cluster clock (see `MachineContext`). */
  readonly clockMs?: number
  /** Short id of the member being probed, directly or indirectly. */
  readonly target?: string
  readonly updates: readonly MemberUpdate[]
}

const field = { type: 1, sequence: 2, incarnation: 3, hash: 4, target: 5, update: 6, clock: 7 } as const
const updateField = {
  shortId: 1,
  incarnation: 2,
  state: 3,
  hash: 4,
  accuser: 5,
  refused: 6,
  moreAccusers: 7,
} as const
/** Maximum number of accusers in an update. More would not shorten the suspicion. */
export const maxAccusers = 4
/** Leaves space for fields added by later versions. */
const maxUpdateInputBytes = 256
/** Incarnations are kept in 32 bits. */
const maxIncarnation = 2 ** 32 - 1
const maxUpdates = 64
/** Higher clock readings are ignored, to keep the arithmetic exact. */
const maxClockMs = 2 ** 48

/** Maximum encoded size of a message without updates. */
export const maxHeadSizeBytes = 51

/** Maximum encoded size of an update with this number of accusers. */
export function maxUpdateSizeBytes(accusers: number): number {
  if (accusers === 0) return 38
  return (accusers > 1 ? 44 : 42) + shortIdSizeBytes * accusers
}

/** @throws StarlingError FRAME_TOO_LARGE if the message does not fit in a datagram */
export function encodeMessage(message: Message): Uint8Array {
  const body = new FieldWriter()
    .uint(field.type, message.type)
    .uint(field.sequence, message.sequence)
    .uint(field.incarnation, message.incarnation)
    .uint(field.clock, message.clockMs)
    .hex(field.hash, message.hash)
    .hex(field.target, message.target)
    .messages(field.update, message.updates, writeUpdate)
    .finishVersioned()
  if (body.length > maxDatagramBodySizeBytes)
    throw new StarlingError('FRAME_TOO_LARGE', `a membership message is too large (${body.length} bytes)`)
  return body
}

/**
 * Skips unknown fields and updates with an unknown state.
 * @throws StarlingError WIRE_MALFORMED, FRAME_TOO_LARGE
 */
export function decodeMessage(body: Uint8Array): Message {
  if (body.length > maxDatagramBodySizeBytes)
    throw new StarlingError('FRAME_TOO_LARGE', `a membership message is too large (${body.length} bytes)`)
  let type = 0
  let sequence = 0
  let incarnation = 0
  let hash = ''
  let clockMs: number | undefined
  let target: string | undefined
  const updates: MemberUpdate[] = []
  readVersioned(body, (part) => {
    if (part.number === field.type) type = part.uint()
    else if (part.number === field.sequence) sequence = part.uint()
    else if (part.number === field.incarnation) incarnation = boundedIncarnation(part.uint())
    else if (part.number === field.hash) hash = part.hex(recordHashSizeBytes)
    else if (part.number === field.target) target = part.hex(shortIdSizeBytes)
    else if (part.number === field.clock) {
      const value = part.uint()
      if (value <= maxClockMs) clockMs = value
    } else if (part.number === field.update) {
      const update = readUpdate(part)
      if (update !== undefined && updates.length < maxUpdates) updates.push(update)
    }
  })
  if (type === 0 || hash === '')
    throw new StarlingError('WIRE_MALFORMED', 'a membership message lacks a field')
  return {
    type,
    sequence,
    incarnation,
    hash,
    updates,
    ...(clockMs === undefined ? {} : { clockMs }),
    ...(target === undefined ? {} : { target }),
  }
}

export function writeUpdate(writer: FieldWriter, update: MemberUpdate): void {
  const [first, ...others] = update.accusers ?? []
  writer
    .hex(updateField.shortId, update.shortId)
    .uint(updateField.incarnation, update.incarnation)
    .uint(updateField.state, 1 + memberStates.indexOf(update.state))
    .hex(updateField.hash, update.hash)
    .hex(updateField.accuser, first)
    .hex(updateField.moreAccusers, ...others)
    .uint(updateField.refused, update.refused === 0 ? undefined : update.refused)
}

/** Cache of decoded updates, keyed by the first four bytes of the short id. */
const recent = new Map<number, { readonly bytes: Uint8Array; readonly update: MemberUpdate | undefined }>()
const maxRecent = 16_384

/**
 * Decodes an update, or returns undefined if its state is unknown. Results are cached, because most gossip repeats
 * earlier updates.
 * @throws StarlingError WIRE_MALFORMED
 */
export function readUpdate(field: Field): MemberUpdate | undefined {
  const bytes = field.bytes(maxUpdateInputBytes)
  // The short id comes first, behind its tag and length.
  const key = (bytes[2]! << 24) | (bytes[3]! << 16) | (bytes[4]! << 8) | bytes[5]!
  const known = recent.get(key)
  if (known !== undefined && isSame(known.bytes, bytes)) return known.update
  const update = parseUpdate(bytes)
  if (recent.size >= maxRecent) recent.clear()
  // Copy the bytes, because the message buffer is reused.
  recent.set(key, { bytes: Uint8Array.from(bytes), update })
  return update
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false
  for (let at = 0; at < a.length; at++) if (a[at] !== b[at]) return false
  return true
}

function parseUpdate(bytes: Uint8Array): MemberUpdate | undefined {
  let shortId = ''
  let hash = ''
  let incarnation = 0
  let state: MemberState | undefined
  let first: string | undefined
  let others: string[] = []
  let refused = 0
  readFields(bytes, (part) => {
    if (part.number === updateField.shortId) shortId = part.hex(shortIdSizeBytes)
    else if (part.number === updateField.incarnation) incarnation = boundedIncarnation(part.uint())
    else if (part.number === updateField.state) state = memberStates[part.uint() - 1]
    else if (part.number === updateField.hash) hash = part.hex(recordHashSizeBytes)
    else if (part.number === updateField.accuser) first = part.hex(shortIdSizeBytes)
    else if (part.number === updateField.moreAccusers) others = part.hexes(shortIdSizeBytes, 2 * maxAccusers)
    else if (part.number === updateField.refused) refused = part.uint()
  })
  if (shortId === '' || hash === '')
    throw new StarlingError('WIRE_MALFORMED', 'an update of a member lacks a field')
  if (state === undefined) return undefined
  const update = { shortId, incarnation, state, hash }
  const accusers = (first === undefined ? others : [first, ...others]).slice(0, maxAccusers)
  if (accusers.length === 0) return update
  return { ...update, accusers, ...(refused === 0 ? {} : { refused: Math.min(refused, accusers.length) }) }
}

function boundedIncarnation(value: number): number {
  if (value > maxIncarnation)
    throw new StarlingError('WIRE_MALFORMED', `incarnation ${value} is out of range`)
  return value
}
