import { pipeline, Readable } from 'node:stream'
import { extract } from 'tar-stream'
import type { ErrorReason } from '../core/error-reason.ts'
import { StarlingError } from '../core/errors.ts'
import { invalidArchive, quoteName } from './archive-error.ts'
import type { ArchiveSource } from './archive-file.ts'
import { badNameReason, entryName, linkTarget } from './entry-name.ts'
import { unpackArchive } from './unpack.ts'

/** Limits the memory that a malicious archive can consume. Real archives have far fewer entries. */
const maxEntries = 50_000

export interface TarFile {
  readonly type: 'file'
  readonly name: string
  readonly sizeBytes: number
  /** Byte offset of the entry's data in the decompressed tar. */
  readonly offset: number
  /** Must be fully consumed before the next entry is requested. */
  readonly bytes: AsyncIterable<Uint8Array>
}

export type TarEntry =
  TarFile | { readonly type: 'link'; readonly name: string; readonly target: string; readonly offset: number }

/**
 * Yields the files and links of an archive in order, skipping directories.
 * @throws StarlingError ARCHIVE_INVALID for a malformed or unsafe entry, with its offset in the decompressed tar
 */
export async function* tarEntries(file: ArchiveSource): AsyncGenerator<TarEntry> {
  const tar = extract()
  const failure: Failure = { unpackedBytes: 0 }
  pipeline(Readable.from(trackFailure(unpackArchive(file), failure), { highWaterMark: 1 }), tar, () => {})
  let next = 0
  let count = 0
  const explain = (error: unknown): unknown => {
    const cause = failure.error ?? error
    if (cause instanceof StarlingError || failure.error !== undefined) return cause
    const { unpackedBytes } = failure
    const isTruncated = /unexpected end/i.test(String(error))
    const why = isTruncated
      ? `it is truncated: it ends at byte ${unpackedBytes}${unpackedBytes < next ? `, within an entry up to byte ${next}` : ''}`
      : `an entry is malformed, at byte ${next}`
    return invalidArchive(
      file.path,
      isTruncated ? 'truncated' : 'malformed-entry',
      `the tar cannot be read: ${why}`,
      undefined,
      error,
    )
  }
  try {
    for await (const source of tar) {
      const { header } = source
      const offset = header.byteOffset ?? next
      const sizeBytes = header.size ?? 0
      next = offset + Math.ceil(sizeBytes / 512) * 512
      const refuse = (reason: ErrorReason, why: string): never => {
        throw invalidArchive(
          file.path,
          reason,
          `the entry ${quoteName(header.name)} cannot be used: ${why}, at byte ${offset} of the tar`,
        )
      }
      count += 1
      if (count > maxEntries) refuse('too-many', `the archive has more than ${maxEntries} entries`)
      if (!Number.isSafeInteger(sizeBytes) || sizeBytes < 0) refuse('malformed-entry', 'its size is invalid')
      const problem = badNameReason(header.name)
      if (problem !== undefined) refuse(problem.reason, problem.text)
      const name = entryName(header.name)
      if (header.type === 'file' || header.type === 'contiguous-file') {
        yield { type: 'file', name, sizeBytes, offset, bytes: translateErrors(source, explain) }
        continue
      }
      source.resume()
      if (header.type === 'symlink' || header.type === 'link') {
        const to = header.linkname ?? ''
        const target = header.type === 'link' ? hardTarget(to) : linkTarget(name, to)
        yield {
          type: 'link',
          name,
          offset,
          target: target ?? refuse('escaping-link', `it links to ${quoteName(to)}, out of the archive`),
        }
      } else if (header.type !== 'directory') refuse('special-file', `it is ${kindOf(header.type)}`)
    }
    // Only the tar's final empty block shows that a stream did not break between two entries.
    if (file.sizeBytes === 0 && failure.unpackedBytes <= next) throw new Error('unexpected end of data')
  } catch (error) {
    throw explain(error)
  }
}

/** Yields the data of an entry, translating stream errors to archive errors. */
async function* translateErrors(
  bytes: AsyncIterable<Uint8Array>,
  explain: (error: unknown) => unknown,
): AsyncGenerator<Uint8Array> {
  try {
    yield* bytes
  } catch (error) {
    throw explain(error)
  }
}

interface Failure {
  error?: unknown
  /** How far the tar was read. */
  unpackedBytes: number
}

/**
 * Forwards chunks and records the position and original error of a failure, because streams substitute their own
 * errors.
 */
async function* trackFailure(
  pieces: AsyncGenerator<Uint8Array>,
  failure: Failure,
): AsyncGenerator<Uint8Array> {
  try {
    for (;;) {
      const next = await pieces.next().catch((error: unknown) => {
        failure.error = error
        throw error
      })
      if (next.done === true) return
      failure.unpackedBytes += next.value.length
      yield next.value
    }
  } finally {
    await pieces.return(undefined)
  }
}

function hardTarget(target: string): string | undefined {
  return badNameReason(target) === undefined ? entryName(target) : undefined
}

function kindOf(type: string | null | undefined): string {
  return type === 'fifo' ? 'a named pipe' : /-device$/.test(type ?? '') ? 'a device' : 'of an unknown kind'
}
