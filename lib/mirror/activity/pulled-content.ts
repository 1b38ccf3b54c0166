import { LRUCache } from 'lru-cache'
import type { StoreBlob, StoreChange } from '../../base/core/content-store.ts'
import { isMiss, type RequestReport } from '../../base/core/lookup.ts'
import type { Clock } from '../../base/core/ports.ts'
import { addedBy } from '../../base/core/store-view.ts'
import type { TrafficSubject } from './held-traffic.ts'

/** A blob that reaches the store later than this after a request is not attributed to that request. */
const pullMs = 3_600_000
const maxDigests = 4096

type OnPulled = (from: 'peers' | 'registry', bytes: number, subject: TrafficSubject) => void

interface Requested {
  readonly registry: string | undefined
  /** Bytes of the blob that this node served. */
  readonly servedBytes: number
  readonly from: 'mirror' | 'redirect' | 'registry'
}

/**
 * Infers the traffic that bypassed Starling. If a missed or redirected blob later appears in the store, containerd
 * downloaded the remaining bytes directly.
 */
export class PulledContent {
  readonly #requested: LRUCache<string, Requested>
  readonly #onPulled: OnPulled

  constructor(clock: Clock, onPulled: OnPulled) {
    const perf = { now: () => clock.monotonicMs() }
    this.#requested = new LRUCache({ max: maxDigests, ttl: pullMs, perf })
    this.#onPulled = onPulled
  }

  requested(report: RequestReport): void {
    if (report.fromPeer || report.method !== 'GET') return
    const target = report.content?.target
    if (target?.startsWith('sha256:') !== true) return
    const { servedBytes, from } = this.#requested.get(target) ?? { servedBytes: 0, from: 'mirror' }
    const { registry } = report
    if (isMiss(report)) this.#requested.set(target, { registry, servedBytes, from: 'registry' })
    else if (report.source === 'redirect')
      this.#requested.set(target, { registry, servedBytes, from: 'redirect' })
    else this.#requested.set(target, { registry, servedBytes: servedBytes + report.bytes, from })
  }

  /** Counts each stored blob once. It is counted again only after a new request. */
  stored(change: StoreChange): void {
    if (this.#requested.size > 0) for (const blob of addedBy(change).blobs) this.#blobStored(blob)
  }

  #blobStored({ digest, sizeBytes }: StoreBlob): void {
    const requested = this.#requested.get(digest)
    if (requested === undefined) return
    this.#requested.delete(digest)
    const bytes = Math.max(0, sizeBytes - requested.servedBytes)
    if (requested.from !== 'mirror' && bytes > 0)
      this.#onPulled(requested.from === 'redirect' ? 'peers' : 'registry', bytes, {
        registry: requested.registry,
        target: digest,
        sizeBytes,
      })
  }
}
