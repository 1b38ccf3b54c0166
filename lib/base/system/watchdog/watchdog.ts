import { spawnSync } from 'node:child_process'
import { write } from 'node:fs'
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { every } from '../ticker.ts'
import { isDebugged, ownThreadId, readThreads, threadName, threadStartTicks } from './own-threads.ts'
import { cpuTimeMs, hangTimeMs, type Threads } from './silence.ts'

/**
 * The threads of a node monitor each other through heartbeats. If one hangs, the process is killed so that the service
 * manager restarts it; otherwise containerd would wait 40 seconds for each response. There is no dedicated watchdog
 * thread, because it would cost 9 MiB.
 */

const key = 'starling threads'
const maxThreads = 256
/** Layout of a thread's slot in shared memory: thread ID, start time and heartbeat counter. */
const field = { id: 0, began: 1, heartbeats: 2, count: 3 } as const
const claimed = -1
const maxWriteMs = 500

interface Watch {
  readonly memory: SharedArrayBuffer
  readonly intervalMs: number
  /** A thread counts as hung after this long without a heartbeat, excluding time when it could not run. */
  readonly limitMs: number
}

/** Enables the watchdog. Call it on the main thread before starting workers, and only if Starling owns the process. */
export function startWatchdog({ intervalMs = 1_000, limitMs = 10_000 } = {}): void {
  const memory = new SharedArrayBuffer(4 * field.count * maxThreads)
  setEnvironmentData(key, { memory, intervalMs, limitMs } satisfies Watch)
  watchOthers()
}

/** Registers the calling thread with the watchdog. Does nothing unless `startWatchdog` was called. */
export function watchOthers(): void {
  const watch = getEnvironmentData(key) as Watch | undefined
  if (watch === undefined) return
  try {
    readThreads()
    new Watchdog(watch).start()
  } catch {
    // Without scheduler statistics, a hang is indistinguishable from CPU starvation, so the watchdog stays off.
  }
}

class Watchdog {
  readonly #watch: Watch
  readonly #slots: Int32Array
  readonly #own: number
  /** Heartbeat counters at the previous check, by slot. */
  readonly #seen = new Map<number, number>()
  /** Accumulated hang time of each thread that has missed heartbeats, by slot. */
  readonly #silent = new Map<number, number>()
  #before: Threads = new Map()
  #lastTickMs = performance.now()

  constructor(watch: Watch) {
    this.#watch = watch
    this.#slots = new Int32Array(watch.memory)
    this.#own = this.#join()
  }

  start(): void {
    every(this.#watch.intervalMs, () => this.#tick())
  }

  #join(): number {
    const id = ownThreadId()
    for (let slot = 0; slot < this.#slots.length; slot += field.count) {
      if (Atomics.compareExchange(this.#slots, slot + field.id, 0, claimed) !== 0) continue
      Atomics.store(this.#slots, slot + field.began, (threadStartTicks(id) ?? 0) | 0)
      Atomics.store(this.#slots, slot + field.id, id)
      return slot
    }
    throw new Error('too many threads')
  }

  #tick(): void {
    Atomics.add(this.#slots, this.#own + field.heartbeats, 1)
    const nowMs = performance.now()
    const tickMs = nowMs - this.#lastTickMs
    this.#lastTickMs = nowMs
    const quiet: number[] = []
    for (let slot = 0; slot < this.#slots.length; slot += field.count) {
      const id = Atomics.load(this.#slots, slot + field.id)
      const heartbeats = Atomics.load(this.#slots, slot + field.heartbeats)
      if (id > 0 && slot !== this.#own && this.#seen.get(slot) === heartbeats) quiet.push(slot)
      else this.#silent.delete(slot)
      this.#seen.set(slot, heartbeats)
    }
    if (quiet.length > 0) this.#checkForHangs(quiet, tickMs)
    else this.#before = new Map()
  }

  #checkForHangs(quiet: readonly number[], tickMs: number): void {
    const { intervalMs, limitMs } = this.#watch
    const before = this.#before
    const after = readThreads()
    this.#before = after
    // A late check may mean that the process was stopped or CPU-starved, so only CPU time counts. It must count, because
    // a spinning thread can delay every check with its messages.
    const countedMs = tickMs > 2 * intervalMs ? cpuTimeMs : hangTimeMs
    for (const slot of quiet) {
      const id = Atomics.load(this.#slots, slot + field.id)
      if (((threadStartTicks(id) ?? -1) | 0) !== Atomics.load(this.#slots, slot + field.began)) {
        Atomics.store(this.#slots, slot + field.id, 0)
        continue
      }
      const silentMs = (this.#silent.get(slot) ?? 0) + countedMs(id, before, after, tickMs)
      this.#silent.set(slot, silentMs)
      if (silentMs < limitMs) continue
      this.#silent.clear()
      if (!isDebugged()) endProcess(threadName(id), silentMs)
    }
  }
}

/**
 * Reports the hang and kills the process. Bypasses the logger, because the main thread or the log reader may be stuck.
 */
function endProcess(thread: string, silentMs: number): void {
  const line = {
    level: 'error',
    time: new Date().toISOString(),
    part: 'watchdog',
    thread,
    silentMs: Math.round(silentMs),
    msg: 'a thread hangs: killing the process so that it can be restarted',
  }
  let isEnding = false
  const end = () => {
    if (isEnding) return
    isEnding = true
    process.kill(process.pid, 'SIGKILL')
    if (process.pid === 1) exceedLimit()
  }
  write(2, `${JSON.stringify(line)}\n`, end)
  setTimeout(end, maxWriteMs)
}

/** PID 1 of a container ignores its own SIGKILL. Exceeding a one-second CPU limit makes the kernel kill it instead. */
function exceedLimit(): void {
  const { status } = spawnSync('prlimit', ['--pid=1', '--cpu=1:1'], { stdio: 'ignore' })
  const untilMs = performance.now() + 2_000
  while (status === 0 && performance.now() < untilMs);
}
