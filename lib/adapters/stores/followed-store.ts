import { setTimeout as delay } from 'node:timers/promises'
import { type Backoff, backoffMs } from '../../base/core/backoff.ts'
import type { BlobReader, StoreChange, StoreImage, StoreStatus } from '../../base/core/content-store.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { StoreView } from '../../base/core/store-view.ts'
import { untilAborted } from '../../base/system/within.ts'

export interface FollowedStoreOptions {
  readonly log: Logger
  readonly clock: Clock
  readonly metrics: Metrics
}

type Listener = (change: StoreChange) => void | Promise<void>

/**
 * Base class for store adapters. It reconnects with exponential backoff, delivers changes to one listener, and
 * maintains the view and status.
 */
export abstract class FollowedStore {
  protected readonly view = new StoreView()
  protected onRewritten: ((image: StoreImage) => void) | undefined
  readonly #options: FollowedStoreOptions
  readonly #backoff: Backoff
  readonly #readers = new Set<BlobReader>()
  readonly #stopping = new AbortController()
  #listener: Listener = () => {}
  #running: Promise<void> | undefined
  #status: StoreStatus

  constructor(kind: StoreStatus['kind'], options: FollowedStoreOptions, backoff: Backoff) {
    this.#options = options
    this.#backoff = backoff
    const sinceMs = options.clock.wallMs()
    this.#status = { kind, state: 'waiting', version: undefined, problem: undefined, sinceMs }
  }

  /** Connects and watches for changes. Throws when the store becomes unavailable. */
  protected abstract follow(signal: AbortSignal): Promise<void>
  /** Called after each lost connection or failed connection attempt. */
  protected abstract onUnavailable(wasConnected: boolean): Promise<void>
  /** Called when the state or problem changes, not on every retry. */
  protected abstract logStatus(status: StoreStatus): void

  async start(listener: Listener, onRewritten?: (image: StoreImage) => void): Promise<void> {
    if (this.#running !== undefined) throw new StarlingError('INTERNAL', 'the store is already started')
    this.#listener = listener
    this.onRewritten = onRewritten
    this.#running = this.#run()
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    await this.#running
    await Promise.all([...this.#readers].map((reader) => reader.close()))
    this.setStatus('stopped', this.#status.version, undefined)
  }

  status(): StoreStatus {
    return this.#status
  }

  /** Closes the reader when the store stops, or immediately if it has stopped already. */
  protected own(reader: BlobReader): BlobReader {
    const close = reader.close.bind(reader)
    reader.close = () => close().finally(() => this.#readers.delete(reader))
    if (this.#stopping.signal.aborted) void reader.close()
    else this.#readers.add(reader)
    return reader
  }

  protected setStatus(
    state: StoreStatus['state'],
    version: string | undefined,
    problem: string | undefined,
  ): void {
    const before = this.#status
    if (before.state === state && before.problem === problem) return
    const sinceMs = before.state === state ? before.sinceMs : this.#options.clock.wallMs()
    this.#status = { ...before, state, version, problem, sinceMs }
    if (state !== 'stopped') this.logStatus(this.#status)
  }

  /** Delivers a change to the listener and then applies it to the view. Rethrows the listener's errors. */
  protected async emit(change: StoreChange): Promise<void> {
    const { metrics, log } = this.#options
    const { signal } = this.#stopping
    if (signal.aborted) return
    metrics.count('starling_store_changes_total', { type: change.type })
    try {
      await untilAborted(Promise.resolve(this.#listener(change)), signal)
    } catch (error) {
      log.error({ type: change.type, problem: describeError(error) }, 'failed to apply a store change')
      throw error
    }
    this.view.apply(change)
    metrics.set('starling_store_images', this.view.images.size)
    metrics.set('starling_store_blobs', this.view.blobs.size)
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopping
    let failures = 0
    while (!signal.aborted) {
      try {
        await this.follow(signal)
      } catch (error) {
        if (signal.aborted) break
        const wasConnected = this.#status.state === 'connected'
        if (wasConnected) failures = 0
        this.setStatus('waiting', undefined, describeError(error))
        await this.onUnavailable(wasConnected)
      }
      await delay(backoffMs(failures++, this.#backoff), undefined, { signal }).catch(() => {})
    }
  }
}
