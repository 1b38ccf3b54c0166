import { describeError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Metrics } from '../../base/core/ports.ts'
import { parseReference, type Reference } from '../../base/core/reference.ts'
import type { ImagePuller, SpreadOrder, SpreadReport, SpreadsView } from '../../base/core/spread.ts'
import { ImageFetcher, type ImageFetcherOptions, type SpreadTask } from './image-fetcher.ts'
import { PinTimer } from './pin-timer.ts'
import { checkImport } from './plan/refusals.ts'

/** An order that is not renewed within this time is cancelled, because its coordinator is gone. */
const renewalTimeoutMs = 15_000
/** Maximum number of concurrent orders on one node. */
const maxOrders = 16

export interface SpreadEvent {
  readonly code: 'begun' | 'done' | 'broken'
  readonly subject: string
  readonly text: string
}

export interface SpreadWorkerOptions extends ImageFetcherOptions {
  /** Opened with the first order. @throws StarlingError STORE_UNAVAILABLE */
  readonly puller: () => Promise<ImagePuller>
  /** Limits the download rate from peers. Undefined restores the configured limit. */
  readonly limit: (bytesPerSecond: number | undefined) => void
  readonly isPrivate: (reference: Reference) => boolean
  readonly nameOf: (peerId: PeerId) => string
  /** Publishes an event for `starling events` and the dashboard. */
  readonly emit: (event: SpreadEvent) => void
  readonly log: Logger
  readonly metrics: Metrics
}

interface Running {
  order: SpreadOrder
  readonly tasks: Map<string, SpreadTask>
  renewedMs: number
  isBusy: boolean
}

/** Executes orders on this node. The images of each order are pulled one at a time. */
export class SpreadWorker {
  readonly #options: SpreadWorkerOptions
  readonly #orders = new Map<string, Running>()
  readonly #pins: PinTimer
  readonly #fetcher: ImageFetcher
  #puller: Promise<ImagePuller> | undefined
  #limit: number | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(options: SpreadWorkerOptions) {
    this.#options = options
    this.#pins = new PinTimer(options)
    this.#fetcher = new ImageFetcher(options)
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

  async #advance(task: SpreadTask, { order }: Running): Promise<void> {
    const { log, metrics, clock } = this.#options
    const { name } = task.item
    try {
      if (!order.private && this.#options.isPrivate(task.reference))
        throw new Error('the image is private on this node: use --as-pods or --private')
      const puller = await this.#open()
      if (task.state === 'waiting') {
        task.state = 'pulling'
        await this.#fetcher.fetch(task, order, puller)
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
}

function reportOf({ item, state, digest, measured, reason, warning }: SpreadTask): SpreadReport {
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
