import { createHash, type Hash } from 'node:crypto'
import { type Digest, digestFromBytes, digestSizeBytes, digestToBytes } from './digest.ts'
import { StarlingError } from './errors.ts'
import { FieldWriter, readVersioned } from './wire.ts'

/** Blobs are hashed in pieces of this size; the last one may be shorter. */
export const pieceSizeBytes = 2 ** 20
/** The limit on pieces. Blobs above 64 GiB have no map. */
const maxPieces = 65_536

/**
 * The hashes of a blob's pieces. Each piece has its own SHA-256, which verifies ranges, and the SHA-256 of the prefix
 * that it ends, which a single pass computes. Both must resist collisions, because nodes vote on maps. The last prefix
 * hash is the digest.
 */
export interface ChunkMap {
  readonly digest: Digest
  readonly sizeBytes: number
  /** Empty in a map for complete bodies only, which costs no more hashing than the digest. */
  readonly pieces: Uint8Array
  readonly prefixes: Uint8Array
}

export function verifiesRanges(map: ChunkMap): boolean {
  return map.pieces.length > 0
}

export function onlyPrefixes(map: ChunkMap): ChunkMap {
  return { ...map, pieces: new Uint8Array() }
}

export function pieceCount(sizeBytes: number): number {
  return Math.ceil(sizeBytes / pieceSizeBytes)
}

/** Whether a blob has a map: it needs more than one piece and at most 64 GiB. */
export function isMappable(sizeBytes: number): boolean {
  return sizeBytes > pieceSizeBytes && pieceCount(sizeBytes) <= maxPieces
}

/** Size of the largest encoded map of a blob of this size, with room for fields of later versions. */
export function maxChunkMapSizeBytes(sizeBytes: number): number {
  return 2 * digestSizeBytes * Math.min(maxPieces, pieceCount(sizeBytes)) + 1024
}

export function hashOfPiece(map: ChunkMap, index: number): Uint8Array {
  return map.pieces.subarray(index * digestSizeBytes, (index + 1) * digestSizeBytes)
}

export function hashOfPrefix(map: ChunkMap, index: number): Uint8Array {
  return map.prefixes.subarray(index * digestSizeBytes, (index + 1) * digestSizeBytes)
}

export function encodeChunkMap(map: ChunkMap): Uint8Array {
  return new FieldWriter()
    .bytes(1, digestToBytes(map.digest))
    .uint(2, map.sizeBytes)
    .bytes(3, map.pieces)
    .bytes(4, map.prefixes)
    .finishVersioned()
}

/** @throws StarlingError WIRE_MALFORMED if the data is not a map of this digest */
export function decodeChunkMap(bytes: Uint8Array, digest: Digest, needsPieces = true): ChunkMap {
  let named: Uint8Array | undefined
  let sizeBytes = 0
  let pieces = new Uint8Array()
  let prefixes = new Uint8Array()
  readVersioned(bytes, (field) => {
    if (field.number === 1) named = field.fixedBytes(digestSizeBytes)
    else if (field.number === 2) sizeBytes = field.uint()
    else if (field.number === 3) pieces = new Uint8Array(field.bytes())
    else if (field.number === 4) prefixes = new Uint8Array(field.bytes())
  })
  const length = pieceCount(sizeBytes) * digestSizeBytes
  const piecesFit = pieces.length === length || (!needsPieces && pieces.length === 0)
  const fits = isMappable(sizeBytes) && piecesFit && prefixes.length === length
  if (named === undefined || !fits) throw new StarlingError('WIRE_MALFORMED', 'the chunk map is malformed')
  const last = prefixes.subarray(length - digestSizeBytes)
  if (digestFromBytes(named) !== digest || digestFromBytes(last) !== digest) {
    throw new StarlingError('WIRE_MALFORMED', `the chunk map is not one of ${digest}`)
  }
  return { digest, sizeBytes, pieces, prefixes }
}

/** Two maps are equal exactly if their keys are. */
export function chunkMapKey(map: ChunkMap): string {
  return createHash('sha256').update(encodeChunkMap(map)).digest('hex')
}

/** Builds a chunk map from a blob's data, in order. */
export class ChunkMapBuilder {
  readonly #digest: Digest
  readonly #hashesPieces: boolean
  readonly #whole = createHash('sha256')
  readonly #pieces: Uint8Array[] = []
  readonly #prefixes: Uint8Array[] = []
  #piece: Hash | undefined
  #sizeBytes = 0

  constructor(digest: Digest, hashesPieces = true) {
    this.#hashesPieces = hashesPieces
    this.#digest = digest
  }

  update(chunk: Uint8Array): void {
    for (let offset = 0; offset < chunk.length;) {
      const left = pieceSizeBytes - (this.#sizeBytes % pieceSizeBytes)
      const part = chunk.subarray(offset, offset + left)
      if (this.#hashesPieces) this.#piece ??= createHash('sha256')
      this.#piece?.update(part)
      this.#whole.update(part)
      offset += part.length
      this.#sizeBytes += part.length
      if (part.length === left) this.#endPiece()
    }
  }

  /** Call once, after the last byte. Returns undefined on a digest mismatch. */
  finish(): ChunkMap | undefined {
    if (this.#sizeBytes % pieceSizeBytes > 0) this.#endPiece()
    if (digestFromBytes(this.#whole.digest()) !== this.#digest) return undefined
    return {
      digest: this.#digest,
      sizeBytes: this.#sizeBytes,
      pieces: new Uint8Array(Buffer.concat(this.#pieces)),
      prefixes: new Uint8Array(Buffer.concat(this.#prefixes)),
    }
  }

  #endPiece(): void {
    if (this.#piece !== undefined) this.#pieces.push(this.#piece.digest())
    this.#prefixes.push(this.#whole.copy().digest())
    this.#piece = undefined
  }
}
