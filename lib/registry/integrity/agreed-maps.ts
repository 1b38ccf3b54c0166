import { LRUCache } from 'lru-cache'
import { type ChunkMap, chunkMapKey } from '../../core/chunk-map.ts'
import type { Digest } from '../../core/digest.ts'
import type { CandidatePeer } from '../../core/lookup.ts'
import type { PeerClient } from '../peers/peer-client.ts'
import { voteOnMaps } from '../transfer/plan/map-vote.ts'
import type { CheckJob } from '../transfer/transfer-check.ts'
import type { DisputedClaim, Disputes } from './dispute.ts'
import { askForMap, questionDelayMs } from './map-requests.ts'

export type MapAgreement =
  | { readonly type: 'agreed'; readonly map: ChunkMap; readonly voters: readonly CandidatePeer[] }
  | { readonly type: 'tied' }
  | { readonly type: 'too-few' }

export interface AgreedMapsDeps {
  readonly peers: Pick<PeerClient, 'open'>
  readonly disputes: Pick<Disputes, 'settle'>
}

/** The maximum number of maps in a vote. A holder without a map is replaced by the next one. */
const maxVotes = 3
/** The vote closes after this long if two maps have arrived. One map proves nothing, so the second gets more time. */
const mapTimeoutMs = 500
const secondMapTimeoutMs = 1500
/** A client that fetches a blob in ranges asks for them within this time. */
const keptForMs = 60_000
const maxKeptBytes = 8 * 2 ** 20

/**
 * Fetches chunk maps from holders and votes on them. Concurrent requests share a vote, and a unanimous result is
 * cached for later ranges of the blob.
 */
export class AgreedMaps {
  readonly #deps: AgreedMapsDeps
  readonly #kept = new LRUCache<Digest, Extract<MapAgreement, { type: 'agreed' }>>({
    maxSize: maxKeptBytes,
    sizeCalculation: ({ map }) => 2 * map.pieces.length + 1024,
    ttl: keptForMs,
  })
  readonly #asking = new Map<Digest, Promise<MapAgreement>>()

  constructor(deps: AgreedMapsDeps) {
    this.#deps = deps
  }

  /** Never rejects; takes a bounded time. */
  async find(job: Pick<CheckJob, 'digest' | 'path' | 'body' | 'candidates'>): Promise<MapAgreement> {
    const { digest, body } = job
    const kept = this.#kept.get(digest)
    if (kept !== undefined && kept.map.sizeBytes === body.sizeBytes) return kept
    let asking = this.#asking.get(digest)
    if (asking === undefined) {
      asking = this.#vote(job).finally(() => this.#asking.delete(digest))
      this.#asking.set(digest, asking)
    }
    const agreement = await asking
    // The request that started the vote may have seen a different size.
    return agreement.type === 'agreed' && agreement.map.sizeBytes !== body.sizeBytes
      ? { type: 'tied' }
      : agreement
  }

  /** Discards a cached map after data failed to match it. */
  forget(digest: Digest): void {
    this.#kept.delete(digest)
  }

  async #vote(job: Pick<CheckJob, 'digest' | 'path' | 'body' | 'candidates'>): Promise<MapAgreement> {
    const { digest, path } = job
    const { claims, maps } = await this.#collect(job)
    const verdict = voteOnMaps(claims)
    if (verdict.type !== 'too-few' && maps.size > 1) this.#deps.disputes.settle(digest, path, claims)
    if (verdict.type !== 'agreed') return verdict
    const { voters } = verdict
    const agreed = { type: 'agreed', map: maps.get(verdict.key) as ChunkMap, voters } as const
    if (maps.size === 1) this.#kept.set(digest, agreed)
    return agreed
  }

  /** Collects the maps of up to three holders within the timeouts. */
  async #collect({
    digest,
    path,
    body,
    candidates,
  }: Pick<CheckJob, 'digest' | 'path' | 'body' | 'candidates'>) {
    const waiting = [...candidates]
    const claims: DisputedClaim[] = []
    const maps = new Map<string, ChunkMap>()
    const { promise: decided, resolve: decide } = Promise.withResolvers<void>()
    // Once two maps agree, the third cannot change the result.
    const enough = new AbortController()
    const { signal } = enough
    let late = false
    const ask = async (): Promise<void> => {
      for (let next = waiting.shift(); next !== undefined && !signal.aborted; next = waiting.shift()) {
        const { peer } = next
        const map = await askForMap({ peers: this.#deps.peers, peer, path, signal }, digest, body.sizeBytes)
        if (map === undefined || signal.aborted) continue
        const key = chunkMapKey(map)
        claims.push({ peer, key })
        if (maps.has(key) || (claims.length >= 2 && late)) decide()
        maps.set(key, map)
        return
      }
    }
    const distanceMs = questionDelayMs(candidates.slice(0, maxVotes))
    const first = setTimeout(() => {
      late = true
      if (claims.length >= 2) decide()
    }, mapTimeoutMs + distanceMs)
    const last = setTimeout(decide, secondMapTimeoutMs + distanceMs)
    void Promise.all(Array.from({ length: maxVotes }, ask)).then(() => decide())
    await decided
    clearTimeout(first)
    clearTimeout(last)
    enough.abort()
    return { claims, maps }
  }
}
