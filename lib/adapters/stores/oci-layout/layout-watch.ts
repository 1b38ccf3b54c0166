import { setTimeout as delay } from 'node:timers/promises'
import type { StoreChange, StoreImage } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { describeError, StarlingError, systemErrorCode } from '../../../base/core/errors.ts'
import type { StoreView } from '../../../base/core/store-view.ts'
import { differenceOf } from '../difference.ts'
import type { FollowedStoreOptions } from '../followed-store.ts'
import { LayoutFolderWatch } from './folder-watch.ts'
import { indexStamp, readIndex, readLayoutVersion } from './layout.ts'
import { emptyScan, type Scan, scanBlobs } from './scan.ts'

const debounceMs = 20
/** A blob that is written in place is advertised only after this time without a write. */
const settleMs = 500
const maxUnsettled = 4096

export interface LayoutWatchOptions extends FollowedStoreOptions {
  readonly path: string
  readonly view: StoreView
  readonly emit: (change: StoreChange) => Promise<void>
  /** Called after each scan with the layout version and any error in index.json. */
  readonly status: (version: string, problem: string | undefined) => void
}

/** Watches an image layout and reports its changes until it disappears. */
export class LayoutWatch {
  readonly #options: LayoutWatchOptions
  /** Each write replaces its blob's entry. */
  readonly #unsettled = new Map<Digest, { readonly sinceMs: number }>()
  #scan: Scan = emptyScan
  #images: readonly StoreImage[] = []
  #skipped = 0
  #index: { readonly stamp: string; readonly problem: string | undefined } | undefined
  #changed = true
  #audit: PromiseWithResolvers<void> | undefined
  #wake: () => void = () => {}

  constructor(options: LayoutWatchOptions) {
    this.#options = options
  }

  /** @throws StarlingError STORE_UNAVAILABLE or STORE_INVALID if the layout is missing or invalid */
  async run(signal: AbortSignal): Promise<void> {
    const { path, log } = this.#options
    await readLayoutVersion(path)
    const watch = new LayoutFolderWatch(path, {
      changed: (written) => this.#onEvent(written),
      failed: (problem) =>
        log.warn({ problem }, 'cannot watch the image layout; relying on periodic rescans'),
    })
    const wake = (): void => this.#wake()
    signal.addEventListener('abort', wake, { once: true })
    try {
      for (let first = true; !signal.aborted; first = false) {
        await watch.attach()
        this.#changed = false
        const audit = this.#audit
        this.#audit = undefined
        try {
          await this.#refresh(first, audit !== undefined)
        } finally {
          audit?.resolve()
        }
        await this.#untilChanged(signal)
        await delay(debounceMs, undefined, { signal }).catch(() => {})
      }
    } finally {
      signal.removeEventListener('abort', wake)
      watch.close()
      this.#audit?.resolve()
    }
  }

  /** Requests a full rescan. Resolves once its changes are emitted or the layout disappears. */
  audit(): Promise<void> {
    this.#audit ??= Promise.withResolvers()
    this.#wake()
    return this.#audit.promise
  }

  async #refresh(first: boolean, audit: boolean): Promise<void> {
    const { path, view, emit, status } = this.#options
    const version = await readLayoutVersion(path)
    const problem = await this.#readIndex()
    const known = this.#scan
    this.#scan = await this.#scanSettled(known, first || audit)
    status(version, problem)
    const blobs = [...this.#scan.blobs.values()]
    const changes = differenceOf(view, this.#images, blobs)
    const snapshot = { type: 'snapshot', images: this.#images, blobs } as const
    if (first) await emit(snapshot)
    else if (audit && changes.length > 0) {
      this.#options.metrics.count('starling_store_audit_differences_total', {}, changes.length)
      await emit(snapshot)
    } else for (const change of changes) await emit(change)
  }

  /** Reloads index.json if it changed, and returns its error message, if any. */
  async #readIndex(): Promise<string | undefined> {
    const stamp = await indexStamp(this.#options.path)
    if (this.#index?.stamp !== stamp) this.#index = { stamp, problem: await this.#readNewIndex() }
    return this.#index.problem
  }

  /** An invalid index.json keeps the previous image list. A deleted one clears it. */
  async #readNewIndex(): Promise<string | undefined> {
    const { path, log, metrics } = this.#options
    try {
      const index = await readIndex(path)
      this.#images = index.images
      if (index.skipped > 0 && index.skipped !== this.#skipped) {
        metrics.count('starling_store_skipped_total', { reason: 'bad-image' }, index.skipped)
        log.info(
          { skipped: index.skipped },
          'skipped index.json entries without a valid image name or digest',
        )
      }
      this.#skipped = index.skipped
      return index.truncated
        ? 'index.json lists too many images; the remaining ones are not shared'
        : undefined
    } catch (error) {
      if (error instanceof StarlingError && systemErrorCode(error.cause) === 'ENOENT') this.#images = []
      return describeError(error)
    }
  }

  async #scanSettled(known: Scan, everything: boolean): Promise<Scan> {
    const { path, clock, log, metrics } = this.#options
    const now = clock.monotonicMs()
    const written = new Map(this.#unsettled)
    const scan = await scanBlobs(path, this.#images, known, (digest) => !everything && !written.has(digest))
    if (scan.truncated && !known.truncated)
      log.warn({}, 'the image layout exceeds the scan limits; the remaining content is not shared')
    const blobs = new Map(scan.blobs)
    for (const [digest, write] of this.#unsettled) {
      const sameSize = known.blobs.get(digest)?.sizeBytes === scan.blobs.get(digest)?.sizeBytes
      // The scan may have read the size before a write that happened meanwhile, and that write may be the last.
      const isCurrent = written.get(digest) === write
      if (isCurrent && (now - write.sinceMs >= settleMs || sameSize)) this.#unsettled.delete(digest)
      else if (!sameSize && blobs.delete(digest))
        metrics.count('starling_store_skipped_total', { reason: 'being-written' })
    }
    return { ...scan, blobs }
  }

  #onEvent(written: Digest | undefined): void {
    if (written !== undefined) {
      const isKnown = this.#unsettled.has(written)
      if (isKnown || this.#unsettled.size < maxUnsettled)
        this.#unsettled.set(written, { sinceMs: this.#options.clock.monotonicMs() })
      // The blob is already withheld, and rescanning on every write would saturate a core.
      if (isKnown) return
    }
    this.#changed = true
    this.#wake()
  }

  /** Returns the time until the next modified blob counts as complete, or undefined if none is pending. */
  #settledInMs(): number | undefined {
    if (this.#unsettled.size === 0) return undefined
    const firstMs = Math.min(...this.#unsettled.values().map(({ sinceMs }) => sinceMs))
    return Math.max(0, firstMs + settleMs - this.#options.clock.monotonicMs())
  }

  /** Waits for a change, an audit request, an abort, or the end of a modified blob's quiet period. */
  #untilChanged(signal: AbortSignal): Promise<void> {
    if (this.#changed || this.#audit !== undefined || signal.aborted) return Promise.resolve()
    return new Promise((resolve) => {
      let timer: NodeJS.Timeout | undefined
      const untilSettled = (): void => {
        const leftMs = this.#settledInMs()
        if (leftMs === undefined) return
        timer = setTimeout(() => (this.#settledInMs() === 0 ? this.#wake() : untilSettled()), leftMs)
      }
      untilSettled()
      this.#wake = () => {
        clearTimeout(timer)
        this.#wake = () => {}
        resolve()
      }
    })
  }
}
