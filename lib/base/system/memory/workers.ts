import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { every } from '../ticker.ts'
import { requestCollection } from './collection.ts'

const key = 'starling memory'
/** Layout of the shared memory: a flag that workers set, and a counter that the main thread increments. */
const cell = { busy: 0, collections: 1, count: 2 } as const
/** The watchdog uses the same interval, so an idle worker wakes only once for both. */
const intervalMs = 1_000

/** The main thread's view of the workers that call `followMemoryRelease`. */
export interface Workers {
  /** Whether a worker was seen serving a request since the previous call. */
  takeBusy(): boolean
  collect(): void
}

/** Call it on the main thread. It covers the workers that start later. */
export function leadWorkers(): Workers {
  const cells = new Int32Array(new SharedArrayBuffer(4 * cell.count))
  setEnvironmentData(key, cells)
  return {
    takeBusy: () => Atomics.exchange(cells, cell.busy, 0) !== 0,
    collect: () => void Atomics.add(cells, cell.collections, 1),
  }
}

/**
 * Makes this worker release memory together with the main thread, and postpones that while `isBusy`. A slow transfer uses too
 * little CPU time to be noticed otherwise. Does nothing unless `leadWorkers` was called.
 */
export function followMemoryRelease(isBusy: () => boolean): void {
  const cells = getEnvironmentData(key) as Int32Array | undefined
  if (cells === undefined) return
  let seen = Atomics.load(cells, cell.collections)
  every(intervalMs, () => {
    const before = seen
    seen = Atomics.load(cells, cell.collections)
    if (isBusy()) Atomics.store(cells, cell.busy, 1)
    else if (seen !== before) requestCollection()
  })
}
