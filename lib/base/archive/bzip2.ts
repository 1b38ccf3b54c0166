import Bunzip from 'seek-bzip'
import type { ArchiveSource } from './archive-file.ts'

const pieceBytes = 2 ** 20
/** A compressed block has at most 900,000 symbols of 20 bits, and their tables. */
const maxBlockBytes = 3 * 2 ** 20

/**
 * Decompresses concatenated bzip2 streams and verifies their checksums. At most one block (up to 46 MiB) is in memory.
 * The decoder is synchronous, so each block must have arrived before it starts.
 * @throws Error on malformed input
 */
export async function* unpackBzip2(source: ArchiveSource): AsyncGenerator<Uint8Array> {
  await source.prefetch(maxBlockBytes)
  let piece = source.nextSync()
  let at = 0
  const refill = (): boolean => {
    if (at === piece.length) {
      piece = source.nextSync()
      at = 0
    }
    return piece.length > 0
  }
  const input = {
    readByte(): number {
      if (!refill()) throw new Error('unexpected end of file')
      return piece[at++] ?? 0
    },
    read(buffer: Uint8Array, offset: number, length: number): number {
      for (let index = 0; index < length; index += 1) buffer[offset + index] = input.readByte()
      return length
    },
  }
  const full: Uint8Array[] = []
  let open = new Uint8Array(pieceBytes)
  let filled = 0
  const output = {
    writeByte(byte: number): void {
      open[filled++] = byte
      if (filled < pieceBytes) return
      full.push(open)
      open = new Uint8Array(pieceBytes)
      filled = 0
    },
  }
  const decoder = new Bunzip(input, output)
  for (;;) {
    await source.prefetch(maxBlockBytes)
    if (decoder._init_block()) {
      decoder._read_bunzip()
      yield* full.splice(0)
      continue
    }
    if (decoder.reader.read(32) >>> 0 !== decoder.streamCRC) throw new Error('checksum mismatch')
    if (!refill()) break
    decoder._start_bunzip(input, output)
  }
  if (filled > 0) yield open.subarray(0, filled)
}
