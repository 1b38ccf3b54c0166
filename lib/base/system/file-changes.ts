import { type FSWatcher, watch } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { ignoreMissing } from '../core/errors.ts'

/** Inotify reports nothing for a network file system, a new mount or a replaced ancestor. */
const defaultFallbackMs = 30_000
/** A larger directory is polled, because all of a user's processes share one limit on watches. */
const maxEntries = 256

/** Lets a periodic task skip its file system calls while its files are unchanged. */
export class FileChanges {
  readonly #fallbackMs: number
  readonly #watchers: FSWatcher[] = []
  /** Undefined if something may have changed. */
  #unchanged: { readonly paths: string; readonly untilMs: number } | undefined

  constructor(fallbackMs = defaultFallbackMs) {
    this.#fallbackMs = fallbackMs
  }

  /**
   * Whether the caller must read these paths again. A directory includes its entries and theirs, and a path may be missing.
   * Always true if they cannot be watched. Calls must not overlap. Never rejects.
   */
  async take(paths: readonly string[]): Promise<boolean> {
    const now = { paths: paths.join('\n'), untilMs: performance.now() + this.#fallbackMs }
    if (this.#unchanged?.paths === now.paths && performance.now() < this.#unchanged.untilMs) return false
    this.reset()
    this.#unchanged = now
    await Promise.all(paths.map((path) => this.#watchTree(path))).catch(() => this.reset())
    return true
  }

  /** Releases the watches, so that the next `take` returns true. */
  reset(): void {
    this.#unchanged = undefined
    for (const watcher of this.#watchers.splice(0)) watcher.close()
  }

  async #watchTree(path: string): Promise<void> {
    let child = path
    while (!(await this.#watch(dirname(child), basename(child)))) child = dirname(child)
    if ((await this.#watch(path)) !== 'directory') return
    const names = await readdir(path)
    if (names.length > maxEntries) throw new Error('too many entries')
    await Promise.all(names.map((name) => this.#watch(join(path, name))))
  }

  /**
   * Watches the target of a path, if it exists.
   * @param only the entry of interest. Names such as `..data` count too, because the kubelet updates a volume through them.
   */
  async #watch(path: string, only?: string): Promise<'directory' | 'file' | undefined> {
    // Stat asynchronously first, so that a hung file system cannot block the thread in inotify_add_watch.
    const stats = await stat(path).catch(ignoreMissing)
    if (stats === undefined) return undefined
    if (this.#unchanged === undefined) throw new Error('a file has already changed')
    const watcher = watch(path, { persistent: false }, (_event, name) => {
      if (only === undefined || name === only || name === basename(path) || name?.startsWith('..'))
        this.reset()
    })
    this.#watchers.push(watcher.on('error', () => this.reset()))
    return stats.isDirectory() ? 'directory' : 'file'
  }
}
