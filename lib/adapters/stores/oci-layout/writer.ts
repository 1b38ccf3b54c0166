import { createHash, randomBytes } from 'node:crypto'
import { mkdir, open, readFile, rename, rm, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type Digest, digestFromBytes, isDigest, parseDigest } from '../../../base/core/digest.ts'
import { StarlingError, succeeds, systemErrorCode } from '../../../base/core/errors.ts'
import type { StoredBlob } from '../../../base/core/image-writer.ts'
import { mediaTypes } from '../../../base/core/media-types.ts'
import { parseReference } from '../../../base/core/reference.ts'
import { syncFolder } from '../../../base/system/replace-file.ts'
import { TaskQueue } from '../../../base/system/task-queue.ts'
import { blobPath, blobsFolder } from '../content-folder.ts'
import { nameAnnotations, nameOf, parseJson } from './layout.ts'

/** The target of an image name (OCI image specification, "Content Descriptors"). */
export interface ImageDescriptor {
  readonly mediaType: string
  readonly digest: Digest
  readonly size: number
}

export interface AnnotatedImage {
  readonly name: string
  readonly descriptor: ImageDescriptor
  readonly annotations?: Readonly<Record<string, string>>
}

interface IndexDocument {
  manifests: { annotations?: unknown }[]
  [key: string]: unknown
}

/**
 * Writes an OCI image layout. Each file is replaced atomically by write, fsync and rename. Use only one writer per
 * directory, because index.json is not locked.
 */
export class LayoutWriter {
  readonly #path: string
  readonly #updates = new TaskQueue()

  private constructor(path: string) {
    this.#path = path
  }

  /**
   * Creates the layout if it does not exist.
   * @throws StarlingError DISK_FULL, STORE_UNAVAILABLE
   */
  static async open(path: string): Promise<LayoutWriter> {
    const writer = new LayoutWriter(path)
    await asStoreError(path, async () => {
      await mkdir(blobsFolder(path), { recursive: true })
      await mkdir(join(path, 'ingest'), { recursive: true })
      const marker = join(path, 'oci-layout')
      const index = join(path, 'index.json')
      if (!(await succeeds(stat(index)))) await writer.#replace(index, indexText({ manifests: [] }))
      if (!(await succeeds(stat(marker))))
        await writer.#replace(marker, JSON.stringify({ imageLayoutVersion: '1.0.0' }))
    })
    return writer
  }

  /**
   * Stores a blob and returns its size. If the blob exists, `source` is not read. A failure leaves no partial file.
   * @throws StarlingError STORE_INVALID on a digest mismatch, DISK_FULL, STORE_UNAVAILABLE
   */
  async addBlob(source: Uint8Array | AsyncIterable<Uint8Array>, digest: Digest): Promise<number> {
    parseDigest(digest)
    const file = blobPath(this.#path, digest)
    return asStoreError(file, async () => {
      const present = await stat(file).catch(() => undefined)
      if (present?.isFile()) return present.size
      const { sizeBytes } = await writeAtomically(join(this.#path, 'ingest'), source, (actual) => {
        if (actual === digest) return file
        throw new StarlingError('STORE_INVALID', `digest mismatch: expected ${digest}, got ${actual}`)
      })
      await syncFolder(dirname(file))
      return sizeBytes
    })
  }

  /**
   * Creates or replaces image names atomically.
   * @throws StarlingError REFERENCE_INVALID, DISK_FULL, STORE_UNAVAILABLE
   */
  async putImages(images: readonly AnnotatedImage[]): Promise<void> {
    const entries = images.map(({ name, descriptor, annotations }) => {
      const { tag } = parseReference(name)
      const { mediaType, digest, size } = descriptor
      parseDigest(digest)
      const names = {
        [nameAnnotations.containerd]: name,
        ...(tag === undefined ? {} : { [nameAnnotations.oci]: tag }),
      }
      return { mediaType, digest, size, annotations: { ...annotations, ...names } }
    })
    const named = new Set<string | undefined>(images.map(({ name }) => name))
    await this.#update((manifests) => [
      ...manifests.filter((entry) => !named.has(nameOf(entry?.annotations))),
      ...entries,
    ])
  }

  /** Updates an image's annotations; an undefined value removes one. Returns false if the image does not exist. */
  async annotateImage(name: string, changes: Readonly<Record<string, string | undefined>>): Promise<boolean> {
    let found = false
    await this.#update((manifests) =>
      manifests.map((entry) => {
        if (nameOf(entry?.annotations) !== name) return entry
        found = true
        const merged = { ...(entry.annotations as Record<string, string | undefined>), ...changes }
        const kept = Object.entries(merged).filter(([, value]) => value !== undefined)
        return { ...entry, annotations: Object.fromEntries(kept) }
      }),
    )
    return found
  }

  /** Returns the index.json entries that have a SHA-256 digest, with their string annotations. */
  async entries(): Promise<readonly { digest: Digest; annotations: Readonly<Record<string, string>> }[]> {
    const file = join(this.#path, 'index.json')
    const { manifests } = await asStoreError(file, async () => parseIndex(await readFile(file, 'utf8'), file))
    return manifests.flatMap((entry) => {
      const digest = String((entry as { digest?: unknown } | null)?.digest)
      if (!isDigest(digest)) return []
      const texts = Object.entries(entry.annotations ?? {}).filter(([, value]) => typeof value === 'string')
      return [{ digest, annotations: Object.fromEntries(texts) as Record<string, string> }]
    })
  }

  /** Removes the image name but keeps its blobs. */
  async removeImage(name: string): Promise<void> {
    await this.#update((manifests) => manifests.filter((entry) => nameOf(entry?.annotations) !== name))
  }

  /** Deletes a blob if it exists. */
  async removeBlob(digest: Digest): Promise<void> {
    await rm(blobPath(this.#path, parseDigest(digest)), { force: true })
  }

  /** Serializes updates to index.json and preserves its other fields. */
  #update(change: (manifests: IndexDocument['manifests']) => IndexDocument['manifests']): Promise<void> {
    const file = join(this.#path, 'index.json')
    return this.#updates.run(() =>
      asStoreError(file, async () => {
        const document = parseIndex(await readFile(file, 'utf8'), file)
        await this.#replace(file, indexText({ ...document, manifests: change(document.manifests) }))
      }),
    )
  }

  async #replace(file: string, text: string): Promise<void> {
    await writeAtomically(join(this.#path, 'ingest'), Buffer.from(text), () => file)
    await syncFolder(dirname(file))
  }
}

/** Writes a temporary file in `folder`, and moves it to the path for its digest. A failure leaves no partial file. */
export async function writeAtomically(
  folder: string,
  source: Uint8Array | AsyncIterable<Uint8Array>,
  pathOf: (digest: Digest) => string,
): Promise<StoredBlob> {
  const temporaryPath = join(folder, `new-${randomBytes(6).toString('hex')}`)
  const hash = createHash('sha256')
  let sizeBytes = 0
  try {
    await using handle = await open(temporaryPath, 'wx', 0o644)
    for await (const piece of source instanceof Uint8Array ? [source] : source) {
      hash.update(piece)
      sizeBytes += piece.length
      await handle.writeFile(piece)
    }
    await handle.sync()
    const digest = digestFromBytes(hash.digest())
    await rename(temporaryPath, pathOf(digest))
    return { digest, sizeBytes }
  } catch (error) {
    await rm(temporaryPath, { force: true })
    throw error
  }
}

function indexText(document: IndexDocument): string {
  const { manifests, ...rest } = document
  return JSON.stringify({ schemaVersion: 2, mediaType: mediaTypes.ociIndex, ...rest, manifests })
}

function parseIndex(text: string, file: string): IndexDocument {
  const document = parseJson(text, file)
  if (Array.isArray((document as IndexDocument | null | undefined)?.manifests))
    return document as IndexDocument
  throw new StarlingError('STORE_INVALID', `${file} is not a valid image index and was left unchanged`)
}

export async function asStoreError<T>(file: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    const code = systemErrorCode(error)
    if (error instanceof StarlingError || code === undefined) throw error
    if (code === 'ENOSPC' || code === 'EDQUOT' || code === 'EFBIG') {
      throw new StarlingError('DISK_FULL', `no disk space left to write ${file}`, {
        hint: 'free some space',
        cause: error,
      })
    }
    throw new StarlingError('STORE_UNAVAILABLE', `${file} cannot be written: ${code}`, { cause: error })
  }
}
