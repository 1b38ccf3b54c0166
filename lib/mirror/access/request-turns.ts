import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { upTo } from '../../base/system/within.ts'

/** ECR Public allows one anonymous request a second. */
const gapMs = 1_000
/** A request that hangs must not keep a withdrawn image closed beyond the registry's first healthy minute. */
const maxWaitMs = 10_000
const maxRegistries = 1_024

/** Sends a periodic request when its registry is free. Each caller waits for its result, which limits the queue. */
export type InTurn = <T>(registry: string, request: () => Promise<T>) => Promise<T>

/** Each request begins a second after the previous one to the same registry has ended. */
export function takeTurns(clock: Clock): InTurn {
  /** When the last request in each registry's queue ends. */
  const ends = createLru<string, Promise<number>>(maxRegistries)
  async function pauseAfter(previous: Promise<number> | undefined): Promise<void> {
    const endedMs = previous && (await upTo(maxWaitMs, previous))
    const pauseMs = endedMs === undefined ? 0 : endedMs + gapMs - clock.monotonicMs()
    if (pauseMs > 0) await new Promise((resolve) => setTimeout(resolve, pauseMs))
  }
  return (registry, request) => {
    const result = pauseAfter(ends.peek(registry)).then(request)
    ends.set(
      registry,
      Promise.allSettled([result]).then(() => clock.monotonicMs()),
    )
    return result
  }
}
