import { setTimeout as delay } from 'node:timers/promises'
import type { NodeView } from '../base/core/ops-view.ts'

const readyPollMs = 50

/** @throws Error with the reasons if `signal` aborts first, or if the node stops */
export async function untilReady(
  view: Pick<NodeView, 'ready'>,
  isStopped: () => boolean,
  signal: AbortSignal | undefined,
): Promise<void> {
  for (let { ready, reasons } = view.ready(); !ready; { ready, reasons } = view.ready()) {
    const cause = signal?.reason
    if (signal?.aborted) throw new Error(`the node is not ready: ${reasons.join('; ')}`, { cause })
    if (isStopped()) throw new Error('the node is stopped')
    await delay(readyPollMs)
  }
}
