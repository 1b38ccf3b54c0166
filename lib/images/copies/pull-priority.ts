// Kept copies and prefetches yield to pulls.

import { setTimeout as delay } from 'node:timers/promises'
import { backoffMs } from '../../base/core/backoff.ts'
import { rightsOf } from '../../base/core/client.ts'
import type { RequestReport } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { backgroundRequestId } from './background.ts'

/** A pull counts as running for this long after its last sign. That covers the interval of a peer's requests. */
const quietMs = 3000
/** Covers the time between a pull's request and its first snapshot, and the interval at which running requests are reported. */
const ownQuietMs = 2000
/** On a node that always pulls, copies still get a tenth of the time. */
const turnsMs = { paused: 18_000, running: 2000 }
/** Frequent pulls would otherwise keep a node busy with work that never finishes. */
const afterAbort = { firstMs: 500, maxMs: 120_000 }
const pollMs = 100
const maxBlobs = 4096

/** The signs of the pulls that a node runs or serves. */
export class PullPriority {
  readonly #clock: Clock
  readonly #isDownloading: () => boolean
  /** The blobs of the copies that this node is placing on peers, with the time of its last request. */
  readonly #placed = createLru<string, number>(maxBlobs)
  #pulledMs = -Infinity
  #ownPulledMs = -Infinity
  #sourcePulledMs = -Infinity
  #pausedMs: number | undefined

  /** @param isDownloading whether containerd is downloading a layer, which the mirror may not see */
  constructor(clock: Clock, isDownloading: () => boolean) {
    this.#clock = clock
    this.#isDownloading = isDownloading
  }

  answering(_thread: string, reports: readonly RequestReport[]): void {
    for (const report of reports) this.requested(report)
  }

  requested(report: RequestReport): void {
    const request = report.id === backgroundRequestId ? undefined : report.content
    if (request?.kind !== 'blobs') return
    const nowMs = this.#clock.monotonicMs()
    const { downloadsForNode } = rightsOf(report)
    if (downloadsForNode && !report.lazy) this.#ownPulledMs = nowMs
    const placedMs = downloadsForNode ? undefined : this.#placed.peek(request.target)
    if (placedMs === undefined || nowMs - placedMs > turnsMs.paused) this.#pulledMs = nowMs
  }

  placing(blobs: readonly { readonly digest: string }[]): void {
    for (const { digest } of blobs) this.#placed.set(digest, this.#clock.monotonicMs())
  }

  sourceIsPulling(): void {
    this.#sourcePulledMs = this.#clock.monotonicMs()
  }

  /** A prefetch yields only to containerd's pulls, because a peer's request may belong to another prefetch. */
  hasOwnPull(): boolean {
    return this.#clock.monotonicMs() - this.#ownPulledMs < ownQuietMs || this.#isDownloading()
  }

  /** Whether this node runs a pull, or serves one. */
  isPulling(): boolean {
    return this.#clock.monotonicMs() - this.#pulledMs < quietMs || this.#isDownloading()
  }

  /** A kept copy also yields to the pulls of its source, but it must finish eventually. */
  pausesCopies(): boolean {
    const nowMs = this.#clock.monotonicMs()
    const isBusy = this.isPulling() || nowMs - this.#sourcePulledMs < quietMs
    this.#pausedMs = isBusy ? (this.#pausedMs ?? nowMs) : undefined
    if (this.#pausedMs === undefined) return false
    return (nowMs - this.#pausedMs) % (turnsMs.paused + turnsMs.running) < turnsMs.paused
  }
}

export async function pauseWhile(mustPause: () => boolean, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted()
  while (mustPause()) await delay(pollMs, undefined, { signal })
}

/** Runs work that cannot pause. A pull aborts it, and it is repeated afterwards. */
export async function runBetweenPulls(
  work: (signal: AbortSignal) => Promise<void>,
  isPulling: () => boolean,
  signal: AbortSignal,
): Promise<void> {
  for (let aborts = 0; ; await delay(backoffMs(aborts++, afterAbort), undefined, { signal })) {
    await pauseWhile(isPulling, signal)
    const pull = new AbortController()
    const watch = setInterval(() => isPulling() && pull.abort(), pollMs)
    try {
      return await work(AbortSignal.any([signal, pull.signal]))
    } catch (error) {
      if (!pull.signal.aborted) throw error
    } finally {
      clearInterval(watch)
    }
  }
}
