import type { Clock } from '../../base/core/ports.ts'
import { every } from '../../base/system/ticker.ts'

/** A pull can fill the rest of a disk within a second. Unpacking continues after its last request. */
const duringPull = { intervalMs: 100, forMs: 30_000 }

export interface PullWatchOptions {
  readonly isPulling: () => boolean
  /** Whether the pull needs more than the ordinary ticks. */
  readonly isUrgent: () => boolean
  readonly onTick: () => void
  readonly onEnd: () => void
  readonly clock: Clock
}

/** Adds frequent ticks during a pull that needs them. */
export class PullWatch {
  readonly #options: PullWatchOptions
  #untilMs: number | undefined
  #stopTicks: (() => void) | undefined

  constructor(options: PullWatchOptions) {
    this.#options = options
  }

  /** Call for each request of a pull. */
  begin(): void {
    this.#untilMs = this.#options.clock.monotonicMs() + duringPull.forMs
    this.pace()
  }

  /** Starts or stops the ticks. Call it on each ordinary tick. */
  pace(): void {
    const { isPulling, isUrgent, onTick, onEnd, clock } = this.#options
    if (this.#untilMs === undefined) return
    if (isPulling()) this.#untilMs = clock.monotonicMs() + duringPull.forMs
    const isOver = clock.monotonicMs() >= this.#untilMs
    if (isOver || !isUrgent()) this.stop()
    else {
      this.#stopTicks ??= every(duringPull.intervalMs, () => {
        onTick()
        this.pace()
      })
    }
    if (!isOver) return
    this.#untilMs = undefined
    onEnd()
  }

  stop(): void {
    this.#stopTicks?.()
    this.#stopTicks = undefined
  }
}
