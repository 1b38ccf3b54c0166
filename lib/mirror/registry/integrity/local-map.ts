import { createCipheriv, createHash } from 'node:crypto'
import { crc32 } from 'node:zlib'
import {
  type ChunkMap,
  ChunkMapBuilder,
  decodeChunkMap,
  encodeChunkMap,
  isMappable,
  verifiesRanges,
} from '../../../base/core/chunk-map.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { FieldWriter, readVersioned } from '../../../base/core/wire.ts'
import { hasHardwareAes } from '../../../base/system/cpu-features.ts'

/** A holder checks its own bytes in blocks of this size. */
export const blockSizeBytes = 256 * 2 ** 10

/**
 * The checksums of a local blob: 32 bits per block, plus the chunk map if the blob has one. They detect
 * accidental damage only, and miss one error in 2^32.
 */
export interface LocalMap {
  readonly digest: Digest
  readonly map?: ChunkMap
  /** The algorithm that computed `blocks`. Every CPU can verify both, so a map stays valid on another machine. */
  readonly sums: ChecksumAlgorithm
  readonly blocks: Uint32Array
  /** `BlobHandle.stamp` of the file when it was read, or `arrivalStamp` if the checksums are older than the file. */
  readonly stamp: string
}

/** No file has this stamp, so versions that do not know it hash the blob again. */
export const arrivalStamp = (sizeBytes: number): string => `arrived ${sizeBytes}`

export function blocksIn(sizeBytes: number): number {
  return Math.ceil(sizeBytes / blockSizeBytes)
}

export type ChecksumAlgorithm = 'gmac' | 'crc32'

/** GMAC with a fixed key costs two thirds of CRC-32 with AES instructions, and seven times as much without them. */
const fastestAlgorithm: ChecksumAlgorithm = hasHardwareAes ? 'gmac' : 'crc32'

/** The running checksum of one block. */
interface Checksum {
  update(bytes: Uint8Array): void
  finish(): number
}

const gmacKey = Buffer.alloc(16)
const gmacNonce = Buffer.alloc(12)

const startChecksum: Record<ChecksumAlgorithm, () => Checksum> = {
  gmac() {
    const gmac = createCipheriv('aes-128-gcm', gmacKey, gmacNonce)
    return {
      update: (bytes) => gmac.setAAD(bytes),
      finish() {
        gmac.final()
        return gmac.getAuthTag().readUInt32LE()
      },
    }
  },
  crc32() {
    let sum = 0
    return {
      update(bytes) {
        sum = crc32(bytes, sum)
      },
      finish: () => sum,
    }
  },
}

/** The number of bytes before the first corrupt block. `offset` must be at a block boundary. */
export function validPrefixLength(local: LocalMap, offset: number, bytes: Uint8Array): number {
  for (let at = 0; at < bytes.length; at += blockSizeBytes) {
    const checksum = startChecksum[local.sums]()
    checksum.update(bytes.subarray(at, at + blockSizeBytes))
    if (checksum.finish() !== local.blocks[(offset + at) / blockSizeBytes]) return at
  }
  return bytes.length
}

/** Both verify the digest. `map` hashes the data a second time, for the pieces that verify ranges. */
export type Proof = 'map' | 'digest'

/** Computes the block checksums of a blob from its bytes in order. */
export class BlockSums {
  readonly #blocks: number[] = []
  readonly #sums: ChecksumAlgorithm
  #checksum: Checksum
  #fill = 0

  constructor(sums = fastestAlgorithm) {
    this.#sums = sums
    this.#checksum = startChecksum[sums]()
  }

  update(chunk: Uint8Array): void {
    for (let offset = 0; offset < chunk.length;) {
      const part = chunk.subarray(offset, offset + blockSizeBytes - this.#fill)
      this.#checksum.update(part)
      this.#fill += part.length
      offset += part.length
      if (this.#fill === blockSizeBytes) this.#endBlock()
    }
  }

  finish(): Pick<LocalMap, 'sums' | 'blocks'> {
    if (this.#fill > 0) this.#endBlock()
    return { sums: this.#sums, blocks: Uint32Array.from(this.#blocks) }
  }

  #endBlock(): void {
    this.#blocks.push(this.#checksum.finish())
    this.#checksum = startChecksum[this.#sums]()
    this.#fill = 0
  }
}

/** Makes a local map from the bytes of a blob in order. */
export class LocalMapBuilder {
  readonly #digest: Digest
  readonly #stamp: string
  readonly #map: ChunkMapBuilder
  readonly #blocks: BlockSums

  constructor(digest: Digest, stamp: string, proof: Proof = 'map', sums = fastestAlgorithm) {
    this.#digest = digest
    this.#stamp = stamp
    this.#blocks = new BlockSums(sums)
    this.#map = new ChunkMapBuilder(digest, proof === 'map')
  }

  update(chunk: Uint8Array): void {
    this.#map.update(chunk)
    this.#blocks.update(chunk)
  }

  /** Undefined if the data does not match the digest. */
  finish(): LocalMap | undefined {
    const known = { digest: this.#digest, ...this.#blocks.finish(), stamp: this.#stamp }
    const map = this.#map.finish()
    return map && { ...known, ...(isMappable(map.sizeBytes) && { map }) }
  }
}

const checksumSizeBytes = 32

/** The form on disk: SHA-256 of the rest, then the rest. */
export function encodeLocalMap({ map, sums, blocks, stamp }: Omit<LocalMap, 'digest'>): Uint8Array {
  const bytes = Buffer.alloc(blocks.length * 4)
  for (const [index, sum] of blocks.entries()) bytes.writeUInt32LE(sum, index * 4)
  const body = new FieldWriter()
    // A map in field 1 must have pieces.
    .bytes(map && verifiesRanges(map) ? 1 : 5, map && encodeChunkMap(map))
    .string(2, stamp)
    .bytes(sums === 'gmac' ? 4 : 3, bytes)
    .finishVersioned()
  return Buffer.concat([createHash('sha256').update(body).digest(), body])
}

/** @throws StarlingError WIRE_MALFORMED */
export function decodeLocalMap(bytes: Uint8Array, digest: Digest): LocalMap {
  const body = bytes.subarray(checksumSizeBytes)
  const sum = createHash('sha256').update(body).digest()
  if (!sum.equals(bytes.subarray(0, checksumSizeBytes))) {
    throw new StarlingError('WIRE_MALFORMED', 'the checksum of the map is wrong')
  }
  let map: ChunkMap | undefined
  let stamp = ''
  let sums: ChecksumAlgorithm = 'crc32'
  let blockBytes = Buffer.alloc(0)
  readVersioned(body, (field) => {
    if (field.number === 1) map = decodeChunkMap(field.bytes(), digest)
    else if (field.number === 5) map = decodeChunkMap(field.bytes(), digest, false)
    else if (field.number === 2) stamp = field.string(64)
    else if (field.number === 3 || field.number === 4) {
      sums = field.number === 4 ? 'gmac' : 'crc32'
      blockBytes = Buffer.from(field.bytes())
    }
  })
  const wanted = map === undefined ? Math.floor(blockBytes.length / 4) : blocksIn(map.sizeBytes)
  if (blockBytes.length !== 4 * wanted || wanted === 0) {
    throw new StarlingError('WIRE_MALFORMED', 'the chunk map file is malformed')
  }
  const blocks = Uint32Array.from({ length: wanted }, (_, index) => blockBytes.readUInt32LE(index * 4))
  return { digest, ...(map && { map }), sums, blocks, stamp }
}
