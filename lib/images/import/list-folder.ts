import { lstat, mkdir, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ArchiveFile } from '../../base/archive/archive-file.ts'
import { compressionOf, compressionOfName, headBytes } from '../../base/archive/compression.ts'
import { systemErrorCode } from '../../base/core/errors.ts'
import { FileChanges } from '../../base/system/file-changes.ts'
import type { FolderFile } from './plan.ts'
import { isReferenceList } from './reference-list.ts'

/** A skipped directory entry, with the reason shown to the operator. */
export interface SkippedFile {
  readonly file: string
  readonly reason: string
}

export interface FolderListing {
  /** Archives and lists. */
  readonly files: readonly FolderFile[]
  readonly leftAlone: readonly SkippedFile[]
}

/** A file extension must start with a letter, so that `app-1.2` has none. */
const extension = /\.[a-z][a-z0-9]{0,9}$|~$/i
/** Extensions of partial downloads and editor backups. */
const unfinished = /\.(?:part|partial|filepart|crdownload|download|opdownload|aria2|tmp|temp|sw[a-z])$|~$/i

/** Lists the images directory and selects the files to import. */
export class FolderLister {
  /** Cached results of content sniffing by file name, valid while size and mtime are unchanged. */
  readonly #seen = new Map<string, { readonly state: string; readonly isArchive: boolean }>()
  readonly #changes = new FileChanges()
  #listing: FolderListing | undefined

  /** Like `list`, but returns the previous listing while the directory is unchanged. */
  async current(dir: string): Promise<FolderListing> {
    if (await this.#changes.take([dir])) this.#listing = undefined
    this.#listing ??= await this.list(dir)
    return this.#listing
  }

  /** Releases the watches of `current`. */
  close(): void {
    this.#changes.reset()
  }

  /**
   * Creates the directory if it is missing. Dangling links, pipes and devices with an archive extension are included,
   * so that the import reports them as errors.
   */
  async list(dir: string): Promise<FolderListing> {
    const names = await readdir(dir).catch(async (error: unknown): Promise<string[]> => {
      if (systemErrorCode(error) !== 'ENOENT') throw error
      await mkdir(dir, { recursive: true })
      return []
    })
    for (const name of this.#seen.keys()) if (!names.includes(name)) this.#seen.delete(name)
    const files: FolderFile[] = []
    const leftAlone: SkippedFile[] = []
    for (const name of names.toSorted()) {
      // A ConfigMap volume contains internal entries such as `..data`.
      if (name.startsWith('..')) continue
      const path = join(dir, name)
      const stats = await stat(path).catch(() => lstat(path).catch(() => undefined))
      if (stats === undefined) continue
      const file = { name, sizeBytes: stats.size, mtimeMs: stats.mtimeMs }
      const reason = stats.isDirectory()
        ? 'subdirectories are not imported; move the archives into the images directory'
        : await this.#skipReason(file, path, stats.isFile())
      if (reason === undefined) files.push(file)
      else leftAlone.push({ file: name, reason })
    }
    return { files, leftAlone }
  }

  async #skipReason(file: FolderFile, path: string, isPlain: boolean): Promise<string | undefined> {
    const { name } = file
    if (name.startsWith('.')) return 'hidden files are not imported'
    if (isReferenceList(name) || compressionOfName(name) !== undefined) return undefined
    if (unfinished.test(name)) return 'its extension marks a temporary or incomplete file'
    const isArchive = isPlain && (await this.#isArchive(file, path))
    const [own] = extension.exec(name) ?? []
    if (own === undefined)
      return isArchive ? undefined : 'not an archive; if it is a reference list, add the extension .txt'
    return isArchive
      ? `the archive has the unrecognized extension ${own}; change it to .tar`
      : 'neither an archive nor a reference list'
  }

  async #isArchive({ name, sizeBytes, mtimeMs }: FolderFile, path: string): Promise<boolean> {
    const state = `${sizeBytes} ${mtimeMs}`
    const known = this.#seen.get(name)
    if (known?.state === state) return known.isArchive
    const isArchive = compressionOf(await readHead(path), name) !== undefined
    this.#seen.set(name, { state, isArchive })
    return isArchive
  }
}

/** Returns the first bytes of a file, or an empty array if it is unreadable. */
async function readHead(path: string): Promise<Uint8Array> {
  try {
    await using file = await ArchiveFile.open(path)
    return await file.peek(headBytes)
  } catch {
    return new Uint8Array(0)
  }
}
