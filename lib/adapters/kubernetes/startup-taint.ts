import { setTimeout as delay } from 'node:timers/promises'
import type { Clock, Logger, Rng } from '../../base/core/ports.ts'
import { hasTaint, type NodeApi } from './node-api.ts'
import { retry } from './retry.ts'

const pollMs = 50
/** While this taint is present, Karpenter may still copy the startup taints of the NodePool to the Node. */
const unregisteredTaint = 'karpenter.sh/unregistered'

export interface StartupTaintOptions {
  readonly api: NodeApi
  readonly key: string
  /** How long to wait for the mirror before removing the taint anyway. */
  readonly timeoutMs: number
  /** Returns why the mirror cannot serve images from peers yet, or undefined once it can. */
  readonly pendingReason: () => string | undefined
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
}

/**
 * Waits for the mirror or the timeout, then removes the taint from this pod's Node. The timeout is essential: cluster DNS,
 * which the mirror needs to find its peers, may itself be waiting for this node.
 *
 * Retries until the taint is gone or `signal` aborts, and never throws.
 */
export async function removeStartupTaint(options: StartupTaintOptions, signal: AbortSignal): Promise<void> {
  const { api, key, timeoutMs, pendingReason, clock, log } = options
  const startedMs = clock.monotonicMs()
  const elapsedMs = () => Math.round(clock.monotonicMs() - startedMs)
  while (!signal.aborted && elapsedMs() < timeoutMs && pendingReason() !== undefined) await delay(pollMs)

  async function attempt(): Promise<true | undefined> {
    const node = await api.read(signal)
    if (hasTaint(node, key)) {
      const reason = pendingReason()
      const remaining = node.spec.taints?.filter((taint) => taint.key !== key) ?? []
      if ((await api.setTaints(node, remaining, signal)) === 'conflict') return undefined
      const fields = { taint: key, afterMs: elapsedMs() }
      if (reason === undefined) log.info(fields, 'removed the startup taint')
      else log.warn({ ...fields, reason }, 'removed the startup taint before the mirror was ready')
    }
    return hasTaint(node, unregisteredTaint) ? undefined : true
  }
  await retry(attempt, options, signal)
}
