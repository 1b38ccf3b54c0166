import type { ListedDownload } from '../../base/core/content-store.ts'
import { isMiss, type RequestReport } from '../../base/core/lookup.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { PartDownload, PullPart } from './pull-record.ts'

/** Follows containerd's own downloads from the registry for `PullLog`. Only the store and later requests show their progress. */
export class RegistryDownloads {
  readonly #clock: Clock
  readonly #onBytes: (download: PartDownload, newBytes: number) => void

  constructor(clock: Clock, onBytes: (download: PartDownload, newBytes: number) => void) {
    this.#clock = clock
    this.#onBytes = onBytes
  }

  /** A request ends the download before it, and its offset shows how far that one has come. */
  requested(download: PartDownload, report: RequestReport): void {
    const { startedAtMs, offset = 0 } = report
    if (startedAtMs < download.requestedMs) return
    // Containerd resumes a download whose connection has timed out. Its wait for data continues.
    const isResumed = offset > 0 && download.fromRegistry?.isOpen
    const wait = isResumed ? { ...download.fromRegistry } : undefined
    this.reach(download, offset)
    download.requestedMs = startedAtMs
    download.fromRegistry = isMiss(report)
      ? { changedMs: this.#clock.wallMs(), isOpen: false, ...wait, startBytes: offset, reachedBytes: offset }
      : undefined
  }

  /** Updates the parts from the store's running downloads. */
  listed(parts: Iterable<PullPart>, downloads: readonly ListedDownload[]): void {
    const byDigest = new Map<string, ListedDownload>(downloads.map((one) => [one.digest, one]))
    for (const { target, download } of parts) {
      const { fromRegistry } = download
      if (fromRegistry === undefined) continue
      const listed = byDigest.get(target)
      fromRegistry.isOpen = listed !== undefined
      if (listed === undefined) continue
      this.reach(download, listed.reachedBytes)
      // A slow disk can delay the commit of a complete download, which shows nothing about the registry.
      if (listed.reachedBytes >= listed.sizeBytes) fromRegistry.longestPauseMs = undefined
    }
  }

  /** Records that the download has come at least this far. */
  reach(download: PartDownload, reachedBytes: number): void {
    const { fromRegistry } = download
    if (fromRegistry === undefined || reachedBytes <= fromRegistry.reachedBytes) return
    const newBytes = reachedBytes - fromRegistry.reachedBytes
    const changedMs = this.#clock.wallMs()
    const longestPauseMs = Math.max(fromRegistry.longestPauseMs ?? 0, changedMs - fromRegistry.changedMs)
    Object.assign(fromRegistry, { reachedBytes, changedMs, longestPauseMs })
    download.grownMs = changedMs
    this.#onBytes(download, newBytes)
  }
}
