import { setTimeout as delay } from 'node:timers/promises'
import { describeError } from '../../base/core/errors.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import type { ImagePuller } from '../../base/core/spread.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'

const retryMs = 10_000
const minWaitMs = 1_000
/** Long waits are split because the wall clock may jump. */
const maxWaitMs = 3_600_000
/** An unresponsive containerd must not block the shutdown. */
const stopTimeoutMs = 5_000

export interface PinTimerOptions {
  readonly puller: () => Promise<ImagePuller>
  readonly clock: Clock
  readonly log: Logger
}

/** Removes pins when they expire. Containerd stores the expiry times, so they survive a restart. */
export class PinTimer {
  readonly #options: PinTimerOptions
  readonly #queue = new TaskQueue()
  #timer: NodeJS.Timeout | undefined
  #hasPins = false
  #isStopped = false

  constructor(options: PinTimerOptions) {
    this.#options = options
  }

  /** Removes expired pins, restores suspended ones and schedules the next check. Never throws. */
  check(): Promise<void> {
    const { clock } = this.#options
    return this.#queue.run(async () => {
      if (this.#isStopped) return
      const nextMs = await this.#sync('active').catch(() => clock.wallMs() + retryMs)
      clearTimeout(this.#timer)
      if (nextMs === undefined) return
      const waitMs = Math.min(maxWaitMs, Math.max(minWaitMs, nextMs - clock.wallMs()))
      this.#timer = setTimeout(() => void this.check(), waitMs).unref()
    })
  }

  pinAdded(): void {
    this.#hasPins = true
    void this.check()
  }

  /** Suspends all pins. A node cannot tell a restart from an uninstallation, after which the pins would never expire. */
  async stop(): Promise<void> {
    this.#isStopped = true
    clearTimeout(this.#timer)
    const suspended = this.#queue
      .run(async () => (this.#hasPins ? this.#sync('suspended') : undefined))
      .catch((error) =>
        this.#options.log.warn({ reason: describeError(error) }, 'could not release image pins'),
      )
    if (this.#hasPins) await Promise.race([suspended, delay(stopTimeoutMs, undefined, { ref: false })])
  }

  async #sync(state: 'active' | 'suspended'): Promise<number | undefined> {
    const puller = await this.#options.puller()
    try {
      const nextMs = await puller.syncPins(this.#options.clock.wallMs(), state)
      this.#hasPins ||= nextMs !== undefined
      return nextMs
    } finally {
      await puller.close()
    }
  }
}
