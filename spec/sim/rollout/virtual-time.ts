import { EventQueue } from '../event-queue.ts'

/** A process whose events may be delayed. */
export interface Process {
  /** The time at which it runs an event that is due at `atMs`. Infinite if it never does. */
  runsAt(atMs: number): number
}

/** Runs real asynchronous code in virtual time. While `run` is active, the global timers are virtual. */
export class VirtualTime {
  nowMs = 0
  readonly #events = new EventQueue<Process>()
  /** The queued events that can still be cancelled, and those that have been. */
  readonly #cancellable = new Set<() => void>()
  readonly #cancelled = new Set<() => void>()
  /** The process of the running event. Its timers and promise continuations belong to the same one. */
  #current: Process | undefined

  /** Whether no event will run any more. A killed process leaves its timers in the queue. */
  get isIdle(): boolean {
    return this.#events
      .entries()
      .every(
        ({ atMs, run, owner }) => this.#cancelled.has(run) || !Number.isFinite(owner?.runsAt(atMs) ?? atMs),
      )
  }

  /** Without a process, nothing delays the event. */
  after(delayMs: number, run: () => void, process?: Process): void {
    this.#events.push(this.nowMs + delayMs, run, process)
  }

  /** Like `after`, but returns a function that cancels the event. */
  cancellable(delayMs: number, run: () => void, process?: Process): () => void {
    const event = () => run()
    this.#cancellable.add(event)
    this.after(delayMs, event, process)
    return () => {
      if (this.#cancellable.delete(event)) this.#cancelled.add(event)
    }
  }

  sleep(delayMs: number, process?: Process): Promise<void> {
    return new Promise((resolve) => this.after(delayMs, resolve, process))
  }

  /** Runs until this time, or until `isOver` holds. Only one run may be active in a thread. */
  async run(untilMs: number, isOver: () => boolean): Promise<void> {
    const real = { setTimeout, clearTimeout, setImmediate }
    Object.assign(globalThis, {
      setTimeout: (run: () => void, delayMs: number) => {
        const timer = { isCleared: false, unref: () => timer }
        this.after(delayMs, () => timer.isCleared || run(), this.#current)
        return timer
      },
      setImmediate: (run: () => void) => this.after(0, run, this.#current),
      clearTimeout: (timer: object | undefined) => Object.assign(timer ?? {}, { isCleared: true }),
    })
    try {
      for (let count = 1; !isOver(); count++) {
        // Unhandled rejections are reported only when the real event loop turns.
        if (count % 1000 === 0) await new Promise(real.setImmediate)
        const event = (this.#events.nextMs() ?? Number.NaN) <= untilMs ? this.#events.pop() : undefined
        this.nowMs = event?.atMs ?? Math.max(this.nowMs, untilMs)
        if (event === undefined) return
        if (this.#cancelled.delete(event.run)) continue
        const atMs = event.owner?.runsAt(this.nowMs) ?? this.nowMs
        if (atMs > this.nowMs) {
          if (Number.isFinite(atMs)) this.#events.push(atMs, event.run, event.owner)
          else this.#cancellable.delete(event.run)
          continue
        }
        this.#cancellable.delete(event.run)
        this.#current = event.owner
        event.run()
        // A tick that a microtask requests runs after all other microtasks.
        await new Promise((resolve) => queueMicrotask(() => process.nextTick(resolve)))
      }
    } finally {
      Object.assign(globalThis, real)
    }
  }
}
