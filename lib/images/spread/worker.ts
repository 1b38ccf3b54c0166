import { setTimeout as delay } from 'node:timers/promises'
import type { Digest } from '../../base/core/digest.ts'
import type { DiskUsage } from '../../base/core/disk-space.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { parseReference, type Reference } from '../../base/core/reference.ts'
import type {
  ImagePuller,
  SpreadItem,
  SpreadItemState,
  SpreadOrder,
  SpreadReport,
  SpreadsView,
} from '../../base/core/spread.ts'
import { isDiskFull, watchingDisks } from '../copies/disk-guard.ts'
import { PinTimer } from './pin-timer.ts'
import { checkDiskSpace, checkImport } from './plan/refusals.ts'
import { explainPullError, type PulledImage, pullCurrentTag, type SpreadUpstream } from './upstream.ts'

/** An order that is not renewed within this time is cancelled, because its coordinator is gone. */
const renewalTimeoutMs = 15_000
const checkIntervalMs = 300
/** Pulls can fail transiently, for example when the serving peer leaves. */
const maxAttempts = 5
const retryMs = 500
/**
 * How long to wait for the resolving node to announce the manifest. An earlier pull would go to the registry, which may need credentials
 * that only the resolving node has.
 */
const announcedMs = 3_000
/** Maximum number of concurrent orders on one node. */
const maxOrders = 16

/** The stored and total bytes of an image for this node's platform. */
export interface Measured {
  readonly bytes: number
  readonly sizeBytes: number
}

export interface SpreadEvent {
  readonly code: 'begun' | 'done' | 'broken'
  readonly subject: string
  readonly text: string
}

export interface SpreadWorkerOptions {
  /** Opened with the first order. @throws StarlingError STORE_UNAVAILABLE */
  readonly puller: () => Promise<ImagePuller>
  /** The first manifest of the repository that containerd requested from the mirror after the Unix time `sinceMs`. */
  readonly requestedRoot: (reference: Reference, sinceMs: number) => Digest | undefined
  /** Returns undefined while no node serves the manifest. */
  readonly measure: (reference: Reference, digest: Digest) => Promise<Measured | undefined>
  /** The file systems that store images, or undefined if they are unknown. */
  readonly disk: () => Promise<DiskUsage | undefined>
  /** Limits the download rate from peers. Undefined restores the configured limit. */
  readonly limit: (bytesPerSecond: number | undefined) => void
  readonly upstream: SpreadUpstream
  readonly isPrivate: (reference: Reference) => boolean
  /** The digest to which an import points a name on this node. */
  readonly importedDigest: (name: string) => Promise<Digest | undefined>
  readonly nameOf: (peerId: PeerId) => string
  /** Publishes an event for `starling events` and the dashboard. */
  readonly emit: (event: SpreadEvent) => void
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

interface Task {
  readonly reference: Reference
  /** From the latest version of the order. */
  item: SpreadItem
  state: SpreadItemState
  digest: Digest | undefined
  measured: Measured | undefined
  reason: string | undefined
  warning?: string | undefined
  /** Cancels the pull. */
  stop: AbortController
}

interface Running {
  order: SpreadOrder
  readonly tasks: Map<string, Task>
  renewedMs: number
  isBusy: boolean
}

/** Executes orders on this node. The images of each order are pulled one at a time. */
export class SpreadWorker {
  readonly #options: SpreadWorkerOptions
  readonly #orders = new Map<string, Running>()
  readonly #pins: PinTimer
  #puller: Promise<ImagePuller> | undefined
  #limit: number | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(options: SpreadWorkerOptions) {
    this.#options = options
    this.#pins = new PinTimer(options)
  }

  /** Restores the pins that the last shutdown suspended, and removes those that have expired since. */
  async start(): Promise<void> {
    void this.#pins.check()
  }

  /** Accepts a new or renewed order and returns its progress. An order without items cancels it. */
  accept(order: SpreadOrder): readonly SpreadReport[] | 'busy' {
    const { clock, log } = this.#options
    let running = this.#orders.get(order.id)
    if (running === undefined) {
      if (order.items.length === 0) return []
      if (this.#orders.size >= maxOrders) return 'busy'
      running = { order, tasks: new Map(), renewedMs: 0, isBusy: false }
      this.#orders.set(order.id, running)
      const by = this.#options.nameOf(order.by)
      log.info({ order: order.id, by }, 'received a pre-pull order')
      const subject = order.items[0]?.name ?? ''
      this.#options.emit({ code: 'begun', subject, text: `${by} requested a pre-pull on this node` })
      this.#timer ??= setInterval(() => this.#sweep(), renewalTimeoutMs / 5).unref()
    }
    running.order = order
    running.renewedMs = clock.monotonicMs()
    this.#update(running)
    if (order.items.length > 0) void this.#work(running)
    else {
      this.#orders.delete(order.id)
      void this.#closeIdle()
    }
    return [...running.tasks.values()].map(reportOf)
  }

  /** The orders that this node is executing. */
  view(): SpreadsView['fetching'] {
    return [...this.#orders].map(([id, { order, tasks }]) => {
      return { id, by: this.#options.nameOf(order.by), images: [...tasks.values()].map(reportOf) }
    })
  }

  async stop(): Promise<void> {
    for (const { tasks } of this.#orders.values()) for (const { stop } of tasks.values()) stop.abort()
    this.#orders.clear()
    await this.#pins.stop()
    await this.#closeIdle()
  }

  #open(): Promise<ImagePuller> {
    const opened = this.#puller ?? this.#options.puller()
    this.#puller = opened
    // Do not cache a failure.
    opened.catch(() => {
      if (this.#puller === opened) this.#puller = undefined
    })
    return opened
  }

  /** Closes the puller between orders, because the configured store may change. */
  async #closeIdle(): Promise<void> {
    if (this.#orders.size > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
    const opened = this.#puller
    this.#puller = undefined
    await (await opened?.catch(() => undefined))?.close()
  }

  #sweep(): void {
    const nowMs = this.#options.clock.monotonicMs()
    for (const [id, running] of this.#orders) {
      if (nowMs - running.renewedMs < renewalTimeoutMs) continue
      for (const { stop } of running.tasks.values()) stop.abort()
      this.#orders.delete(id)
      this.#options.log.info(
        { order: id },
        'cancelled a pre-pull order because its coordinator stopped renewing it',
      )
    }
    void this.#closeIdle()
  }

  #update({ order, tasks }: Running): void {
    const names = new Set(order.items.map(({ name }) => name))
    for (const [name, task] of tasks) {
      if (names.has(name)) continue
      task.stop.abort()
      tasks.delete(name)
    }
    for (const item of order.items) {
      const task = tasks.get(item.name)
      const isSame =
        task !== undefined &&
        (item.digest === undefined ? task.item.digest === undefined : item.digest === task.digest)
      if (isSame) {
        task.item = item
        continue
      }
      task?.stop.abort()
      tasks.set(item.name, {
        reference: parseReference(item.name),
        item,
        state: 'waiting',
        digest: item.digest,
        measured: undefined,
        reason: undefined,
        stop: new AbortController(),
      })
    }
  }

  async #work(running: Running): Promise<void> {
    if (running.isBusy) return
    running.isBusy = true
    this.#limitRate()
    try {
      for (;;) {
        const tasks = [...running.tasks.values()]
        const next =
          tasks.find(({ state, item }) => state === 'fetched' && item.named) ??
          tasks.find(({ state }) => state === 'waiting')
        if (next === undefined) return
        await this.#advance(next, running)
      }
    } finally {
      running.isBusy = false
      this.#limitRate()
    }
  }

  /** Applies the lowest rate limit among the active orders. */
  #limitRate(): void {
    const rates = [...this.#orders.values()].flatMap(({ isBusy, order: { bytesPerSecond } }) =>
      isBusy && bytesPerSecond !== undefined ? [bytesPerSecond] : [],
    )
    const next = rates.length === 0 ? undefined : Math.min(...rates)
    if (next !== this.#limit) this.#options.limit(next)
    this.#limit = next
  }

  async #advance(task: Task, { order }: Running): Promise<void> {
    const { log, metrics, clock } = this.#options
    const { name } = task.item
    try {
      if (!order.private && this.#options.isPrivate(task.reference))
        throw new Error('the image is private on this node: use --as-pods or --private')
      const puller = await this.#open()
      if (task.state === 'waiting') {
        task.state = 'pulling'
        await this.#fetch(task, order, puller)
        task.state = 'fetched'
      }
      if (!task.item.named || task.digest === undefined) return
      checkImport(name, task.digest, await this.#options.importedDigest(name))
      task.stop.signal.throwIfAborted()
      await puller.keep(task.reference, task.digest, clock.wallMs() + order.pinMs)
      task.state = 'done'
      this.#pins.pinAdded()
      metrics.count('starling_spread_images_total', { outcome: 'done' })
      log.info({ order: order.id, image: name, digest: task.digest }, 'pre-pulled an image')
      this.#options.emit({ code: 'done', subject: name, text: `pre-pulled ${name}` })
    } catch (error) {
      task.state = 'failed'
      if (task.stop.signal.aborted) return
      task.reason = describeError(error)
      metrics.count('starling_spread_images_total', { outcome: 'failed' })
      log.warn({ order: order.id, image: name, reason: task.reason }, 'could not pre-pull an image')
      const text = `could not pre-pull ${name}: ${task.reason}`
      this.#options.emit({ code: 'broken', subject: name, text })
    }
  }

  /** Stores the image. If it does not fit on the disks, nothing of it remains. */
  async #fetch(task: Task, order: SpreadOrder, puller: ImagePuller): Promise<void> {
    const undo = await puller.prepareUndo?.(task.reference)
    try {
      await watchingDisks(this.#options.disk, order.maxDiskPercent, async (full) => {
        const signal = AbortSignal.any([task.stop.signal, full])
        const { digest, warning } = await this.#pull(task, order, puller, signal)
        task.digest = digest
        task.warning = warning
        task.measured = await this.#options.measure(task.reference, digest)
        if (order.complete === true) await this.#fetchSkippedLayers(task, digest, puller, signal)
      })
    } catch (cause) {
      if (!isDiskFull(cause)) throw cause
      await undo?.(task.digest)
      throw new Error(`${describeError(cause)}; free disk space or increase --max-disk`, { cause })
    }
  }

  /**
   * Containerd does not download a layer whose snapshot exists or is mounted lazily, but a node needs every blob to serve
   * the image. The copy from peers comes first, because it needs no authorization by the registry.
   */
  async #fetchSkippedLayers(
    task: Task,
    digest: Digest,
    puller: ImagePuller,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#untilAnnounced(task, digest)
    for (const fetch of [puller.copy, puller.fetchLayers]) {
      if (task.measured === undefined || task.measured.bytes >= task.measured.sizeBytes) return
      if (fetch === undefined) continue
      signal.throwIfAborted()
      // After a failure, the reported size shows that the copy is incomplete.
      task.reason = await fetch({ ...task.reference, tag: undefined, digest }, signal).then(
        () => undefined,
        describeError,
      )
      task.measured = (await this.#options.measure(task.reference, digest)) ?? task.measured
    }
  }

  async #pull(
    task: Task,
    order: SpreadOrder,
    puller: ImagePuller,
    signal: AbortSignal,
  ): Promise<PulledImage> {
    const { upstream, importedDigest } = this.#options
    const imported = await importedDigest(task.item.name)
    const { name, digest = imported } = task.item
    const warning =
      digest === task.item.digest ? undefined : 'used the imported build, because an import defines this tag'
    if (digest !== undefined) checkImport(name, digest, imported)
    task.digest = digest
    const wanted = digest === undefined ? task.reference : { ...task.reference, tag: undefined, digest }
    if (digest !== undefined) await this.#untilAnnounced(task, digest)
    // This node may have no credentials for the registry. The signed order then authorizes a direct copy from peers.
    const retry = order.private && digest !== undefined ? (puller.copy ?? puller.pull) : puller.pull
    for (let attempt = 1; ; attempt++) {
      const tooLarge = new AbortController()
      const pulled = new AbortController()
      const watched = this.#watch(task, order, pulled.signal).catch((error) => tooLarge.abort(error))
      try {
        const pull = attempt === 1 ? puller.pull : retry
        const cancelled = AbortSignal.any([signal, tooLarge.signal])
        if (digest === undefined) return await pullCurrentTag(wanted, puller, upstream, cancelled)
        return { digest: await pull(wanted, cancelled), ...(warning && { warning }) }
      } catch (error) {
        if (tooLarge.signal.aborted) throw tooLarge.signal.reason
        const isFinal = error instanceof StarlingError && error.code === 'NOT_FOUND'
        signal.throwIfAborted()
        if (isFinal || attempt === maxAttempts) {
          throw puller.usesRegistry
            ? new Error(await explainPullError(error, wanted, upstream), { cause: error })
            : error
        }
      } finally {
        pulled.abort()
        await watched
      }
      await delay(retryMs * attempt, undefined, { signal })
    }
  }

  async #untilAnnounced(task: Task, digest: Digest): Promise<void> {
    const untilMs = this.#options.clock.monotonicMs() + announcedMs
    while (task.measured === undefined && this.#options.clock.monotonicMs() < untilMs) {
      task.measured = await this.#options.measure(task.reference, digest)
      if (task.measured === undefined) await delay(checkIntervalMs, undefined, { signal: task.stop.signal })
    }
  }

  /** Tracks the digest, size and progress of a running pull. @throws Error if the image would exceed the disk limit */
  async #watch(task: Task, order: SpreadOrder, signal: AbortSignal): Promise<void> {
    const { clock, requestedRoot, measure, disk } = this.#options
    const sinceMs = clock.wallMs()
    let isChecked = false
    while (!signal.aborted) {
      task.digest ??= requestedRoot(task.reference, sinceMs)
      if (task.digest !== undefined) {
        task.measured = (await measure(task.reference, task.digest)) ?? task.measured
        if (!isChecked && task.measured !== undefined)
          checkDiskSpace(task.measured.sizeBytes - task.measured.bytes, await disk(), order.maxDiskPercent)
        isChecked = task.measured !== undefined
      }
      await delay(checkIntervalMs, undefined, { signal }).catch(() => {})
    }
  }
}

function reportOf({ item, state, digest, measured, reason, warning }: Task): SpreadReport {
  return {
    name: item.name,
    state,
    bytes: 0,
    ...(digest !== undefined && { digest }),
    ...measured,
    ...(reason !== undefined && { reason }),
    ...(warning !== undefined && { warning }),
  }
}
