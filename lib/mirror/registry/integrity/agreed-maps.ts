import { LRUCache } from 'lru-cache'
import { type ChunkMap, chunkMapKey, onlyPrefixes, verifiesRanges } from '../../../base/core/chunk-map.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { Candidate, CandidatePeer } from '../../../base/core/lookup.ts'
import { maxBufferedSizeBytes } from '../../../base/core/spool.ts'
import { upTo } from '../../../base/system/within.ts'
import type { PeerClient } from '../peers/peer-client.ts'
import { ended } from '../transfer/ended.ts'
import { voteOnMaps } from '../transfer/plan/map-vote.ts'
import type { CheckJob } from '../transfer/transfer-check.ts'
import type { Disputes } from './dispute.ts'
import { askForMap, questionDelayMs } from './map-requests.ts'

export type MapAgreement =
  | { readonly type: 'agreed'; readonly map: ChunkMap; readonly voters: readonly CandidatePeer[] }
  | { readonly type: 'tied' }
  | { readonly type: 'too-few' }

type MapQuestion = Pick<CheckJob, 'digest' | 'path' | 'body' | 'candidates'>

/** The holders of a blob, best first, and its size according to a manifest. */
export type HolderChoice = Omit<MapQuestion, 'body'> & { readonly sizeBytes: number }

interface Supplied {
  readonly peer: CandidatePeer
  readonly map: ChunkMap
}

export interface AgreedMapsDeps {
  readonly peers: Pick<PeerClient, 'open'>
  readonly disputes: Pick<Disputes, 'settle'>
}

/** The maximum number of maps in a vote. A holder without a map is replaced by the next one. */
const maxVotes = 3
/** The third holder is queried after this long, and gets as long to break a tie. One map proves nothing, so the second gets more time. */
const mapTimeoutMs = 500
const secondMapTimeoutMs = 1500
/** The delay that looking for holders with checksums may add to a transfer. */
const preferenceTimeoutMs = 250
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
    sizeCalculation: ({ map }) => 2 * map.prefixes.length + 1024,
    ttl: keptForMs,
  })
  readonly #asking = new Map<string, Promise<MapAgreement>>()

  constructor(deps: AgreedMapsDeps) {
    this.#deps = deps
  }

  /** The agreed map may have another size than the body. Never rejects, and takes a limited time. */
  async find(job: MapQuestion): Promise<MapAgreement> {
    const { digest, body } = job
    const kept = this.#kept.get(digest)
    const needsPieces = body.start > 0 || body.end < body.sizeBytes - 1
    if (kept?.map.sizeBytes === body.sizeBytes && (!needsPieces || verifiesRanges(kept.map))) return kept
    const key = `${digest} ${needsPieces}`
    return this.#asking.getOrInsertComputed(key, () =>
      this.#vote(job, needsPieces).finally(() => this.#asking.delete(key)),
    )
  }

  /**
   * Moves holders that would have to hash a blob behind their equals, before a transfer of the complete blob. Only the first few are
   * queried, so the load still spreads over all holders. If their maps agree, the transfer needs no further vote. Never rejects.
   */
  async preferHashed({ digest, path, candidates, sizeBytes }: HolderChoice): Promise<readonly Candidate[]> {
    const equals = candidates.filter(({ isReserve }) => !isReserve)
    // A smaller blob is hashed in less time than the question may take, and has no vote.
    if (sizeBytes <= maxBufferedSizeBytes || equals.length < 2) return candidates
    const waiting = equals.slice(0, maxVotes)
    const timeoutMs = preferenceTimeoutMs + questionDelayMs(waiting)
    const supplied: Supplied[] = []
    const unhashed = new Set<Candidate>()
    const enough = new AbortController()
    const { signal } = enough
    const ask = async (): Promise<void> => {
      for (let next = waiting.shift(); next !== undefined && !signal.aborted; next = waiting.shift()) {
        const { peer } = next
        const question = { peers: this.#deps.peers, peer, path, signal }
        const map = await askForMap(question, digest, { needsPieces: false, mayHash: false })
        if (map === 'missing') unhashed.add(next)
        else return void (map && supplied.push({ peer, map }))
      }
    }
    await upTo(timeoutMs, Promise.all([ask(), ask()]))
    enough.abort(ended)
    const claims = toClaims(supplied)
    // A disagreement is left to the transfer's vote, which settles it.
    if (voteOnMaps(claims).type === 'agreed') this.#count(digest, path, claims)
    if (supplied.length === 0) return candidates
    const rankOf = (candidate: Candidate) => (candidate.isReserve ? 2 : Number(unhashed.has(candidate)))
    return candidates.toSorted((a, b) => rankOf(a) - rankOf(b))
  }

  /** Discards a cached map after data failed to match it. */
  forget(digest: Digest): void {
    this.#kept.delete(digest)
  }

  async #vote(job: MapQuestion, needsPieces: boolean): Promise<MapAgreement> {
    return this.#count(job.digest, job.path, toClaims(await this.#collect(job, needsPieces)))
  }

  #count(digest: Digest, path: string, claims: ReturnType<typeof toClaims>): MapAgreement {
    const maps = new Map(claims.map(({ key, map }) => [key, map]))
    const vote = voteOnMaps(claims)
    if (vote.type !== 'too-few' && maps.size > 1) this.#deps.disputes.settle(digest, path, claims)
    if (vote.type !== 'agreed') return vote
    const { voters } = vote
    const agreed = { type: 'agreed', map: maps.get(vote.key) as ChunkMap, voters } as const
    if (maps.size === 1) this.#kept.set(digest, agreed)
    return agreed
  }

  /** Collects maps within the timeouts. A holder may have to hash the blob, so a third is queried only if two do not agree in time. */
  async #collect({ digest, path, candidates }: MapQuestion, needsPieces: boolean): Promise<Supplied[]> {
    const request = { needsPieces, mayHash: true }
    const waiting = [...candidates]
    const supplied: Supplied[] = []
    const { promise: agreed, resolve: agree } = Promise.withResolvers<void>()
    const enough = new AbortController()
    const { signal } = enough
    const ask = async (): Promise<void> => {
      for (let next = waiting.shift(); next !== undefined && !signal.aborted; next = waiting.shift()) {
        const { peer } = next
        const map = await askForMap({ peers: this.#deps.peers, peer, path, signal }, digest, request)
        if (typeof map !== 'object' || signal.aborted) continue
        supplied.push({ peer, map })
        if (voteOnMaps(toClaims(supplied)).type !== 'agreed') return
        enough.abort(ended)
        return agree()
      }
    }
    const distanceMs = questionDelayMs(candidates.slice(0, maxVotes))
    const asked = [ask(), ask()]
    const wait = (timeoutMs: number) =>
      upTo(timeoutMs + distanceMs, Promise.race([agreed, Promise.all(asked)]))
    await wait(mapTimeoutMs)
    asked.push(ask())
    await wait(supplied.length >= 2 ? mapTimeoutMs : secondMapTimeoutMs - mapTimeoutMs)
    enough.abort(ended)
    return supplied
  }
}

/** Pieces count only if every holder has supplied them. */
function toClaims(supplied: readonly Supplied[]) {
  const havePieces = supplied.every(({ map }) => verifiesRanges(map))
  return supplied.map(({ peer, map }) => {
    const compared = havePieces ? map : onlyPrefixes(map)
    return { peer, map: compared, key: chunkMapKey(compared) }
  })
}
