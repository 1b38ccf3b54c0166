import { getHeapStatistics, setFlagsFromString } from 'node:v8'

const slowPercent = 35
const garbageBytes = 48 * 2 ** 20
let isSlow = false

const growBy = (percent: number) => setFlagsFromString(`--heap-growing-percent=${Math.round(percent)}`)

/**
 * V8 collects garbage after the heap grows by a set factor. A small factor limits memory use under load. Set it late, because most
 * startup allocations survive, so early collections waste about 8% of CPU time. Call it only if Starling owns the process.
 */
export function growHeapSlowly(): void {
  isSlow = true
  growBy(slowPercent)
}

/**
 * Trades memory for CPU time until the result is disposed. Buffers count as growth, so a small heap would otherwise get a major
 * collection for every few megabytes that pass through it.
 */
export function tolerateGarbage(): Disposable | undefined {
  if (!isSlow) return undefined
  growBy(slowPercent + (100 * garbageBytes) / getHeapStatistics().used_heap_size)
  return { [Symbol.dispose]: growHeapSlowly }
}
