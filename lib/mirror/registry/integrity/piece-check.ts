import { createHash, type Hash } from 'node:crypto'
import type { BodySpan } from '../../../base/core/byte-range.ts'
import { type ChunkMap, hashOfPiece, hashOfPrefix, pieceSizeBytes } from '../../../base/core/chunk-map.ts'
import type { CheckOutcome, ReceivedPiece, TransferCheck } from '../transfer/transfer-check.ts'

/** The bytes outside a range that complete its first and last pieces. */
export interface PieceEdges {
  /** From the start of the first piece to the first byte of the body. */
  readonly before: Uint8Array
  /** From the byte after the body to the end of its last piece. */
  readonly after: Uint8Array
}

/** The bytes around a body that are needed to check its first and its last piece; `end` is excluded. */
export function edgesOf(body: BodySpan): Record<'before' | 'after', { start: number; end: number }> {
  const first = body.start - (body.start % pieceSizeBytes)
  const last = Math.min(body.sizeBytes, (Math.floor(body.end / pieceSizeBytes) + 1) * pieceSizeBytes)
  return { before: { start: first, end: body.start }, after: { start: body.end + 1, end: last } }
}

/**
 * Withholds each piece until it matches the chunk map. A complete body needs only one running hash
 * (`ChunkMap.prefixes`), whose final value is the digest.
 */
export class PieceCheck implements TransferCheck {
  readonly checks = true
  readonly #body: BodySpan
  readonly #map: ChunkMap
  readonly #edges: PieceEdges
  readonly #isWhole: boolean
  /** The running hash as it was at the last boundary. */
  #before: Hash
  #hash: Hash
  #offset: number
  /** The received chunks of the current piece. */
  #held: Buffer[] = []

  constructor(body: BodySpan, map: ChunkMap, edges: PieceEdges) {
    this.#body = body
    this.#map = map
    this.#edges = edges
    this.#isWhole = body.start === 0 && body.end === body.sizeBytes - 1
    this.#offset = body.start
    this.#before = createHash('sha256').update(edges.before)
    this.#hash = this.#before.copy()
  }

  pass(chunk: Buffer): CheckOutcome {
    const free: Buffer[] = []
    for (let rest = chunk; rest.length > 0;) {
      const index = Math.floor(this.#offset / pieceSizeBytes)
      const left = Math.min((index + 1) * pieceSizeBytes, this.#body.end + 1) - this.#offset
      const part = rest.length <= left ? rest : rest.subarray(0, left)
      this.#hash.update(part)
      this.#held.push(part)
      this.#offset += part.length
      if (part.length < left) break
      if (this.#offset > this.#body.end) this.#hash.update(this.#edges.after)
      if (!this.#isValid(index)) return { free, ...this.#wrong(index, this.#receivedPiece(index)) }
      free.push(...this.#held)
      this.#held = []
      rest = rest.subarray(part.length)
    }
    return { free }
  }

  finish(): CheckOutcome {
    if (this.#offset > this.#body.end) return { free: [] }
    return { free: [], ...this.#wrong(Math.floor(this.#offset / pieceSizeBytes)) }
  }

  #wrong(index: number, piece?: ReceivedPiece): Pick<CheckOutcome, 'wrong'> {
    const from = Math.max(this.#body.start, index * pieceSizeBytes)
    this.#held = []
    this.#offset = from
    this.#hash = this.#before.copy()
    const reason = `piece ${index} does not match the chunk map`
    return { wrong: { from, reason, proven: false, piece } }
  }

  /** The hash of the current piece as received. Undefined if it includes separately fetched edges. */
  #receivedPiece(index: number): ReceivedPiece | undefined {
    const { before, after } = this.#edges
    const isFirst = index * pieceSizeBytes < this.#body.start && before.length > 0
    const isLast = this.#offset > this.#body.end && after.length > 0
    if (isFirst || isLast) return undefined
    const hash = createHash('sha256')
    for (const part of this.#held) hash.update(part)
    return { index, sha256: hash.digest() }
  }

  #isValid(index: number): boolean {
    const expected = this.#isWhole ? hashOfPrefix(this.#map, index) : hashOfPiece(this.#map, index)
    const isValid = this.#hash.copy().digest().equals(expected)
    if (!isValid) return false
    this.#before = this.#isWhole ? this.#hash.copy() : createHash('sha256')
    this.#hash = this.#before.copy()
    return true
  }
}
