import { setImmediate as turn } from 'node:timers/promises'
import type { Clock } from '../../base/core/ports.ts'

const sliceMs = 10

/** Yields to the event loop between slices, so that many images do not delay heartbeats. */
export async function visitInSlices<T>(
  items: Iterable<T>,
  clock: Clock,
  visit: (item: T) => unknown,
): Promise<void> {
  let sinceMs = clock.monotonicMs()
  for (const item of items) {
    await visit(item)
    if (clock.monotonicMs() - sinceMs < sliceMs) continue
    await turn()
    sinceMs = clock.monotonicMs()
  }
}
