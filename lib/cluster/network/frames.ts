import { StarlingError } from '../../base/core/errors.ts'

/** Length prefix of a frame: 4 bytes, big-endian. */
const frameHeaderSizeBytes = 4

/** Reserved length value that marks the end of a frame sequence. */
const endMark = 0xff_ff_ff_ff

/** Prefixes a frame body with its length. */
export function encodeFrame(body: Uint8Array): Uint8Array {
  const out = Buffer.allocUnsafe(frameHeaderSizeBytes + body.length)
  out.writeUInt32BE(body.length, 0)
  out.set(body, frameHeaderSizeBytes)
  return out
}

/** Encodes the end marker, which lets the receiver distinguish a complete stream from a truncated one. */
export function encodeEnd(): Uint8Array {
  const out = Buffer.allocUnsafe(frameHeaderSizeBytes)
  out.writeUInt32BE(endMark, 0)
  return out
}

/**
 * Validates the declared length before the body is buffered.
 * @throws StarlingError FRAME_TOO_LARGE
 */
function checkFrameSize(sizeBytes: number, maxFrameSizeBytes: number): void {
  if (sizeBytes <= maxFrameSizeBytes) return
  throw new StarlingError(
    'FRAME_TOO_LARGE',
    `frame of ${sizeBytes} bytes exceeds the limit of ${maxFrameSizeBytes} bytes`,
  )
}

export interface FrameDecoderOptions {
  readonly maxFrameSizeBytes: number
  /** Maximum combined size of all frames. */
  readonly maxTotalSizeBytes?: number
}

/**
 * Splits a byte stream into frames. It buffers at most one incomplete frame and rejects an oversized frame as soon as
 * its length prefix arrives.
 */
export class FrameDecoder {
  readonly #maxFrameSizeBytes: number
  readonly #maxTotalSizeBytes: number
  #chunks: Uint8Array[] = []
  #bufferedBytes = 0
  #totalBytes = 0
  #neededBytes = frameHeaderSizeBytes
  #bodyBytes: number | undefined
  #ended = false

  constructor(options: FrameDecoderOptions) {
    this.#maxFrameSizeBytes = options.maxFrameSizeBytes
    this.#maxTotalSizeBytes = options.maxTotalSizeBytes ?? Number.POSITIVE_INFINITY
  }

  /** Whether the end marker has been received. */
  get ended(): boolean {
    return this.#ended
  }

  /** Number of bytes received but not yet decoded. */
  get bufferedBytes(): number {
    return this.#bufferedBytes
  }

  /**
   * Appends a chunk and returns up to `limit` complete frames. The remainder stays buffered for the next call.
   * @throws StarlingError FRAME_TOO_LARGE, or WIRE_MALFORMED if data follows the end marker
   */
  push(chunk: Uint8Array, limit = Number.POSITIVE_INFINITY): Uint8Array[] {
    if (chunk.length > 0) {
      this.#chunks.push(chunk)
      this.#bufferedBytes += chunk.length
    }
    const frames: Uint8Array[] = []
    while (frames.length < limit && !this.#ended && this.#bufferedBytes >= this.#neededBytes) {
      if (this.#bodyBytes === undefined) this.#readHeader()
      else frames.push(this.#readBody(this.#bodyBytes))
    }
    if (this.#ended && this.#bufferedBytes > 0) {
      throw new StarlingError('WIRE_MALFORMED', 'unexpected data after the last frame')
    }
    return frames
  }

  /** Returns the bytes after the last decoded frame. The decoder must not be used afterwards. */
  takeRest(): Uint8Array {
    return this.#take(this.#bufferedBytes)
  }

  #readHeader(): void {
    const header = this.#take(frameHeaderSizeBytes)
    const length = Buffer.from(header.buffer, header.byteOffset, header.length).readUInt32BE(0)
    if (length === endMark) {
      this.#ended = true
      return
    }
    checkFrameSize(length, this.#maxFrameSizeBytes)
    this.#totalBytes += length
    if (this.#totalBytes > this.#maxTotalSizeBytes) {
      throw new StarlingError(
        'FRAME_TOO_LARGE',
        `total frame size exceeds the limit of ${this.#maxTotalSizeBytes} bytes`,
      )
    }
    this.#bodyBytes = length
    this.#neededBytes = length
  }

  #readBody(length: number): Uint8Array {
    this.#bodyBytes = undefined
    this.#neededBytes = frameHeaderSizeBytes
    // Copy the frame, so that retaining it does not retain the large receive buffer.
    return new Uint8Array(this.#take(length))
  }

  #take(count: number): Uint8Array {
    this.#bufferedBytes -= count
    const first = this.#chunks[0]
    if (first !== undefined && first.length >= count) {
      if (first.length === count) this.#chunks.shift()
      else this.#chunks[0] = first.subarray(count)
      return first.subarray(0, count)
    }
    const all = Buffer.concat(this.#chunks)
    this.#chunks = count < all.length ? [all.subarray(count)] : []
    return all.subarray(0, count)
  }
}
