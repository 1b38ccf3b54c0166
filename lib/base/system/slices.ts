import { setImmediate as turn } from 'node:timers/promises'
import type { Clock } from '../core/ports.ts'

const sliceMs = 10

/**
 * Yields to the event loop between slices, so that a long list does not delay heartbeats.
 * @param perLook the number of items between clock checks
 * @returns the working time if the loop yielded, and otherwise 0
 */
export async function visitInSlices<T>(
  items: Iterable<T>,
  clock: Clock,
  visit: (item: T) => unknown,
  perLook = 1,
): Promise<number> {
  let visited = 0
  let busyMs = 0
  let sinceMs = clock.monotonicMs()
  for (const item of items) {
    const result = visit(item)
    if (result instanceof Promise) await result
    if (++visited % perLook !== 0 || clock.monotonicMs() - sinceMs < sliceMs) continue
    busyMs += clock.monotonicMs() - sinceMs
    await turn()
    sinceMs = clock.monotonicMs()
  }
  return busyMs === 0 ? 0 : busyMs + clock.monotonicMs() - sinceMs
}
