import { ReadableStream } from 'node:stream/web'
import xz from 'xz-decompress'

/** Messages for the decoder's error codes (xz-embedded, `enum xz_ret`). */
const reasons: Readonly<Record<string, string>> = {
  3: 'out of memory',
  4: 'it exceeds the memory limit of the decoder',
  6: 'it uses an unsupported filter or a checksum other than CRC: decompress it with xz -d',
  7: 'the data is damaged',
  8: 'unexpected end of file',
}

/**
 * Decompresses XZ streams and verifies their checksums. The dictionary (64 MiB for `xz -9`) is held in memory.
 * @throws Error on malformed input
 */
export async function* unpackXz(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* new xz.XzReadableStream(ReadableStream.from(pieces) as globalThis.ReadableStream<Uint8Array>)
  } catch (error) {
    const code = /failed with error code (\d+)/.exec(String(error))?.[1] ?? ''
    throw reasons[code] === undefined ? error : new Error(reasons[code], { cause: error })
  }
}
