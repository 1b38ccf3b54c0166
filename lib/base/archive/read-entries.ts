import { type Digest, isDigest } from '../core/digest.ts'
import type { ImportTransaction, StoredBlob } from '../core/image-writer.ts'
import { maxManifestSizeBytes } from '../core/media-types.ts'
import { invalidArchive, quoteName } from './archive-error.ts'
import type { ArchiveSource } from './archive-file.ts'
import { type TarFile, tarEntries } from './tar-entries.ts'

export interface ArchiveBlob extends StoredBlob {
  /** The leading bytes, used to detect the compression of a layer. */
  readonly head: Uint8Array
}

/** The entries of an archive. Metadata files are held in memory, and blob data is in the intake. */
export interface ArchiveEntries {
  /** Blobs by entry name. */
  readonly blobs: ReadonlyMap<string, ArchiveBlob>
  /** Link targets by entry name. */
  readonly links: ReadonlyMap<string, string>
  /** The contents of `oci-layout`, `index.json` and `manifest.json`, if present. */
  readonly documents: ReadonlyMap<string, Uint8Array>
}

const documentNames = new Set(['oci-layout', 'index.json', 'manifest.json'])
/** Legacy Docker metadata files, which are ignored. */
const unusedNames = /^repositories$|(?:^|\/)(?:VERSION|json)$/
const headBytes = 8
const maxLinkDepth = 8

/**
 * Reads an archive in one pass, in any entry order, and stores every file that may be a blob. Calls `onDocument` for
 * each metadata file.
 * @throws StarlingError ARCHIVE_INVALID, or any error from the intake
 */
export async function readEntries(
  file: ArchiveSource,
  transaction: ImportTransaction,
  onDocument: (name: string, bytes: Uint8Array) => void,
  signal?: AbortSignal,
): Promise<ArchiveEntries> {
  const blobs = new Map<string, ArchiveBlob>()
  const links = new Map<string, string>()
  const documents = new Map<string, Uint8Array>()
  for await (const entry of tarEntries(file)) {
    // An entry named by its digest may repeat, as when two images that share a layer were saved in sequence.
    const isSame = blobs.has(entry.name) && entry.type === 'file' && digestOf(entry.name) !== undefined
    if (!isSame && (blobs.has(entry.name) || links.has(entry.name) || documents.has(entry.name))) {
      throw invalidArchive(
        file.path,
        'duplicate',
        `the entry ${quoteName(entry.name)} occurs twice, at byte ${entry.offset} of the tar`,
      )
    }
    if (entry.type === 'link') links.set(entry.name, entry.target)
    else if (documentNames.has(entry.name)) {
      const bytes = await readDocument(file, entry)
      documents.set(entry.name, bytes)
      onDocument(entry.name, bytes)
    } else if (unusedNames.test(entry.name)) for await (const _ of entry.bytes);
    else blobs.set(entry.name, await storeBlob(file, entry, transaction, signal))
  }
  return { blobs, links, documents }
}

/** Finds a blob by entry name, following links. */
export function findBlob(entries: ArchiveEntries, name: string): ArchiveBlob | undefined {
  let path = name
  for (let depth = 0; depth < maxLinkDepth; depth += 1) {
    const target = entries.links.get(path)
    if (target === undefined) return entries.blobs.get(path)
    path = target
  }
  return undefined
}

async function readDocument(file: ArchiveSource, entry: TarFile): Promise<Uint8Array> {
  if (entry.sizeBytes > maxManifestSizeBytes) {
    throw invalidArchive(
      file.path,
      'too-large',
      `${entry.name} is larger than ${maxManifestSizeBytes} bytes, at byte ${entry.offset} of the tar`,
    )
  }
  return Buffer.concat(await Array.fromAsync(entry.bytes))
}

/** Extracts the digest from an entry name of the form `blobs/sha256/HEX`. */
function digestOf(name: string): Digest | undefined {
  const named = name.replace(/^blobs\/sha256\//, 'sha256:')
  return isDigest(named) ? named : undefined
}

async function storeBlob(
  file: ArchiveSource,
  entry: TarFile,
  transaction: ImportTransaction,
  signal: AbortSignal | undefined,
): Promise<ArchiveBlob> {
  const expected = digestOf(entry.name)
  const head = new Uint8Array(headBytes)
  let seen = 0
  const bytes = (async function* () {
    for await (const piece of entry.bytes) {
      signal?.throwIfAborted()
      if (seen < headBytes) head.set(piece.subarray(0, headBytes - seen), seen)
      seen += piece.length
      yield piece
    }
  })()
  const blob = await transaction.addBlob(bytes)
  if (expected !== undefined && blob.digest !== expected) {
    throw invalidArchive(
      file.path,
      'digest-mismatch',
      `the bytes of ${entry.name} have digest ${blob.digest}, at byte ${entry.offset} of the tar`,
    )
  }
  return { ...blob, head }
}
