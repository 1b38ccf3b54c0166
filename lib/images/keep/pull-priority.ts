import { setTimeout as delay } from 'node:timers/promises'
import type { RequestReport } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { backgroundRequestId } from '../copies/background.ts'

/** A pull counts as running for this long after its last sign. That covers the interval of a peer's requests. */
const quietMs = 3000
/** On a node that always pulls, copies still get a tenth of the time. */
const turnsMs = { paused: 18_000, running: 2000 }
const pollMs = 250
const maxBlobs = 4096

/** Pauses the downloads of kept copies while this node or their source takes part in a pull. */
export class PullPriority {
  readonly #clock: Clock
  readonly #isDownloading: () => boolean
  /** The blobs of the copies that this node is placing on peers, with the time of its last request. */
  readonly #placed = createLru<string, number>(maxBlobs)
  #pulledMs = -Infinity
  #sourcePulledMs = -Infinity
  #pausedMs: number | undefined

  /** @param isDownloading whether containerd is downloading a layer, which the mirror may not see */
  constructor(clock: Clock, isDownloading: () => boolean) {
    this.#clock = clock
    this.#isDownloading = isDownloading
  }

  /** Call for each running and finished request. */
  requested(report: RequestReport): void {
    const request = report.id === backgroundRequestId ? undefined : report.content
    if (request?.kind !== 'blobs') return
    const nowMs = this.#clock.monotonicMs()
    const placedMs = report.fromPeer ? this.#placed.peek(request.target) : undefined
    if (placedMs === undefined || nowMs - placedMs > turnsMs.paused) this.#pulledMs = nowMs
  }

  placing(blobs: readonly { readonly digest: string }[]): void {
    for (const { digest } of blobs) this.#placed.set(digest, this.#clock.monotonicMs())
  }

  sourceIsPulling(): void {
    this.#sourcePulledMs = this.#clock.monotonicMs()
  }

  isPulling(): boolean {
    return this.#clock.monotonicMs() - this.#pulledMs < quietMs || this.#isDownloading()
  }

  isPaused(): boolean {
    const nowMs = this.#clock.monotonicMs()
    const isBusy = this.isPulling() || nowMs - this.#sourcePulledMs < quietMs
    this.#pausedMs = isBusy ? (this.#pausedMs ?? nowMs) : undefined
    if (this.#pausedMs === undefined) return false
    return (nowMs - this.#pausedMs) % (turnsMs.paused + turnsMs.running) < turnsMs.paused
  }

  /** Resolves when a download may request its next piece. */
  async turn(signal: AbortSignal): Promise<void> {
    while (this.isPaused()) await delay(pollMs, undefined, { signal })
  }
}
