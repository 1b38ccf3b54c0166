import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import { toUnavailable } from './client.ts'
import { type EmitChange, fileDigestOf, type SessionContext } from './context.ts'
import { FolderWatch } from './folder-watch.ts'
import { ImageNamePoller } from './image-name-poller.ts'
import { inspectBlobs } from './inspect.ts'
import type { EnvelopeMessage } from './protocol.ts'
import { PushPoller } from './push-poller.ts'
import { isSettled, refreshAll, refreshDigest, refreshImage, type WalkedImages } from './refresh.ts'
import { queueBounds, type Work, WorkQueue } from './work-queue.ts'

/** Retry delays for a new blob that has no metadata record or source label yet. */
const retryDelaysMs = [50, 200, 1000, 3000] as const

const maxTimers = 4096
/** Kept copies are most of an old node's store, and no pull changes their records. By default, they are listed once an hour. */
const auditsPerKeptListing = 12

/**
 * One connection to containerd. API and file system events only mark items as dirty. A single loop reloads them and
 * awaits the listener, which provides backpressure.
 */
export class Session {
  readonly #context: SessionContext
  readonly #emit: EmitChange
  readonly #queue = new WorkQueue()
  readonly #ended = new AbortController()
  readonly #timers = new Set<NodeJS.Timeout>()
  #blobEvents = 0
  #audits = 0
  readonly #newNames: { readonly namespace: string; readonly name: string }[] = []
  readonly #subscriptions: { cancel(): void }[] = []
  #watch: FolderWatch | undefined
  #watching = false
  readonly #pushes: PushPoller
  #isPollingPushes = false

  constructor(context: SessionContext, emit: EmitChange) {
    this.#context = context
    this.#emit = emit
    this.#pushes = new PushPoller(context)
  }

  /**
   * Runs until the connection fails or `signal` is aborted. Calls `onListed` after the first listing.
   * @throws StarlingError STORE_UNAVAILABLE, or any error from the listener
   */
  async run(signal: AbortSignal, onListed: () => void): Promise<void> {
    const stopped = (): void => this.#end(new StarlingError('STORE_UNAVAILABLE', 'stopped'))
    signal.addEventListener('abort', stopped, { once: true })
    this.#watch = this.#watchFolder()
    // The watch reports new blobs at a fraction of the cost of an API event.
    this.#subscribe(['/images/', this.#watching ? '/content/delete' : '/content/'])
    try {
      if (signal.aborted) return
      await refreshAll(this.#context, this.#emit, { always: true, onListed })
      this.#later(this.#context.timing.settleDelayMs, () => void this.audit(true))
      this.#checkHealth()
      if (ImageNamePoller.isNeeded(this.#context.version))
        this.#followNames(new ImageNamePoller(this.#context))
      await this.#work()
    } catch (error) {
      throw this.#ended.signal.reason ?? error
    } finally {
      signal.removeEventListener('abort', stopped)
      for (const events of this.#subscriptions) events.cancel()
      this.#watch?.close()
      for (const timer of this.#timers) clearTimeout(timer)
      this.#queue.close()
    }
    throw this.#ended.signal.reason
  }

  /** Requests a rescan. Resolves once its changes are emitted or the session ends. */
  audit(isRoutine: boolean): Promise<void> {
    if (this.#ended.signal.aborted) return Promise.resolve()
    const skipsKept = isRoutine && this.#watching && ++this.#audits % auditsPerKeptListing !== 0
    return skipsKept ? this.#queue.markRoutine() : this.#queue.markAll()
  }

  #subscribe(topics: readonly string[]): void {
    const events = this.#context.client.subscribe(this.#context.namespaces, topics)
    events.on('data', (envelope: EnvelopeMessage) => this.#onEvent(envelope))
    events.on('error', (error) => this.#end(toUnavailable(error)))
    events.on('end', () =>
      this.#end(new StarlingError('STORE_UNAVAILABLE', 'containerd closed the event stream')),
    )
    this.#subscriptions.push(events)
  }

  async #work(): Promise<void> {
    const { signal } = this.#ended
    while (!signal.aborted) {
      this.#followPushes()
      const work = this.#queue.take()
      if (work === undefined) await this.#queue.wait(signal)
      else await this.#do(work)
    }
  }

  async #do(work: Work): Promise<void> {
    const { signal } = this.#ended
    switch (work.type) {
      case 'all':
        try {
          await this.#watch?.check()
          await refreshAll(this.#context, this.#emit, { always: false, skipsKept: work.isRoutine })
        } finally {
          work.done()
        }
        break
      case 'images': {
        // A CRI pull creates three names for one image.
        const trees: WalkedImages = new Map()
        const lastEvent = this.#blobEvents
        for (const { namespace, name } of work.images) {
          if (signal.aborted) return
          const deleted = await refreshImage(this.#context, this.#emit, namespace, name, trees)
          if (deleted && !this.#watching)
            this.#later(this.#context.timing.collectDelayMs, () => void this.#queue.markAll())
        }
        this.#skipWalkedBlobs(trees, lastEvent)
        break
      }
      case 'digests': {
        const found = await inspectBlobs(
          this.#context,
          work.digests.map(({ digest }) => digest),
        )
        for (const { digest, attempt } of work.digests) {
          if (signal.aborted) return
          const settled = await refreshDigest(this.#context, this.#emit, digest, found.get(digest))
          if (!settled) this.#retry(digest, attempt)
        }
      }
    }
  }

  /**
   * Cancels the pending inspection of each new blob that an image walk has already reported with its source label.
   * @param lastEvent the sequence number of the last blob event before the walk. A blob with a later event stays pending.
   */
  #skipWalkedBlobs(trees: WalkedImages, lastEvent: number): void {
    const { newFiles } = this.#context
    for (const blob of trees.values().flatMap((tree) => tree.blobs)) {
      const file = fileDigestOf(this.#context, blob)
      if (isSettled(blob) && (newFiles.get(file) ?? 0) <= lastEvent) newFiles.delete(file)
    }
  }

  #retry(digest: Digest, attempt: number): void {
    const delayMs = retryDelaysMs[attempt]
    if (delayMs !== undefined) this.#later(delayMs, () => this.#queue.markDigest(digest, attempt + 1))
  }

  #onEvent(envelope: EnvelopeMessage): void {
    let subject: { name?: string; digest?: string } | undefined
    try {
      subject = this.#context.client.decodeEvent(envelope)
    } catch (error) {
      this.#context.log.warn(
        { topic: envelope.topic, problem: describeError(error) },
        'cannot decode a containerd event',
      )
      return
    }
    if (subject === undefined || !this.#context.namespaces.includes(envelope.namespace)) return
    this.#context.metrics.count('starling_store_events_total', { topic: envelope.topic })
    const { name, digest } = subject
    if (name !== undefined && name !== '') this.#imageChanged(envelope.namespace, name)
    if (digest !== undefined && isDigest(digest)) this.#blobChanged(digest)
  }

  #imageChanged(namespace: string, name: string): void {
    if (this.#newNames.length >= queueBounds.batch || this.#timers.size >= maxTimers) {
      this.#queue.markImage(namespace, name)
      return
    }
    if (this.#newNames.push({ namespace, name }) > 1) return
    this.#later(this.#context.timing.newNameDelayMs, () => {
      for (const image of this.#newNames.splice(0)) this.#queue.markImage(image.namespace, image.name)
    })
  }

  #blobChanged(stored: Digest): void {
    const { view, timing, masks, newFiles } = this.#context
    const digest = masks.realDigest(stored) ?? stored
    if (view.blobs.has(digest) || newFiles.size >= queueBounds.maxDigests || this.#timers.size >= maxTimers) {
      this.#queue.markDigest(digest)
      return
    }
    if (newFiles.size === 0) {
      this.#later(timing.newBlobDelayMs, () => {
        for (const added of newFiles.keys()) this.#queue.markDigest(added)
        newFiles.clear()
      })
    }
    newFiles.set(digest, ++this.#blobEvents)
  }

  #watchFolder(): FolderWatch | undefined {
    const { contentPath, log } = this.#context
    if (contentPath === undefined) return undefined
    this.#watching = true
    return new FolderWatch(contentPath, {
      changed: (digest) => this.#blobChanged(digest),
      rescan: () => void this.#queue.markAll(),
      failed: (problem) => {
        this.#watching = false
        if (this.#ended.signal.aborted) return
        this.#subscribe(['/content/create'])
        this.#later(this.#context.timing.settleDelayMs, () => void this.#queue.markAll())
        log.warn(
          { contentPath, problem },
          'cannot watch the content directory; relying on containerd events and periodic rescans',
        )
      },
    })
  }

  #checkHealth(): void {
    this.#later(this.#context.timing.healthIntervalMs, () => {
      this.#context.client.version().then(
        () => this.#checkHealth(),
        (error: unknown) => this.#end(toUnavailable(error)),
      )
    })
  }

  #followNames(names: ImageNamePoller): void {
    const startedMs = performance.now()
    names.changed().then(
      (images) => {
        for (const { namespace, name } of images) this.#queue.markImage(namespace, name)
        this.#later(this.#pollDelayMs(startedMs), () => this.#followNames(names))
      },
      (error: unknown) => this.#end(toUnavailable(error)),
    )
  }

  /** Polls only while the store has builds. */
  #followPushes(delayMs = this.#context.timing.namesIntervalMs): void {
    if (this.#isPollingPushes || this.#timers.size >= maxTimers || !this.#pushes.hasBuilds) return
    this.#isPollingPushes = true
    this.#later(delayMs, () => {
      const startedMs = performance.now()
      this.#pushes.changed().then(
        (digests) => {
          for (const digest of digests) this.#queue.markDigest(digest)
          this.#isPollingPushes = false
          this.#followPushes(this.#pollDelayMs(startedMs))
        },
        (error: unknown) => this.#end(toUnavailable(error)),
      )
    })
  }

  /** Large stores are polled less often, so that polling takes at most about 5% of the time. */
  #pollDelayMs(startedMs: number): number {
    return Math.max(this.#context.timing.namesIntervalMs, 20 * (performance.now() - startedMs))
  }

  /** Schedules `action` unless the session has ended. At the timer limit, it requests a full rescan instead. */
  #later(delayMs: number, action: () => void): void {
    if (this.#ended.signal.aborted) return
    if (this.#timers.size >= maxTimers) {
      void this.#queue.markAll()
      return
    }
    const timer = setTimeout(() => {
      this.#timers.delete(timer)
      action()
    }, delayMs)
    this.#timers.add(timer)
  }

  #end(reason: Error): void {
    this.#ended.abort(reason)
    this.#context.client.close()
  }
}
