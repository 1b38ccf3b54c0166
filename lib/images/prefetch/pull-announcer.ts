import { setTimeout as delay } from 'node:timers/promises'
import type { CatalogMark } from '../../base/core/cluster.ts'
import type { ListedDownload } from '../../base/core/content-store.ts'
import type { DownloadSources } from './downloads.ts'
import { downloadingRegistries, OwnPulls } from './plan/peer-pulls.ts'

const pollMs = 200

export interface PullAnnouncerOptions extends Pick<DownloadSources, 'cluster' | 'clock'> {
  readonly announcePull: (marks: readonly CatalogMark[]) => void
  /** Containerd's downloads, also those that bypass the mirror. Never rejects. */
  readonly listDownloads: () => Promise<readonly ListedDownload[]>
  readonly hasFlights: () => boolean
}

/** Announces this node's pulls while a peer's prefetch is downloading. It costs nothing at other times. */
export class PullAnnouncer {
  readonly #options: PullAnnouncerOptions
  readonly #pulls = new OwnPulls()
  #isWatching = false
  #isStopped = false

  constructor(options: PullAnnouncerOptions) {
    this.#options = options
  }

  /** Call when the catalog has changed. Never rejects. */
  async watch(): Promise<void> {
    if (this.#isWatching) return
    this.#isWatching = true
    const { cluster, announcePull, listDownloads, hasFlights, clock } = this.#options
    for (; !this.#isStopped; await delay(pollMs, undefined, { ref: false })) {
      const view = cluster()
      const registries = view ? downloadingRegistries(view) : []
      if (registries.length === 0) break
      announcePull(this.#pulls.marks(registries, await listDownloads(), hasFlights(), clock.monotonicMs()))
    }
    announcePull([])
    this.#isWatching = false
  }

  stop(): void {
    this.#isStopped = true
  }
}
