/**
 * A node whose own link is full gets the same rate from a healthy peer as a fast node gets from a slow one. It tells them apart by
 * requesting data from a third node beside its running transfers. If that data is slow too, a trial could not be faster.
 */
import type { MembershipService } from '../../../base/core/cluster.ts'
import { type PeerRpc, rpcProtocols } from '../../../base/core/messaging.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Clock, Logger } from '../../../base/core/ports.ts'
import { applies, type CapacityResult, capacityTerms } from '../ranking/capacity.ts'
import { sourcePolicy } from '../ranking/policy.ts'
import { encodeCapacity } from './messages.ts'

/** One third node may be slow itself. */
const maxSenders = 2

export interface OwnLinkOptions {
  readonly membership: Pick<MembershipService, 'self' | 'members'>
  /** It must extend timeouts by the peer's round trips. */
  readonly rpc: Pick<PeerRpc, 'request'>
  readonly clock: Clock
  readonly log: Logger
}

/** Tests this node's inbound link. `CapacityTests` serves the data on the other side. */
export class OwnLink {
  readonly #options: OwnLinkOptions
  /** As for a leader, a pass clears the suspect: this link is the bottleneck. */
  #result: CapacityResult | undefined

  constructor(options: OwnLinkOptions) {
    this.#options = options
  }

  /** Whether a test has shown that this rate fills the link. Undefined if no result applies. */
  isFull(bytesPerSecond: number): boolean | undefined {
    const result = this.#result
    return result && applies(result, bytesPerSecond, this.#nowMs) ? result.hasPassed : undefined
  }

  /** Tests the link with the nearest other nodes of this zone, unless a result applies. Never rejects. */
  async test(suspect: PeerId, bytesPerSecond: number): Promise<void> {
    const { membership, log } = this.#options
    // The smallest test could fail on a link that is still far faster than the suspect.
    const isTooSmall = capacityTerms(bytesPerSecond).sizeBytes <= sourcePolicy.burstBytes
    if (isTooSmall || this.isFull(bytesPerSecond) !== undefined) return
    const { zone } = membership.self().record
    const senders = membership
      .members()
      .filter(({ self, state }) => !self && state === 'alive')
      .filter(({ record }) => record.zone === zone && record.peerId !== suspect)
      .sort((a, b) => (a.rttMs ?? Number.MAX_VALUE) - (b.rttMs ?? Number.MAX_VALUE))
      .slice(0, maxSenders)
    if (senders.length === 0) return
    // The test takes its data from the pull's rate, so the senders divide it.
    const rate = Math.ceil(bytesPerSecond / senders.length)
    const results = senders.map(({ record }) => this.#isSlow(record.peerId, rate))
    // One fast sender decides, so that the trial does not wait for an unresponsive one.
    const all = Promise.all(results).then((areSlow) => areSlow.every(Boolean))
    const isFull = await Promise.race(results.map(async (isSlow) => (await isSlow) && all))
    this.#result = { hasPassed: isFull, bytesPerSecond, atMs: this.#nowMs }
    log.info({ isFull, bytesPerSecond: Math.round(bytesPerSecond) }, "this node's link was tested")
  }

  /** False if the peer refuses or does not respond. */
  async #isSlow(peerId: PeerId, bytesPerSecond: number): Promise<boolean> {
    const { sizeBytes, timeoutMs } = capacityTerms(bytesPerSecond)
    const request = (type: 'ping' | 'sample', limitMs: number) =>
      this.#options.rpc
        .request(peerId, rpcProtocols.capacity, encodeCapacity({ type, bytesPerSecond }), {
          timeoutMs: limitMs,
          maxAnswerSizeBytes: sizeBytes,
        })
        .catch(() => undefined)
    // The first request opens the connection, whose time must not count.
    if ((await request('ping', sourcePolicy.measuredMs)) === undefined) return false
    const startedMs = this.#nowMs
    // A timer can fire a millisecond early.
    const isRefused = (await request('sample', timeoutMs + 1))?.length === 0
    // The queue of a full link extends the request's timeout, so a complete response can be slow too.
    return !isRefused && this.#nowMs - startedMs >= timeoutMs
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}
