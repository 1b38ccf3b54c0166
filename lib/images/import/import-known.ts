import { ArchiveFile } from '../../base/archive/archive-file.ts'
import type { ImportProgress } from '../../base/archive/import-archive.ts'
import type { NamedDigest } from '../../base/archive/plan-images.ts'
import { describeError, type ErrorCode, StarlingError } from '../../base/core/errors.ts'
import { type ImportFileJob, importFile, nameStored } from './import-file.ts'
import { type ImportedList, type ImportListJob, importList } from './import-list.ts'
import { isReferenceList, rejectEscapingLink } from './reference-list.ts'

/** A job for one archive or reference list in the images directory. */
export interface ImportJob extends ImportFileJob, ImportListJob {
  readonly known: readonly KnownContent[]
}

/** The result of an earlier import, identified by the file's hash. */
export interface KnownContent {
  /** SHA-256, hexadecimal. */
  readonly sha256: string
  /** Empty if the file was rejected. */
  readonly images: readonly NamedDigest[]
}

export type FileOutcome =
  | ({ readonly type: 'imported'; readonly sha256: string } & ImportedList)
  /** The same content was imported before, and its images are still in the store. */
  | { readonly type: 'unchanged'; readonly sha256: string }
  /** `sha256` is undefined if the file is unreadable or too large to hash. */
  | { readonly type: 'refused'; readonly problem: string; readonly sha256: string | undefined }

/** Errors caused by the file itself, which a retry cannot fix. */
const refusals: ReadonlySet<ErrorCode> = new Set(['ARCHIVE_INVALID', 'REFERENCE_INVALID'])

/** Larger rejected files are not hashed, to avoid delaying other imports. Size and mtime still reveal changes. */
const maxRefusedBytes = 2 ** 30

/**
 * Imports a file unless its hash matches an earlier import. An invalid file yields the outcome `refused` instead of an
 * exception.
 * @throws StarlingError STORE_UNAVAILABLE, DISK_FULL
 */
export async function importUnlessKnown(
  job: ImportJob,
  onProgress: (progress: ImportProgress) => void,
): Promise<FileOutcome> {
  try {
    if (isReferenceList(job.path)) await rejectEscapingLink(job.path)
    if (job.known.length > 0) {
      const sha256 = await hashFile(job.path)
      const same = job.known.find((content) => content.sha256 === sha256)
      if (same !== undefined && (await nameStored(same.images, job))) return { type: 'unchanged', sha256 }
    }
    if (isReferenceList(job.path)) {
      const sha256 = await hashFile(job.path)
      return { type: 'imported', ...(await importList(job, onProgress)), sha256 }
    }
    const { images, sha256 } = await importFile(job, onProgress)
    return { type: 'imported', images, sha256, waiting: [] }
  } catch (error) {
    if (!(error instanceof StarlingError) || !refusals.has(error.code)) throw error
    const sha256 = await hashFile(job.path, maxRefusedBytes).catch(() => undefined)
    return { type: 'refused', problem: describeError(error), sha256 }
  }
}

async function hashFile(path: string): Promise<string>
async function hashFile(path: string, maxBytes: number): Promise<string | undefined>
async function hashFile(path: string, maxBytes = Number.POSITIVE_INFINITY): Promise<string | undefined> {
  await using file = await ArchiveFile.open(path)
  return file.sizeBytes > maxBytes ? undefined : await file.finish()
}
