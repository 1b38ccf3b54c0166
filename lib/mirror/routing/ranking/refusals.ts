import { LRUCache } from 'lru-cache'
import { backoffMs } from '../../../base/core/backoff.ts'
import type { BlobName, TransferReport } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { sourcePolicy } from './policy.ts'

const maxRefusals = 1024

/**
 * `declined`: the peer cannot serve this request now. `refused`: it does not serve the blob under this name.
 * `corrupt`: its copy has failed verification.
 */
export type Refusal = 'declined' | 'refused' | 'corrupt'

/** How long the first refusal applies. It doubles with each repetition. */
const firstMs: Readonly<Record<Refusal, number>> = {
  // A busy holder's `Retry-After`.
  declined: 1000,
  refused: sourcePolicy.penaltyMs,
  corrupt: sourcePolicy.maxPenaltyMs,
}

/**
 * The blobs that peers have not served, although the catalog or a steward offered them. Unlike a penalty, a refusal
 * covers one blob of one repository, and does not end when the peer delivers another.
 */
export class BlobRefusals {
  readonly #entries = new LRUCache<string, { refusal: Refusal; count: number; untilMs: number }>({
    max: maxRefusals,
  })

  /** The refusal in effect, if there is one. */
  of(peerId: PeerId, blob: BlobName, nowMs: number): Refusal | undefined {
    const entry = this.#entries.peek(keyOf(peerId, blob))
    return entry && nowMs < entry.untilMs ? entry.refusal : undefined
  }

  finished(report: TransferReport, nowMs: number): void {
    if (report.blob === undefined) return
    const key = keyOf(report.peerId, report.blob)
    const refusal = refusalIn(report)
    if (refusal === undefined) {
      if (report.outcome === 'complete') this.#entries.delete(key)
      return
    }
    const maxMs = sourcePolicy.maxPenaltyMs
    const last = this.#entries.get(key)
    if (last && nowMs < last.untilMs && firstMs[refusal] <= firstMs[last.refusal]) return
    const count = last?.refusal === refusal && nowMs - last.untilMs < maxMs ? last.count + 1 : 0
    this.#entries.set(key, {
      refusal,
      count,
      untilMs: nowMs + backoffMs(count, { firstMs: firstMs[refusal], maxMs }),
    })
  }
}

function keyOf(peerId: PeerId, { registry, repository, digest }: BlobName): string {
  return `${peerId} ${registry}/${repository}@${digest}`
}

function refusalIn({ outcome, status, rest }: TransferReport): Refusal | undefined {
  if (outcome === 'wrong-bytes' || outcome === 'disputed') return 'corrupt'
  if (outcome === 'busy' || status === 416) return 'declined'
  if (outcome !== 'refused') return undefined
  // A parent may be about to become a holder.
  return rest?.isParent ? 'declined' : 'refused'
}
