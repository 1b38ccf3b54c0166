export type Compression = 'none' | 'gzip' | 'zstd' | 'bzip2' | 'lz4' | 'xz'

const endings: readonly (readonly [RegExp, Compression])[] = [
  [/\.tar$/i, 'none'],
  [/\.(?:gz|gzip|tgz|taz)$/i, 'gzip'],
  [/\.(?:zst|zstd|tzst)$/i, 'zstd'],
  [/\.(?:bz2|tbz2?)$/i, 'bzip2'],
  [/\.(?:lz4|tlz4)$/i, 'lz4'],
  [/\.(?:xz|txz)$/i, 'xz'],
]

const magics: readonly (readonly [Compression, readonly number[]])[] = [
  ['gzip', [0x1f, 0x8b]],
  ['zstd', [0x28, 0xb5, 0x2f, 0xfd]],
  ['bzip2', [0x42, 0x5a, 0x68]],
  ['lz4', [0x04, 0x22, 0x4d, 0x18]],
  ['xz', [0xfd, 0x37, 0x7a, 0x58, 0x5a, 0x00]],
]

/** Number of leading bytes needed to detect the file format. */
export const headBytes = 512

/** Infers the compression from the file extension. Returns undefined if it is not an archive extension. */
export function compressionOfName(name: string): Compression | undefined {
  return endings.find(([pattern]) => pattern.test(name))?.[1]
}

/** Detects the compression from the magic bytes. Returns undefined if the file is neither a tar nor compressed. */
export function compressionOf(head: Uint8Array, name: string): Compression | undefined {
  if (isSkippableFrame(head.subarray(0, 4))) return compressionOfName(name) === 'lz4' ? 'lz4' : 'zstd'
  const found = magics.find(([, magic]) => magic.every((byte, index) => head[index] === byte))
  if (found !== undefined) return found[0]
  return Buffer.from(head.subarray(257, 262)).toString('latin1') === 'ustar' ? 'none' : undefined
}

/** `pzstd` output starts with a skippable frame (RFC 8878). LZ4 uses the same magic number for its skippable frames. */
function isSkippableFrame([first = 0, ...rest]: Uint8Array): boolean {
  return first >> 4 === 5 && [0x2a, 0x4d, 0x18].every((byte, index) => rest[index] === byte)
}
