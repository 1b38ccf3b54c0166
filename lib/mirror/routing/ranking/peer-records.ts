import { LRUCache } from 'lru-cache'
import type { AvoidCause, TransferReport, UploadLoad } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { BodyRate } from './body-rate.ts'
import { Meter } from './meter.ts'
import { isSevere, Penalty } from './penalty.ts'
import { sourcePolicy } from './policy.ts'
import { BlobRefusals } from './refusals.ts'

const never = Number.NEGATIVE_INFINITY
const maxRecords = 1024
/** Failures must span this long to be reported, so that a quick restart is not. */
const minSilenceMs = 1000

/** A member whose registry port cannot be used. */
export interface SilentPeer {
  readonly peerId: PeerId
  /** The last error. */
  readonly reason: string
  /** The TCP connection succeeded, but the TLS handshake or the identity check failed. */
  readonly isReached: boolean
}

export interface SilenceView {
  readonly peers: readonly SilentPeer[]
  /** No peer has responded since the last failure. */
  readonly hasNoResponse: boolean
}

/** This node's knowledge of one peer as a source. Invariant: `running` counts all threads' requests, and is 0 once they have ended. */
export class PeerRecord {
  /** Advances only while the peer has data that this node is waiting for. */
  meter = new Meter()
  /** The rate that earlier pulls measured. */
  earlierRate: number | undefined
  readonly bodyRate = new BodyRate()
  readonly penalty = new Penalty()
  /** This node's running requests. */
  running = 0
  /** The load that the peer last declared, the time of that, and the time of the last request for it. */
  load: UploadLoad = { peers: 1, limitBytesPerSecond: Number.POSITIVE_INFINITY }
  loadAtMs = never
  loadAskedMs = never
  receivedAtMs = never
  /** The time that timeouts have wasted since the peer last worked, and the end of the last one. */
  lostMs = 0
  timedOutAtMs = never
  /** Since when the peer's requests have failed without any data, and the end of the last one. */
  failures: { readonly sinceMs: number; readonly lastMs: number } | undefined
  /** Present while the registry port fails. */
  silence: (SilentPeer & { readonly firstMs: number; readonly lastMs: number }) | undefined

  /** The inverse of this node's share of the peer's link. TCP shares it among connections, not among nodes. */
  get sharers(): number {
    const { peers, requests = 0 } = this.load
    return Math.max(peers, requests / Math.max(1, this.running))
  }

  /** Its current rate for all its peers, estimated from this node's share. Undefined if a configured limit explains it. */
  get uploadRate(): number | undefined {
    const rate = this.meter.rate(sourcePolicy.measuredMs) ?? Number.POSITIVE_INFINITY
    return rate * sourcePolicy.limitTolerance >= this.load.limitBytesPerSecond
      ? undefined
      : rate * this.sharers
  }

  /** The rate at which the peer has uploaded to all its peers, in this pull or else in an earlier one. */
  get rate(): number | undefined {
    const rate = this.ownRate
    return rate && rate * this.load.peers
  }

  /** This node's share of `rate`. */
  get ownRate(): number | undefined {
    return this.meter.measured ?? this.earlierRate
  }
}

/** The records of the peers that this node has used. Corrupt data is a fact, not an estimate: see `quarantine/`. */
export class PeerRecords {
  readonly refusals = new BlobRefusals()
  readonly #records = new LRUCache<PeerId, PeerRecord>({ max: maxRecords })
  /** The peers whose connections have timed out since any peer last responded. */
  readonly #unreachable = new Set<PeerId>()
  /** Applies to all peers that have delivered nothing recently. */
  readonly #firewall = new Penalty()
  #hasFailedSinceResponse = false

  /** Creates the record if necessary. */
  of(peerId: PeerId): PeerRecord {
    const record = this.#records.get(peerId) ?? new PeerRecord()
    this.#records.set(peerId, record)
    return record
  }

  /** Whether the registry is preferred to the peer. */
  isSkipped(peerId: PeerId, nowMs: number): boolean {
    return isSevere(this.penaltyOf(peerId, nowMs)?.cause)
  }

  find(peerId: PeerId): PeerRecord | undefined {
    return this.#records.peek(peerId)
  }

  all(): Iterable<[PeerId, PeerRecord]> {
    return this.#records.entries()
  }

  /** The penalty in effect, if there is one. */
  penaltyOf(
    peerId: PeerId,
    nowMs: number,
  ): (Pick<Penalty, 'sinceMs' | 'untilMs'> & { cause: AvoidCause }) | undefined {
    const record = this.find(peerId)
    const isUnproven = nowMs - (record?.receivedAtMs ?? never) > sourcePolicy.maxPenaltyMs
    const penalty = isUnproven && this.#firewall.cause(nowMs) !== undefined ? this.#firewall : record?.penalty
    const cause = penalty?.cause(nowMs)
    return penalty && cause && { cause, sinceMs: penalty.sinceMs, untilMs: penalty.untilMs }
  }

  /** Ends a request. `timeoutMs` is the peer's stall timeout. */
  finished(report: TransferReport, timeoutMs: number, nowMs: number): void {
    const { peerId, outcome, reason = '', status, bytes, durationMs } = report
    const record = this.of(peerId)
    record.running = Math.max(0, record.running - 1)
    record.bodyRate.responseEnded()
    this.refusals.finished(report, nowMs)
    if (outcome === 'complete' || status !== undefined || bytes > 0) this.responded(record)
    else if (outcome === 'unreachable' || outcome === 'refused') {
      const firstMs = record.silence?.firstMs ?? nowMs
      record.silence = { peerId, reason, isReached: outcome === 'refused', firstMs, lastMs: nowMs }
      this.#hasFailedSinceResponse = true
    }
    if (outcome === 'complete' && bytes >= sourcePolicy.recoveryBytes) this.recovered(peerId)
    if (isNeutralOutcome(report)) return
    const { sinceMs = never, lastMs = never } = record.failures ?? {}
    const continues = nowMs - lastMs < sourcePolicy.maxPenaltyMs && record.receivedAtMs <= sinceMs
    record.failures = { sinceMs: continues ? sinceMs : nowMs, lastMs: nowMs }
    if (outcome === 'stalled' || (bytes === 0 && (outcome === 'unreachable' || outcome === 'broken'))) {
      if (nowMs - record.timedOutAtMs > sourcePolicy.maxPenaltyMs) record.lostMs = 0
      record.lostMs += Math.min(durationMs, timeoutMs, nowMs - record.timedOutAtMs)
      record.timedOutAtMs = nowMs
    }
    const isUnresponsive = record.lostMs >= sourcePolicy.toleratedTimeouts * timeoutMs
    record.penalty.impose(isUnresponsive ? 'unresponsive' : 'failed', nowMs)
    // A refused connection fails immediately, so it is cheap to repeat.
    if (record.silence?.isReached !== false || durationMs < timeoutMs / 4) return
    if (this.#unreachable.size < maxRecords) this.#unreachable.add(peerId)
    if (this.#unreachable.size >= sourcePolicy.maxUnreachable) this.#firewall.impose('unresponsive', nowMs)
  }

  responded(record: PeerRecord): void {
    record.silence = undefined
    record.penalty.probations = this.#firewall.probations = 0
    this.#hasFailedSinceResponse = false
    this.#unreachable.clear()
    this.#firewall.recovered()
  }

  /** A pull begins. Old evidence still ranks the peers, but does not send it to the registry. */
  relax(nowMs: number): void {
    this.#firewall.relax(nowMs)
    for (const record of this.#records.values()) {
      record.penalty.relax(nowMs)
      if (nowMs - record.meter.updatedMs < sourcePolicy.measuredMs) continue
      record.earlierRate = record.meter.measured ?? record.earlierRate
      record.meter = new Meter()
    }
  }

  /** The peer has delivered a blob, or has rejoined the cluster. */
  recovered(peerId: PeerId): void {
    const record = this.find(peerId)
    if (record === undefined) return
    record.penalty.recovered()
    Object.assign(record, { lostMs: 0, silence: undefined })
  }

  forget(peerId: PeerId): void {
    this.#records.delete(peerId)
  }

  silence(nowMs: number): SilenceView {
    const peers = [...this.#records.values()]
      .flatMap(({ silence }) => silence ?? [])
      .filter(
        ({ firstMs, lastMs }) => lastMs - firstMs >= minSilenceMs && nowMs - lastMs < sourcePolicy.forgetMs,
      )
      .map(({ peerId, reason, isReached }) => ({ peerId, reason, isReached }))
    return { peers, hasNoResponse: this.#hasFailedSinceResponse && peers.length > 0 }
  }
}

/** A stale catalog entry, a busy peer and a move to another source are not failures. */
function isNeutralOutcome({ outcome, status }: TransferReport): boolean {
  return (
    ['complete', 'cancelled', 'slow', 'busy'].includes(outcome) || (outcome === 'refused' && status === 404)
  )
}
