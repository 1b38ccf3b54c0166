import type { ListedDownload } from '../../base/core/content-store.ts'
import type { Clock } from '../../base/core/ports.ts'
import { shareRunning } from '../../base/system/shared-reads.ts'
import { sourcePolicy } from './ranking/policy.ts'
import type { Pull } from './ranking/pulls.ts'

/** Keeps each pull's list of the blobs that containerd is waiting for. Concurrent callers share one listing. */
export class DownloadList {
  readonly #list: () => Promise<readonly ListedDownload[]>
  readonly #clock: Clock

  constructor(list: () => Promise<readonly ListedDownload[]>, clock: Clock) {
    this.#list = shareRunning(list)
    this.#clock = clock
  }

  /** Resolves once the pull has a usable list. */
  async update(pull: Pull): Promise<void> {
    const refreshed = this.#refresh(pull)
    // A listing takes many turns of the event loop, which are seconds on a starved node.
    if (!pull.load.isBottleneck || pull.recentlyListed(this.#clock.monotonicMs()) === undefined)
      await refreshed
  }

  async #refresh(pull: Pull): Promise<void> {
    const { atMs = Number.NEGATIVE_INFINITY } = pull.listed ?? {}
    if (this.#clock.monotonicMs() - atMs <= sourcePolicy.queueAgeMs) return
    const blobs = (await this.#list())
      .filter(({ digest }) => !pull.hasArrived(digest))
      .map(({ digest, sizeBytes, reachedBytes }) => ({ digest, remainingBytes: sizeBytes - reachedBytes }))
    pull.listed = { blobs, atMs: this.#clock.monotonicMs() }
  }
}
