import { setImmediate as turn } from 'node:timers/promises'
import type { Clock } from '../../base/core/ports.ts'

const sliceMs = 10

/**
 * Maps items while yielding to the event loop, so that a long list does not delay heartbeats.
 * @param perLook the number of items between clock checks
 * @returns the results, and the working time if the loop yielded (otherwise 0)
 */
export async function inSlices<T, V>(
  items: Iterable<T>,
  make: (item: T) => V,
  { clock, perLook }: { readonly clock: Clock; readonly perLook: number },
): Promise<{ readonly made: V[]; readonly busyMs: number }> {
  const made: V[] = []
  let busyMs = 0
  let sinceMs = clock.monotonicMs()
  for (const item of items) {
    made.push(make(item))
    if (made.length % perLook !== 0 || clock.monotonicMs() - sinceMs < sliceMs) continue
    busyMs += clock.monotonicMs() - sinceMs
    await turn()
    sinceMs = clock.monotonicMs()
  }
  return { made, busyMs: busyMs === 0 ? 0 : busyMs + clock.monotonicMs() - sinceMs }
}
