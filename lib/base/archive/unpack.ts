import { pipeline, Readable, type Transform } from 'node:stream'
import { createGunzip, createZstdDecompress } from 'node:zlib'
import { describeError, StarlingError, systemErrorCode } from '../core/errors.ts'
import { invalidArchive } from './archive-error.ts'
import type { ArchiveSource } from './archive-file.ts'
import { unpackBzip2 } from './bzip2.ts'
import { type Compression, compressionOf, compressionOfName, headBytes } from './compression.ts'
import { unpackLz4 } from './lz4.ts'
import { unpackXz } from './xz.ts'

/** An archive that exceeds both limits is rejected as a decompression bomb. */
const expansionLimits = { freeBytes: 2 ** 30, maxRatio: 200 } as const

/**
 * Yields the decompressed tar. The compression is detected from the content, not from the file name.
 * @throws StarlingError ARCHIVE_INVALID with the offset in the file
 */
export async function* unpackArchive(file: ArchiveSource): AsyncGenerator<Uint8Array> {
  const compression = compressionOf(await file.peek(headBytes), file.path)
  if (compression === undefined) {
    const claimed = compressionOfName(file.path)
    const claim = claimed === undefined || claimed === 'none' ? '' : ` or ${claimed} data`
    throw invalidArchive(
      file.path,
      'not-an-archive',
      `not a tar archive${claim}: unrecognized file signature at byte 0`,
    )
  }
  let unpackedBytes = 0
  try {
    for await (const piece of decoderOf(compression, file)) {
      unpackedBytes += piece.length
      const { freeBytes, maxRatio } = expansionLimits
      if (unpackedBytes > freeBytes && unpackedBytes > file.position * maxRatio) {
        throw invalidArchive(
          file.path,
          'too-large',
          `the archive expands to more than ${maxRatio} times its size, at byte ${file.position}`,
          'if this is expected, import it uncompressed',
        )
      }
      yield piece
    }
  } catch (error) {
    if (error instanceof StarlingError || /^E[A-Z]+$/.test(systemErrorCode(error) ?? '')) throw error
    const why = describeError(error)
    const isTruncated = /unexpected end/i.test(why)
    const what = isTruncated ? 'it is truncated' : why
    throw invalidArchive(
      file.path,
      isTruncated ? 'truncated' : 'corrupt-compression',
      `the ${compression} data cannot be unpacked: ${what}, near byte ${file.position}`,
      undefined,
      error,
    )
  }
}

function decoderOf(compression: Compression, file: ArchiveSource): AsyncIterable<Uint8Array> {
  switch (compression) {
    case 'none':
      return file.pieces()
    case 'gzip':
      return through(file.pieces(), createGunzip({ chunkSize: 2 ** 16 }))
    case 'zstd':
      return through(file.pieces(), createZstdDecompress({ chunkSize: 2 ** 16 }))
    case 'bzip2':
      return unpackBzip2(file)
    case 'lz4':
      return unpackLz4(file.pieces())
    case 'xz':
      return unpackXz(file.pieces())
  }
}

function through(source: AsyncIterable<Uint8Array>, decoder: Transform): AsyncIterable<Uint8Array> {
  // Errors from either stream surface when the decoder is read.
  pipeline(Readable.from(source, { highWaterMark: 1 }), decoder, () => {})
  return decoder
}
