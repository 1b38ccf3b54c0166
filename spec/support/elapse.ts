import type { TimerOptions } from 'node:timers'
import { setTimeout as delay } from 'node:timers/promises'

/**
 * Lets real time pass, where that time is the test's input: a latency, the length of a fault, or the pace of a load.
 * The test must also pass if this takes longer. To wait for an effect, use `eventually`.
 * @param _represents what the time stands for, such as "the registry's latency"
 */
export function elapse(durationMs: number, _represents: string, options?: TimerOptions): Promise<undefined> {
  return delay(durationMs, undefined, options)
}
