import { constants, type Stats, statSync } from 'node:fs'
import { type FileHandle, open, readdir, readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { forEachBounded } from '../../../base/core/bounded.ts'
import type { GrowingBlob, ListedDownload } from '../../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { createLru } from '../../../base/core/lru.ts'
import { blobPath, isAbsent, openFlags } from '../content-folder.ts'
import { watchIngest } from './ingest-watch.ts'

/** Maximum number of concurrent downloads to inspect. Each pull has about three. */
const maxIngests = 1024
const maxListed = 256
const maxRefs = 4096
const readConcurrency = 32
const maxTextSizeBytes = 1024

/** The facts about an ingest that never change. Containerd writes the size a moment after the digest. */
interface KnownIngest {
  readonly digest: Digest | 'none'
  sizeBytes?: number | undefined
  /** A listing has found the ingest's `data`. */
  isListed?: boolean
}

/** Ingests by their names. Entries never become stale, because a name is the hash of the ingest's `ref`. */
export const createKnownIngests = () => createLru<string, KnownIngest>(maxRefs)
export type KnownIngests = ReturnType<typeof createKnownIngests>

/**
 * Reads containerd's in-progress downloads (ingests) from `ingest/<sha256 of ref>/{ref,data,total}`. A commit renames
 * `data` into the blob directory, so open descriptors stay valid. An abort deletes it.
 */
export class IngestFolder {
  readonly contentPath: string
  readonly #known: KnownIngests
  readonly #reading = new Map<string, Promise<Digest | 'none'>>()

  /** @param known the readers of one store share it, so that each ingest's metadata is read once */
  constructor(contentPath: string, known = createKnownIngests()) {
    this.contentPath = contentPath
    this.#known = known
  }

  /**
   * Opens the in-progress download of a blob, or else the committed blob.
   * @throws a system error if the directory is unreadable
   */
  async open(digest: Digest): Promise<GrowingBlob | undefined> {
    const wanted = await this.#named(digest)
    const opened = await Promise.allSettled(wanted.map((id) => this.#openIngest(id, digest)))
    const files = opened.flatMap((one) => (one.status === 'fulfilled' ? (one.value ?? []) : []))
    const failed = opened.find((one) => one.status === 'rejected')
    // Several namespaces may be downloading the same blob. Use the most advanced download.
    const [best, ...others] = files.sort((a, b) => b.seenBytes - a.seenBytes)
    for (const other of failed === undefined ? others : files) await other.close()
    if (failed !== undefined) throw failed.reason
    return best ?? this.#openBlob(digest)
  }

  /** @throws a system error if the directory is unreadable */
  async downloads(): Promise<ListedDownload[]> {
    const found: ListedDownload[] = []
    const ingests = join(this.contentPath, 'ingest')
    const filesOf = (id: string) => [`${ingests}/${id}/data`, attemptFileIn(`${ingests}/${id}`)]
    const add = (id: string, [data, updated]: readonly (Stats | undefined)[]) => {
      const known = this.#known.get(id)
      if (known?.sizeBytes === undefined || known.digest === 'none' || data === undefined) return
      known.isListed = true
      // Containerd creates `data` last, so a newer `updatedat` marks a cancellation.
      if ((updated?.mtimeMs ?? 0) > data.mtimeMs) return
      found.push({ digest: known.digest, sizeBytes: known.sizeBytes, reachedBytes: data.size })
    }
    const unlisted: string[] = []
    for (const id of await this.#list())
      if (this.#known.get(id)?.isListed !== true) unlisted.push(id)
      else
        add(
          id,
          filesOf(id).map((path) => restat(path)),
        )
    await forEachBounded(unlisted, readConcurrency, async (id) => {
      if ((await this.#digestOf(id)) === 'none') return
      const [files] = await Promise.all([
        Promise.all(filesOf(id).map((path) => statOf(path))),
        this.#sizeOf(id),
      ])
      add(id, files)
    })
    return found.slice(0, maxListed)
  }

  /**
   * The file that receives the data of a writer's ref. Containerd prefixes the ref with its namespace and a number.
   * @throws a system error if the directory is unreadable
   */
  async dataPath(ref: string): Promise<string | undefined> {
    for (const id of await this.#list())
      if ((await this.#text(id, 'ref'))?.endsWith(`/${ref}`))
        return join(this.contentPath, 'ingest', id, 'data')
    return undefined
  }

  /** Finds the ingests for a digest. Reads run in parallel, because each incurs a scheduling delay on a busy host. */
  async #named(digest: Digest): Promise<string[]> {
    const ids = await this.#list()
    const wanted: string[] = []
    for (let first = 0; first < ids.length; first += readConcurrency) {
      const batch = ids.slice(first, first + readConcurrency)
      const digests = await Promise.all(batch.map((id) => this.#digestOf(id)))
      wanted.push(...batch.filter((_, index) => digests[index] === digest))
    }
    return wanted
  }

  async #list(): Promise<string[]> {
    const names = (await readdir(join(this.contentPath, 'ingest')).catch(ignoreAbsent)) ?? []
    return names.filter((name) => /^[0-9a-f]{64}$/.test(name)).slice(0, maxIngests)
  }

  /** Returns an ingest's digest. Concurrent callers share one read, because containerd requests several layers concurrently. */
  #digestOf(id: string): Digest | 'none' | Promise<Digest | 'none'> {
    const known = this.#known.get(id)?.digest ?? this.#reading.get(id)
    if (known !== undefined) return known
    const reading = this.#readDigest(id).finally(() => this.#reading.delete(id))
    this.#reading.set(id, reading)
    return reading
  }

  async #readDigest(id: string): Promise<Digest | 'none'> {
    const ref = await this.#text(id, 'ref')
    if (ref === undefined) return 'none'
    const named = /(?:^|[-/@])(sha256:[0-9a-f]{64})$/.exec(ref)?.[1] ?? ''
    const digest = isDigest(named) ? named : 'none'
    this.#known.set(id, { digest })
    return digest
  }

  /** Reads an ingest's metadata file. Returns undefined if it is missing, empty or oversized. */
  async #text(id: string, name: string): Promise<string | undefined> {
    const text = await readFile(join(this.contentPath, 'ingest', id, name), {
      encoding: 'utf8',
      flag: constants.O_RDONLY | constants.O_NOFOLLOW,
    }).catch(ignoreAbsent)
    return !text || text.length > maxTextSizeBytes ? undefined : text
  }

  async #sizeOf(id: string): Promise<number | undefined> {
    const known = this.#known.get(id)
    const total = known?.sizeBytes ?? Number(await this.#text(id, 'total'))
    const sizeBytes = Number.isSafeInteger(total) && total > 0 ? total : undefined
    if (known !== undefined) known.sizeBytes = sizeBytes
    return sizeBytes
  }

  async #openIngest(id: string, digest: Digest): Promise<IngestFile | undefined> {
    const path = join(this.contentPath, 'ingest', id, 'data')
    const [opened, size, attempt] = await Promise.allSettled([
      openIfExists(path),
      this.#sizeOf(id),
      attemptOf(path),
    ])
    if (opened.status === 'rejected') throw opened.reason
    const file = opened.value
    if (file === undefined) return undefined
    if (size.status === 'rejected') {
      await file.close()
      throw size.reason
    }
    const ingest = new IngestFile(file, {
      path,
      attemptMs: attempt.status === 'fulfilled' ? attempt.value : undefined,
      blobPath: blobPath(this.contentPath, digest),
      sizeBytes: size.value,
    })
    try {
      await ingest.look()
    } catch (error) {
      await file.close()
      throw error
    }
    return ingest
  }

  async #openBlob(digest: Digest): Promise<GrowingBlob | undefined> {
    const path = blobPath(this.contentPath, digest)
    const file = await openIfExists(path)
    if (file === undefined) return undefined
    return new IngestFile(file, { path: undefined, blobPath: path, sizeBytes: undefined })
  }
}

interface IngestParts {
  /** Undefined if the blob was already committed when it was opened. */
  readonly path: string | undefined
  readonly attemptMs?: number | undefined
  readonly blobPath: string
  readonly sizeBytes: number | undefined
}

class IngestFile implements GrowingBlob {
  readonly #file: FileHandle
  readonly #parts: IngestParts
  #seenBytes = 0
  #unwatch: (() => void) | undefined
  /** The last result, while a watch has reported no change since it was requested. */
  #current: ReturnType<GrowingBlob['look']> | undefined

  constructor(file: FileHandle, parts: IngestParts) {
    this.#file = file
    this.#parts = parts
  }

  get attemptMs(): number | undefined {
    return this.#parts.attemptMs
  }

  get seenBytes(): number {
    return this.#seenBytes
  }

  look(): ReturnType<GrowingBlob['look']> {
    if (this.#unwatch === undefined) return this.#inspect()
    this.#current ??= this.#inspect()
    return this.#current
  }

  watch(changed: () => void): () => void {
    const { path } = this.#parts
    this.#unwatch?.()
    if (path === undefined || this.#file.fd === -1) return () => {}
    const end = watchIngest(dirname(path), () => {
      this.#current = undefined
      changed()
    })
    const unwatch = (): void => {
      end()
      if (this.#unwatch === unwatch) this.#unwatch = this.#current = undefined
    }
    this.#unwatch = unwatch
    return unwatch
  }

  async #inspect(): ReturnType<GrowingBlob['look']> {
    const { path, blobPath: committed, sizeBytes } = this.#parts
    const stats = await this.#file.stat()
    const { size } = stats
    // A shrinking file means that the download restarted, which invalidates earlier reads.
    const isCut = size < this.#seenBytes
    const hasGrown = size > this.#seenBytes
    this.#seenBytes = Math.max(this.#seenBytes, size)
    if (path === undefined) return { state: 'done', reachedBytes: size, sizeBytes: size }
    const mayBeDone = stats.nlink === 0 || sizeBytes === undefined || size >= sizeBytes
    if (mayBeDone && !isCut && (await statOf(path))?.ino !== stats.ino) {
      if ((await statOf(committed))?.size === size)
        return { state: 'done', reachedBytes: size, sizeBytes: size }
    }
    const isAbandoned = () =>
      this.attemptMs !== undefined && (restat(attemptFileIn(dirname(path)))?.mtimeMs ?? 0) > this.attemptMs
    const isGone = stats.nlink === 0 || isCut || (!hasGrown && isAbandoned())
    return { state: isGone ? 'gone' : 'open', reachedBytes: size, sizeBytes }
  }

  async read(target: Uint8Array, offset: number): Promise<number> {
    if (target.length === 0) return 0
    return (await this.#file.read(target, 0, target.length, offset)).bytesRead
  }

  async close(): Promise<void> {
    this.#unwatch?.()
    await this.#file.close()
  }
}

async function openIfExists(path: string): Promise<FileHandle | undefined> {
  let file: FileHandle | undefined
  try {
    file = await open(path, openFlags)
    if ((await file.stat()).isFile()) return file
    await file.close()
    return undefined
  } catch (error) {
    await file?.close()
    return ignoreAbsent(error)
  }
}

/**
 * Containerd writes `updatedat` when it creates an ingest, and when it closes one without committing it. A cancelled
 * pull can leave its ingest in place for a day, so that write is the only sign of the cancellation.
 */
const attemptFileIn = (ingestDir: string) => `${ingestDir}/updatedat`

async function attemptOf(dataPath: string): Promise<number | undefined> {
  return (await statOf(attemptFileIn(dirname(dataPath))))?.mtimeMs
}

const statOf = (path: string) => stat(path).catch(ignoreAbsent)

/**
 * Reads the status of a file that an earlier call has found, which the kernel therefore has in its cache. A round trip through
 * the thread pool would cost about ten times as much. Call it only just after the file system has responded to an asynchronous
 * call, so that a hung one cannot block the thread.
 */
function restat(path: string): Stats | undefined {
  try {
    return statSync(path, { throwIfNoEntry: false })
  } catch (error) {
    return ignoreAbsent(error)
  }
}

function ignoreAbsent(error: unknown): undefined {
  if (!isAbsent(error)) throw error
}
