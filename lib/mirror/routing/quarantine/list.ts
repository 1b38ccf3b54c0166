import { backoffMs } from '../../../base/core/backoff.ts'
import type { CorruptionEvidence } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'

/** Why a peer is in quarantine, or was. Times in milliseconds since 1970. */
export interface QuarantineRecord extends CorruptionEvidence {
  readonly peerId: PeerId
  /** The peer's name when it was quarantined. */
  readonly name: string
  readonly sinceMs: number
  readonly untilMs: number
  /** The number of recent quarantines, including this one. */
  readonly times: number
}

/** Above this limit, the records that expire first are dropped. */
export const maxRecords = 1024
/** Repeated quarantines grow to at most a day, unless the configured duration is longer. */
const dayMs = 86_400_000
/** A quarantine lengthens the next one if that starts within this time after its end. */
const rememberMs = 7 * dayMs

/** How long the `times`th quarantine of a peer is: twice as long each time, and bounded. */
export function quarantineLengthMs(baseMs: number, times: number): number {
  return backoffMs(times - 1, { firstMs: baseMs, maxMs: Math.max(baseMs, dayMs) })
}

/** Peers in quarantine, and those that were. Pure bookkeeping. */
export class QuarantineList {
  readonly #records = new Map<PeerId, QuarantineRecord>()

  /** Restores the list of an earlier run. A clock that was set back makes no quarantine longer. */
  restore(records: readonly QuarantineRecord[], nowMs: number): void {
    for (const record of records) {
      const longest = nowMs + (record.untilMs - record.sinceMs)
      this.#put({ ...record, untilMs: Math.min(record.untilMs, longest) })
    }
    this.#forget(nowMs)
  }

  /** Undefined where the peer is in quarantine already. */
  add(
    peer: Pick<QuarantineRecord, 'peerId' | 'name'>,
    { digest, evidence }: CorruptionEvidence,
    nowMs: number,
    baseMs: number,
  ): QuarantineRecord | undefined {
    const { peerId, name } = peer
    const before = this.#records.get(peerId)
    if (before !== undefined && nowMs < before.untilMs) return undefined
    this.#forget(nowMs)
    const times = (this.#records.get(peerId)?.times ?? 0) + 1
    const untilMs = nowMs + quarantineLengthMs(baseMs, times)
    const record: QuarantineRecord = { peerId, name, sinceMs: nowMs, untilMs, digest, evidence, times }
    this.#put(record)
    return record
  }

  has(peerId: PeerId, nowMs: number): boolean {
    const record = this.#records.get(peerId)
    return record !== undefined && nowMs < record.untilMs
  }

  /** Ends a quarantine and clears the peer's history. Undefined if the peer is not quarantined. */
  release(peerId: PeerId, nowMs: number): QuarantineRecord | undefined {
    const record = this.#records.get(peerId)
    if (record === undefined || nowMs >= record.untilMs) return undefined
    this.#records.delete(peerId)
    return record
  }

  /** Peers in quarantine, sorted by name. */
  current(nowMs: number): QuarantineRecord[] {
    const all = [...this.#records.values()].filter(({ untilMs }) => nowMs < untilMs)
    return all.sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0))
  }

  /** All records, including expired ones. */
  records(): QuarantineRecord[] {
    return [...this.#records.values()]
  }

  #put(record: QuarantineRecord): void {
    this.#records.set(record.peerId, record)
    if (this.#records.size <= maxRecords) return
    const first = this.records().reduce((a, b) => (b.untilMs < a.untilMs ? b : a))
    this.#records.delete(first.peerId)
  }

  #forget(nowMs: number): void {
    for (const { peerId, untilMs } of this.records()) {
      if (nowMs >= untilMs + rememberMs) this.#records.delete(peerId)
    }
  }
}
