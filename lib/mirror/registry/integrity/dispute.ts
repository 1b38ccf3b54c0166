import { setTimeout as delay } from 'node:timers/promises'
import { LRUCache } from 'lru-cache'
import {
  type ChunkMap,
  chunkMapKey,
  hashOfPiece,
  onlyPrefixes,
  pieceCount,
} from '../../../base/core/chunk-map.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { DiskLimits } from '../../../base/core/disk-space.ts'
import type { CandidatePeer, CorruptionEvidence, RegistryControl } from '../../../base/core/lookup.ts'
import type { Logger } from '../../../base/core/ports.ts'
import type { LocalBlob } from '../local/local-store.ts'
import type { PeerClient } from '../peers/peer-client.ts'
import type { MapClaim } from '../transfer/plan/map-vote.ts'
import { TransferAttempt } from '../transfer/transfer-attempt.ts'
import type { ReceivedPiece } from '../transfer/transfer-check.ts'
import type { CorruptionSuspicion } from '../transfer/transfer-job.ts'
import { fetchCopy } from './checked-copy.ts'
import { KeptCopies } from './kept-copies.ts'

export interface DisputeDeps {
  readonly peers: Pick<PeerClient, 'open'>
  /** The directory that briefly keeps a verified copy for waiting clients. If undefined, no copy is kept. */
  readonly folder?: string | undefined
  readonly diskLimits?: () => DiskLimits
  readonly control: RegistryControl
  readonly log: Logger
  readonly now: () => number
}

/** The map and the pieces that one holder gave of a blob. */
interface Party {
  readonly peer: CandidatePeer
  /** Equal for holders that gave equal maps. */
  key: string | undefined
  readonly pieces: ReceivedPiece[]
  /** The holder's copy must be hashed even if its map is correct. */
  suspect: boolean
  isCorrupt: boolean
}

/** The verified map of a blob, and the holders whose copies matched it. */
interface Known {
  readonly map: ChunkMap
  readonly cleared: Set<string>
}

interface Dispute {
  readonly path: string
  readonly parties: Map<string, Party>
}

/** Containerd waits 30 s for response headers. A copy that arrives later serves its retry. */
const copyTimeoutMs = 25_000
const copyPollMs = 50
const maxWaiting = 16
const maxParties = 16
const maxPiecesOfParty = 4
const maxKnownBytes = 8 * 2 ** 20
/** How long a verified map is used to judge new claims without downloading the blob again. */
const knownForMs = 600_000

const explanations: Readonly<Record<Exclude<CorruptionEvidence['evidence'], 'digest'>, string>> = {
  copy: 'its copy is corrupt',
  map: 'its chunk map is wrong',
  piece: 'it sent a corrupt piece',
}

/**
 * Identifies the faulty holder when holders disagree or a striped body is corrupt. Their copies are downloaded and
 * hashed in the background, one at a time. The first valid copy yields the map against which all other maps and pieces
 * are judged. A holder is reported only on proof, never for being outvoted.
 */
export class Disputes {
  readonly #deps: DisputeDeps
  readonly #waiting = new Map<Digest, Dispute>()
  readonly #known = new LRUCache<Digest, Known>({
    maxSize: maxKnownBytes,
    sizeCalculation: ({ map }) => 2 * map.pieces.length + 1024,
    ttl: knownForMs,
  })
  readonly #copies = new KeptCopies()
  readonly #abort = new AbortController()
  #turn: Promise<void> = Promise.resolve()

  constructor(deps: DisputeDeps) {
    this.#deps = deps
  }

  /** Starts a dispute between holders with different maps. `path` is the blob's path and query. */
  settle(digest: Digest, path: string, claims: readonly MapClaim<CandidatePeer>[]): void {
    const dispute = this.#open(digest, path)
    for (const { peer, key } of claims) {
      const party = partyOf(dispute, peer)
      if (party !== undefined) party.key = key
    }
    this.#begin(digest, dispute)
  }

  suspect({ digest, path, peers, piece }: CorruptionSuspicion): void {
    const dispute = this.#open(digest, path)
    for (const peer of peers) {
      const party = partyOf(dispute, peer)
      if (party === undefined) continue
      party.suspect = true
      if (piece !== undefined && party.pieces.length < maxPiecesOfParty) party.pieces.push(piece)
    }
    this.#begin(digest, dispute)
  }

  /** Waits for a verified copy of a disputed blob. Undefined if none arrives in time. */
  async verifiedCopy(digest: Digest, signal: AbortSignal): Promise<LocalBlob | undefined> {
    const untilMs = this.#deps.now() + copyTimeoutMs
    for (;;) {
      const copy = this.#copies.open(digest)
      if (copy !== undefined || !this.#waiting.has(digest)) return copy
      if (signal.aborted || this.#deps.now() >= untilMs) return undefined
      await delay(copyPollMs)
    }
  }

  isDisputed(digest: Digest): boolean {
    return this.#waiting.has(digest)
  }

  close(): void {
    this.#abort.abort()
    this.#copies.close()
  }

  #open(digest: Digest, path: string): Dispute {
    return this.#waiting.get(digest) ?? { path, parties: new Map() }
  }

  /** Queues a dispute, unless it is already queued or the queue is full. */
  #begin(digest: Digest, dispute: Dispute): void {
    if (this.#waiting.has(digest) || this.#waiting.size >= maxWaiting) return
    this.#waiting.set(digest, dispute)
    const peers = [...dispute.parties.values()].map(({ peer }) => peer.name)
    this.#deps.log.warn({ digest, peers }, 'holders disagree about a blob; verifying their copies')
    this.#turn = this.#turn
      .then(() => this.#settle(digest, dispute))
      .catch(() => {})
      .finally(() => this.#waiting.delete(digest))
  }

  async #settle(digest: Digest, { path, parties }: Dispute): Promise<void> {
    let known = this.#known.get(digest)
    for (const party of parties.values()) {
      const { peer } = party
      if (known !== undefined) {
        const settled = this.#judge(digest, party, known.map) || !party.suspect
        if (settled || known.cleared.has(peer.peerId)) continue
      }
      const { peers, folder } = this.#deps
      const isKept = this.#copies.has(digest)
      const { signal } = this.#abort
      const place = { folder: isKept ? undefined : folder, diskLimits: this.#deps.diskLimits?.() }
      const copy = await fetchCopy({ peers, digest, path, signal, ...place }, peer)
      if (copy === 'wrong') this.#markCorrupt(digest, party, 'copy')
      else if (copy !== undefined) {
        if (copy.file !== undefined) this.#copies.put(digest, copy.file, copy.map.sizeBytes)
        known ??= { map: copy.map, cleared: new Set() }
        known.cleared.add(peer.peerId)
        this.#known.set(digest, known)
      }
    }
    if (known === undefined) {
      this.#deps.log.warn({ digest }, 'no holder supplied a valid copy of a disputed blob')
      return
    }
    for (const party of parties.values()) this.#judge(digest, party, known.map)
  }

  /** Compares a holder's map and pieces with the verified map. True if the holder is proven faulty. */
  #judge(digest: Digest, party: Party, right: ChunkMap): boolean {
    const { key, pieces } = party
    const rightKeys = [right, onlyPrefixes(right)].map(chunkMapKey)
    if (key !== undefined && !rightKeys.includes(key)) this.#markCorrupt(digest, party, 'map')
    else if (pieces.some((piece) => isWrong(piece, right))) this.#markCorrupt(digest, party, 'piece')
    return party.isCorrupt
  }

  #markCorrupt(digest: Digest, party: Party, evidence: keyof typeof explanations): void {
    if (party.isCorrupt) return
    party.isCorrupt = true
    new TransferAttempt(party.peer, this.#deps).markCorrupt({ digest, evidence }, explanations[evidence])
  }
}

function partyOf({ parties }: Dispute, peer: CandidatePeer): Party | undefined {
  const known = parties.get(peer.peerId)
  if (known !== undefined || parties.size >= maxParties) return known
  const party: Party = { peer, key: undefined, pieces: [], suspect: false, isCorrupt: false }
  parties.set(peer.peerId, party)
  return party
}

function isWrong({ index, sha256 }: ReceivedPiece, right: ChunkMap): boolean {
  return index >= pieceCount(right.sizeBytes) || Buffer.compare(hashOfPiece(right, index), sha256) !== 0
}
