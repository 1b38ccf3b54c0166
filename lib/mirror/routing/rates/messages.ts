import { type Digest, digestFromBytes, digestSizeBytes, digestToBytes } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import {
  type PeerId,
  peerIdFromPublicKey,
  publicKeyFromPeerId,
  publicKeySizeBytes,
} from '../../../base/core/peer-id.ts'
import { type Field, FieldWriter, readVersioned } from '../../../base/core/wire.ts'
import { maxSamples, type RateSample } from '../ranking/zone-rates.ts'

export const maxMessageSizeBytes = 2048
const maxRegistryLength = 255

/** A holder's knowledge of where it got a blob. */
export interface BlobOrigin {
  /** The blob was imported, so the registry may lack it. */
  readonly isImported?: boolean | undefined
  /** The rate at which the blob was written, which the store also shows for downloads that Starling did not see. */
  readonly downloadRate?: number | undefined
}

/** A request and its response have the same form: each side sends the rates that it knows. */
export interface RatesMessage extends BlobOrigin {
  readonly registry: string
  readonly samples: readonly RateSample[]
  /** In a request: the sender wants to run the zone's trial, or is running it. */
  readonly isTrying?: boolean | undefined
  /** In a response: no other node is running a trial. */
  readonly isGranted?: boolean | undefined
  /** In a request to a holder: the blob whose origin the response states. */
  readonly digest?: Digest | undefined
}

/** Samples carry their age, because the clocks of nodes differ. */
export function encodeRates(message: RatesMessage, nowMs: number): Uint8Array {
  const { registry, samples, isTrying, isGranted, digest, isImported, downloadRate } = message
  return new FieldWriter()
    .string(1, registry)
    .messages(2, samples.slice(0, maxSamples), (writer, sample) => {
      writer
        .bytes(1, publicKeyFromPeerId(sample.node))
        .uint(2, Math.round(sample.bytesPerSecond))
        .bool(3, sample.isMeasured)
        .uint(4, Math.max(0, Math.round(nowMs - sample.endMs)))
        .uint(5, Math.round(sample.durationMs))
        .bytes(6, sample.against && publicKeyFromPeerId(sample.against))
        .bool(7, sample.isFaster)
        .uint(8, sample.besideRate)
    })
    .bool(3, isTrying)
    .bool(4, isGranted)
    .bytes(5, digest && digestToBytes(digest))
    .bool(6, isImported)
    .uint(7, downloadRate && Math.ceil(downloadRate))
    .finishVersioned()
}

/** @throws StarlingError WIRE_MALFORMED */
export function decodeRates(bytes: Uint8Array, nowMs: number): RatesMessage {
  const samples: RateSample[] = []
  const message: { -readonly [K in keyof RatesMessage]: RatesMessage[K] } = { registry: '', samples }
  readVersioned(bytes, (field) => {
    if (field.number === 1) message.registry = field.string(maxRegistryLength)
    else if (field.number === 2 && samples.length < maxSamples) samples.push(decodeSample(field, nowMs))
    else if (field.number === 3) message.isTrying = field.bool()
    else if (field.number === 4) message.isGranted = field.bool()
    else if (field.number === 5) message.digest = digestFromBytes(field.fixedBytes(digestSizeBytes))
    else if (field.number === 6) message.isImported = field.bool()
    else if (field.number === 7) message.downloadRate = field.uint()
  })
  if (message.registry === '') throw new StarlingError('WIRE_MALFORMED', 'the rates name no registry')
  return message
}

function decodeSample(outer: Field, nowMs: number): RateSample {
  let node: PeerId | undefined
  let against: PeerId | undefined
  const sample = {
    bytesPerSecond: 0,
    isMeasured: false,
    isFaster: false,
    besideRate: 0,
    endMs: nowMs,
    durationMs: 1,
  }
  outer.fields(maxMessageSizeBytes, (field) => {
    if (field.number === 1) node = peerOf(field)
    else if (field.number === 2) sample.bytesPerSecond = field.uint()
    else if (field.number === 3) sample.isMeasured = field.bool()
    else if (field.number === 4) sample.endMs = nowMs - field.uint()
    else if (field.number === 5) sample.durationMs = Math.max(1, field.uint())
    else if (field.number === 6) against = peerOf(field)
    else if (field.number === 7) sample.isFaster = field.bool()
    else if (field.number === 8) sample.besideRate = field.uint()
  })
  if (node === undefined) throw new StarlingError('WIRE_MALFORMED', 'a rate names no node')
  return { ...sample, node, against }
}

function peerOf(field: Field): PeerId {
  return peerIdFromPublicKey(field.fixedBytes(publicKeySizeBytes))
}
