/** The CPU and the disk of a machine. Both are free unless a fault or a test limits them. */
import type { CpuTimes } from '../../../lib/base/core/content-store.ts'
import type { WorkerTimes } from '../../../lib/mirror/registry/transfer/plan/request-state.ts'
import type { Scheduler } from '../../../lib/mirror/registry/transfer/scheduler.ts'
import { Link } from './links.ts'
import type { Process, VirtualTime } from './virtual-time.ts'

const infinite = Number.POSITIVE_INFINITY
/** The rate at which one core passes data through Starling, or stores it in containerd. */
const bytesPerCoreSecond = 130e6
/** A thread that gets a CPU keeps it for this long. */
const sliceMs = 4

/** Processes data in the order of its arrival. */
export class Stage extends Link {
  #freeAtMs = 0

  constructor() {
    super(infinite)
  }

  /** Adds work, and returns the time until it is done. */
  add(bytes: number, nowMs: number): number {
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs) + (bytes * 1000) / this.bytesPerSecond
    return this.backlogMs(nowMs)
  }

  backlogMs(nowMs: number): number {
    return Math.max(0, this.#freeAtMs - nowMs)
  }
}

/** The share of a core that one process gets. */
export class Cpu extends Stage {
  #share = 1
  #workMs = 0

  limit(share: number): void {
    this.#share = share
    this.bytesPerSecond = share * bytesPerCoreSecond
  }

  override add(bytes: number, nowMs: number): number {
    this.#workMs += (bytes * 1000) / this.bytesPerSecond
    return super.add(bytes, nowMs)
  }

  times(nowMs: number): WorkerTimes {
    const activeMs = this.#workMs - this.backlogMs(nowMs)
    return { activeMs, cpuWaitMs: activeMs * (1 - this.#share) }
  }

  /** A real process always has a little work, which shows its share too. */
  totals(nowMs: number): CpuTimes {
    const activeMs = this.times(nowMs).activeMs + nowMs / 100
    return { ranMs: activeMs * this.#share, queuedMs: activeMs * (1 - this.#share) }
  }

  /** The time at which the process runs an event that is due at `atMs`: in its next slice. */
  runsAt(atMs: number): number {
    if (this.#share === 1) return atMs
    const periodMs = Math.round(sliceMs / this.#share)
    return atMs % periodMs < sliceMs ? atMs : Math.ceil(atMs / periodMs) * periodMs
  }
}

/** The timers of a process, in virtual time. */
export function virtualScheduler(time: VirtualTime, process: Process, cpu: Cpu): Scheduler {
  const after = (delayMs: number, run: () => void) => time.cancellable(delayMs, run, process)
  return {
    after,
    every(intervalMs, run) {
      const tick = () => {
        cancel = after(intervalMs, tick)
        run()
      }
      let cancel = after(intervalMs, tick)
      return () => cancel()
    },
    sleep: (delayMs, signal) => time.sleep(delayMs, process).then(() => signal.throwIfAborted()),
    watchLoad: () => ({ sinceLast: () => Number(cpu.backlogMs(time.nowMs) > 0) }),
    watchTimes: () => ({ read: () => cpu.times(time.nowMs), stop() {} }),
  }
}
