import { readFile } from 'node:fs/promises'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { systemErrorCode } from '../../base/core/errors.ts'
import { replaceFile } from '../../base/system/replace-file.ts'

/** The persisted import result for one file. */
export interface FileRecord {
  readonly sizeBytes: number
  readonly mtimeMs: number
  /** Hexadecimal hash of the file, or undefined if it was not read completely. */
  readonly sha256: string | undefined
  readonly images: readonly { readonly name: string; readonly digest: Digest }[]
  /** Listed references that no node has yet. */
  readonly waiting?: readonly { readonly name: string; readonly reason: string }[] | undefined
  /** A one-line error message if the file was rejected. */
  readonly problem: string | undefined
}

export type FolderState = ReadonlyMap<string, FileRecord>

const maxStateBytes = 64 * 2 ** 20
/**
 * The importer's version. Increment it when adding a format, so that rejected files are retried. Before version 3, the
 * newest file replaced images of the same name even for other platforms.
 */
const reader = 3

/** Drops unreadable records and sets `damaged`, which causes their files to be imported again. */
export async function readState(file: string): Promise<{ state: FolderState; damaged: boolean }> {
  try {
    const text = await readFile(file, 'utf8')
    if (text.length > maxStateBytes) return { state: new Map(), damaged: true }
    const parsed = JSON.parse(text) as { version?: unknown; reader?: unknown; files?: unknown }
    const { version, files } = parsed
    if (version !== 1 || typeof files !== 'object' || files === null)
      return { state: new Map(), damaged: true }
    const entries = Object.entries(files)
    const good = entries.filter((entry): entry is [string, FileRecord] => isRecord(entry[1]))
    const useful = good.filter(([, { problem }]) => problem === undefined || parsed.reader === reader)
    const state = parsed.reader === reader ? new Map(useful) : withNamesToJoin(useful)
    return { state, damaged: good.length !== entries.length }
  } catch (error) {
    return { state: new Map(), damaged: systemErrorCode(error) !== 'ENOENT' }
  }
}

/** Replaces the state file atomically. */
export async function writeState(file: string, state: FolderState): Promise<void> {
  await replaceFile(file, `${JSON.stringify({ version: 1, reader, files: Object.fromEntries(state) })}\n`)
}

/** Migrates older state: marks files with conflicting image names as modified, so that their platforms get merged. */
function withNamesToJoin(files: readonly (readonly [string, FileRecord])[]): Map<string, FileRecord> {
  const images = files.flatMap(([, record]) => record.images)
  const digests = new Map<string, Digest>()
  const shared = new Set<string>()
  for (const { name, digest } of images) {
    if ((digests.get(name) ?? digest) !== digest) shared.add(name)
    digests.set(name, digest)
  }
  return new Map(
    files.map(([file, record]) => {
      const isShared = record.images.some(({ name }) => shared.has(name))
      return [file, isShared ? { ...record, mtimeMs: 0 } : record]
    }),
  )
}

function isRecord(value: unknown): value is FileRecord {
  const { sizeBytes, mtimeMs, sha256, images, waiting = [], problem } = (value ?? {}) as Partial<FileRecord>
  return (
    typeof sizeBytes === 'number' &&
    typeof mtimeMs === 'number' &&
    (sha256 === undefined || typeof sha256 === 'string') &&
    (problem === undefined || typeof problem === 'string') &&
    Array.isArray(waiting) &&
    waiting.every((one) => typeof one?.name === 'string' && typeof one?.reason === 'string') &&
    Array.isArray(images) &&
    images.every((image) => typeof image?.name === 'string' && isDigest(String(image?.digest)))
  )
}
