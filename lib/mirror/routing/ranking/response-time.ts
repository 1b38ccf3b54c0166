import type { PeerId } from '../../../base/core/peer-id.ts'
import { sourcePolicy } from './policy.ts'

/** The smoothing factor for faster responses. A slower response replaces the estimate immediately. */
const decay = 1 / 8

/**
 * The typical response time of peers, which extends every timeout while this node or the cluster is overloaded. The
 * slowest peer is ignored, because a faulty node must not extend its own timeout.
 */
export class ResponseTime {
  #slowest: { readonly peerId: PeerId; readonly ms: number } | undefined
  #usualMs = 0
  #measuredAtMs = Number.NEGATIVE_INFINITY

  ms(nowMs: number): number {
    const { overloadMs, maxResponseMs } = sourcePolicy
    return nowMs - this.#measuredAtMs < overloadMs ? Math.min(this.#usualMs, maxResponseMs) : 0
  }

  add(peerId: PeerId, ms: number, nowMs: number): void {
    const slowest = nowMs - this.#measuredAtMs < sourcePolicy.overloadMs ? this.#slowest : undefined
    this.#usualMs = this.ms(nowMs)
    this.#measuredAtMs = nowMs
    if (slowest === undefined || slowest.peerId === peerId) {
      this.#slowest = { peerId, ms: smooth(slowest?.ms ?? 0, ms) }
      return
    }
    this.#usualMs = smooth(this.#usualMs, Math.min(ms, slowest.ms))
    this.#slowest = ms > slowest.ms ? { peerId, ms } : { ...slowest, ms: smooth(slowest.ms, ms) }
  }
}

function smooth(estimateMs: number, sampleMs: number): number {
  return estimateMs + (sampleMs - estimateMs) * (sampleMs > estimateMs ? 1 : decay)
}
