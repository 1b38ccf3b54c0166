import { type FSWatcher, watch } from 'node:fs'
import { stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { describeError, ignoreMissing, systemErrorCode } from '../../../base/core/errors.ts'

export interface FolderWatchListener {
  /** A blob file was created or removed. */
  changed(digest: Digest): void
  /** Requests a full rescan, because the watch just started or events may have been lost. */
  rescan(): void
  /** Called once if watching fails. Periodic audits still detect changes. */
  failed(reason: string): void
}

/**
 * inotify drops events once 16,384 are queued, and libuv does not report the overflow. It delivers the whole queue in
 * one loop iteration, so a burst of this size triggers a rescan.
 */
const overflowThreshold = 4096

/**
 * Watches `blobs/sha256` in the content directory. Until containerd creates it with the first blob, the nearest
 * existing ancestor is watched.
 */
export class FolderWatch {
  readonly #folders: readonly string[]
  readonly #listener: FolderWatchListener
  #watcher: FSWatcher | undefined
  #watched: { readonly folder: string; readonly inode: number } | undefined
  #eventsInTurn = 0
  #attaching = false
  #again = false
  #closed = false

  constructor(contentPath: string, listener: FolderWatchListener) {
    const blobs = join(contentPath, 'blobs')
    this.#folders = [join(blobs, 'sha256'), blobs, contentPath, dirname(contentPath)]
    this.#listener = listener
    this.#attach()
  }

  close(): void {
    this.#closed = true
    this.#watcher?.close()
    this.#watcher = undefined
  }

  /** Reattaches the watch if the directory's inode changed. Moving an ancestor produces no event. */
  async check(): Promise<void> {
    const [blobs = ''] = this.#folders
    try {
      const inode = await inodeOf(blobs)
      const same = this.#watched?.folder === blobs && this.#watched.inode === inode
      if (inode !== undefined && !same) this.#attach()
    } catch (error) {
      this.#fail(describeError(error))
    }
  }

  #attach(): void {
    if (this.#closed) return
    if (this.#attaching) {
      this.#again = true
      return
    }
    this.#attaching = true
    this.#tryFolders()
      .catch((error: unknown) => this.#fail(describeError(error)))
      .finally(() => {
        this.#attaching = false
        const again = this.#again
        this.#again = false
        if (again) this.#attach()
      })
  }

  async #tryFolders(): Promise<void> {
    this.#watcher?.close()
    this.#watcher = undefined
    const [blobs] = this.#folders
    for (const folder of this.#folders) {
      // Stat asynchronously first, so that a hung file system cannot block the thread in inotify_add_watch.
      const inode = await inodeOf(folder)
      if (inode === undefined) continue
      if (this.#closed) return
      const watcher = this.#open(folder, folder === blobs)
      if (watcher === undefined) continue
      this.#watcher = watcher
      this.#watched = { folder, inode }
      if (folder === blobs) this.#listener.rescan()
      // The subdirectory may have been created before the watch became active.
      else if (await this.#deeperExists(folder)) this.#again = true
      return
    }
    this.#fail(`${this.#folders.at(-1)} does not exist`)
  }

  #open(folder: string, isBlobs: boolean): FSWatcher | undefined {
    try {
      const watcher = watch(folder, (event, name) => {
        if (this.#eventsInTurn++ === 0) setImmediate(() => this.#endOfTurn())
        if (!isBlobs) this.#attach()
        else this.#onEvent(event, name ?? '')
      })
      watcher.on('error', (error) => {
        watcher.close()
        this.#fail(describeError(error))
      })
      return watcher
    } catch (error) {
      if (systemErrorCode(error) === 'ENOENT') return undefined
      throw error
    }
  }

  #endOfTurn(): void {
    if (this.#eventsInTurn >= overflowThreshold && !this.#closed) this.#listener.rescan()
    this.#eventsInTurn = 0
  }

  #onEvent(event: string, name: string): void {
    const digest = `sha256:${name}`
    // Deleting or moving the watched directory produces an event with its own name.
    if (name === 'sha256') this.#attach()
    else if (event === 'rename' && isDigest(digest)) this.#listener.changed(digest)
  }

  async #deeperExists(folder: string): Promise<boolean> {
    const deeper = this.#folders[this.#folders.indexOf(folder) - 1]
    return deeper !== undefined && (await inodeOf(deeper)) !== undefined
  }

  #fail(reason: string): void {
    if (this.#closed) return
    this.close()
    this.#listener.failed(reason)
  }
}

/** Returns undefined if the path does not exist. */
async function inodeOf(path: string): Promise<number | undefined> {
  return (await stat(path).catch(ignoreMissing))?.ino
}
