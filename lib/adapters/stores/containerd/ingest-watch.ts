import { constants, type FSWatcher, watch } from 'node:fs'
import { open } from 'node:fs/promises'
import { every } from '../../../base/system/ticker.ts'

/** The polling interval with a watch. It covers lost events, and file systems that accept a watch but send no events. */
const watchedPollMs = 2000
/** The interval without a watch, for example when the host has no inotify instances left. */
const unwatchedPollMs = 100

/**
 * Calls `changed` whenever an ingest may have changed, and once when the watch becomes active. One watch on the ingest's
 * directory covers growth, the commit, deletion, and the write to `updatedat` that marks a cancellation.
 * @returns a function that ends the watch
 */
export function watchIngest(directory: string, changed: () => void): () => void {
  let watcher: FSWatcher | undefined
  let stopPolling = (): void => {}
  let isEnded = false

  function poll(intervalMs: number): void {
    stopPolling()
    if (isEnded) return
    stopPolling = every(intervalMs, changed)
    changed()
  }

  async function attach(): Promise<void> {
    // `watch` resolves its path synchronously, so a hung disk would block the thread. The /proc link of an open descriptor
    // resolves without disk access.
    await using opened = await open(directory, constants.O_RDONLY | constants.O_DIRECTORY)
    if (isEnded) return
    watcher = watch(`/proc/self/fd/${opened.fd}`, { persistent: false }, changed)
    watcher.on('error', () => poll(unwatchedPollMs))
    poll(watchedPollMs)
  }

  attach().catch(() => poll(unwatchedPollMs))
  return () => {
    isEnded = true
    stopPolling()
    watcher?.close()
  }
}
