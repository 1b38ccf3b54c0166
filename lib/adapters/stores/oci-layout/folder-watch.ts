import { type FSWatcher, watch } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { systemErrorCode } from '../../../base/core/errors.ts'
import { blobsFolder } from '../content-folder.ts'

export interface LayoutFolderListener {
  /** The layout changed. `written` is set if a blob file was modified in place. */
  changed(written: Digest | undefined): void
  /** Watching failed. Periodic audits still detect changes. */
  failed(reason: string): void
}

const layoutNames: ReadonlySet<string> = new Set(['oci-layout', 'index.json', 'blobs'])

/**
 * Watches an image layout and its blob directories. Call `attach` again whenever a directory may have been created or
 * replaced.
 */
export class LayoutFolderWatch {
  readonly #folders: readonly string[]
  readonly #blobs: string
  readonly #listener: LayoutFolderListener
  readonly #watchers = new Map<string, { readonly watcher: FSWatcher; readonly inode: number }>()
  #closed = false

  constructor(path: string, listener: LayoutFolderListener) {
    this.#blobs = blobsFolder(path)
    this.#folders = [path, join(path, 'blobs'), this.#blobs]
    this.#listener = listener
  }

  async attach(): Promise<void> {
    for (const folder of this.#folders) {
      // Stat asynchronously first, so that a hung file system cannot block the thread in inotify_add_watch.
      const inode = await inodeOf(folder)
      if (this.#closed) return
      if (this.#watchers.get(folder)?.inode === inode) continue
      this.#drop(folder)
      if (inode === undefined) continue
      try {
        this.#open(folder, inode)
      } catch (error) {
        if (systemErrorCode(error) === 'ENOENT') continue
        this.#listener.failed(`${folder}: ${systemErrorCode(error) ?? String(error)}`)
      }
    }
  }

  close(): void {
    this.#closed = true
    for (const { watcher } of this.#watchers.values()) watcher.close()
    this.#watchers.clear()
  }

  #open(folder: string, inode: number): void {
    const watcher = watch(folder, (event, name) => {
      // Deleting or moving the watched directory produces an event with its own name, as does a child of the same name.
      const isOwn = name !== null && folder.endsWith(`/${name}`)
      if (isOwn) this.#drop(folder)
      else if (name !== null && !this.#isRead(folder, name)) return
      const digest = `sha256:${name}`
      this.#listener.changed(
        folder === this.#blobs && event === 'change' && isDigest(digest) ? digest : undefined,
      )
    })
    watcher.on('error', (error) => {
      this.#drop(folder)
      this.#listener.failed(`${folder}: ${systemErrorCode(error) ?? error.message}`)
    })
    this.#watchers.set(folder, { watcher, inode })
  }

  /** Reports whether scans read this entry. Events for other files, such as temporary ones, are ignored. */
  #isRead(folder: string, name: string): boolean {
    if (folder === this.#blobs) return isDigest(`sha256:${name}`)
    return folder === this.#folders[0] ? layoutNames.has(name) : name === 'sha256'
  }

  #drop(folder: string): void {
    this.#watchers.get(folder)?.watcher.close()
    this.#watchers.delete(folder)
  }
}

/** Returns undefined if the path is not an accessible directory. */
async function inodeOf(path: string): Promise<number | undefined> {
  const stats = await stat(path).catch(() => undefined)
  return stats?.isDirectory() ? stats.ino : undefined
}
