import { setImmediate as nextTurn } from 'node:timers/promises'
import { backoffMs } from '../../base/core/backoff.ts'
import { describeError } from '../../base/core/errors.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Rng } from '../../base/core/ports.ts'
import {
  decodeRecords,
  encodeRequest,
  maxAttestationSizeBytes,
  maxRecordsPerRequest,
  type RecordWithProof,
} from './machine/exchange.ts'
import { maxRecordSizeBytes, type SignedRecord } from './machine/record.ts'
import { defaultSettings } from './machine/settings.ts'

/** Records needed within this window are fetched in one request. */
const coalesceMs = 30
/** Delay before querying a connected peer, which may not have received the record yet. */
const spreadMs = 300
/** The retry delay after a peer lacked the record. */
const backoff = { firstMs: 250, maxMs: 4_000 }
/** Number of attempts at connected peers before dialling the sender of the update. */
const connectedAttempts = 4
const maxAttempts = 6
const maxInFlight = 4
/** Allows for every record that the state machine awaits, plus newer records of the same members. */
const maxPending = 2 * defaultSettings.maxAwaitedRecords
const requestTimeoutMs = 5_000

interface WantedRecord {
  readonly hash: string
  reporter: PeerId
  attempts: number
}

export interface FetcherParts {
  readonly rpc: PeerRpc
  readonly rng: Rng
  readonly logger: Logger
  readonly connected: () => readonly PeerId[]
  /** Validates a received record. Returns undefined if it is rejected. */
  readonly admit: (received: RecordWithProof) => SignedRecord | undefined
  readonly accept: (signed: SignedRecord) => void
}

/**
 * Fetches member records by hash, in batches. It tries connected peers before the sender of the update, so that one
 * update does not make every node dial the same peer.
 */
export class RecordFetcher {
  readonly #parts: FetcherParts
  readonly #waiting = new Map<string, WantedRecord>()
  /** Hashes that are being fetched or are waiting for a delayed attempt. */
  readonly #asked = new Set<string>()
  #inFlight = 0
  #timer: NodeJS.Timeout | undefined
  #stopped = false

  constructor(parts: FetcherParts) {
    this.#parts = parts
  }

  want(hash: string, reporter: PeerId): void {
    if (this.#asked.has(hash) || this.#waiting.size + this.#asked.size >= maxPending) return
    const want = { hash, reporter, attempts: 0 }
    if (shouldFetchFromReporter(want, this.#parts.connected())) this.#enqueue(want)
    else this.#enqueueAfter(spreadMs, want)
  }

  stop(): void {
    this.#stopped = true
    clearTimeout(this.#timer)
    this.#waiting.clear()
  }

  #enqueue(want: WantedRecord): void {
    const known = this.#waiting.get(want.hash)
    if (known === undefined) this.#waiting.set(want.hash, want)
    else known.reporter = want.reporter
    this.#schedule()
  }

  #schedule(): void {
    if (this.#stopped || this.#timer !== undefined || this.#inFlight >= maxInFlight) return
    this.#timer = setTimeout(() => {
      this.#timer = undefined
      this.#flush()
    }, coalesceMs)
  }

  #flush(): void {
    const connected = this.#parts.connected()
    const batches = new Map<PeerId, WantedRecord[]>()
    for (const want of this.#waiting.values()) {
      const source = this.#sourceOf(want, connected)
      const batch = batches.get(source)
      if (batch === undefined) {
        if (this.#inFlight + batches.size >= maxInFlight) continue
        batches.set(source, [want])
      } else if (batch.length < maxRecordsPerRequest) batch.push(want)
    }
    for (const [source, batch] of batches) void this.#fetch(source, batch)
    if (this.#waiting.size > 0) this.#schedule()
  }

  #sourceOf(want: WantedRecord, connected: readonly PeerId[]): PeerId {
    if (shouldFetchFromReporter(want, connected)) return want.reporter
    return connected[Math.floor(this.#parts.rng.next() * connected.length)] ?? want.reporter
  }

  async #fetch(source: PeerId, batch: readonly WantedRecord[]): Promise<void> {
    this.#inFlight++
    for (const { hash } of batch) {
      this.#waiting.delete(hash)
      this.#asked.add(hash)
    }
    const got = new Set<string>()
    try {
      const request = encodeRequest({ kind: 'records', hashes: batch.map(({ hash }) => hash) })
      const maxAnswerSizeBytes = batch.length * (maxRecordSizeBytes + maxAttestationSizeBytes + 64)
      const options = { timeoutMs: requestTimeoutMs, maxAnswerSizeBytes }
      for (const frame of await this.#parts.rpc.request(source, rpcProtocols.membership, request, options)) {
        for (const received of decodeRecords(frame)) {
          // Verifying a record and restoring its saved inventory take milliseconds, so yield to let probes and pulls run.
          await nextTurn()
          const signed = this.#parts.admit(received)
          if (signed === undefined || this.#stopped) continue
          got.add(signed.hash)
          this.#parts.accept(signed)
        }
      }
    } catch (error) {
      this.#parts.logger.debug(
        { peerId: source, reason: describeError(error) },
        'records could not be fetched',
      )
    }
    this.#inFlight--
    for (const want of batch) {
      if (got.has(want.hash) || want.attempts + 1 >= maxAttempts) this.#asked.delete(want.hash)
      else this.#enqueueAfter(backoffMs(want.attempts, backoff), { ...want, attempts: want.attempts + 1 })
    }
    if (this.#waiting.size > 0) this.#schedule()
  }

  #enqueueAfter(delayMs: number, want: WantedRecord): void {
    this.#asked.add(want.hash)
    setTimeout(() => {
      this.#asked.delete(want.hash)
      this.#enqueue(want)
    }, delayMs).unref()
  }
}

/** Whether to fetch from the sender of the update instead of a random connected peer. */
function shouldFetchFromReporter(
  { reporter, attempts }: WantedRecord,
  connected: readonly PeerId[],
): boolean {
  return attempts >= connectedAttempts || connected.length === 0 || connected.includes(reporter)
}
