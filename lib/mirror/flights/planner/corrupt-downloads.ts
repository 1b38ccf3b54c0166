import type { PeerId } from '../../../base/core/peer-id.ts'
import { type FlightKey, keyText } from './flight-key.ts'
import type { Progress } from './messages.ts'
import type { FlightSettings } from './settings.ts'

/**
 * Tracks this node's corrupt downloads. Peers must not read them, but containerd keeps them across a resume and for a
 * while after the digest check fails.
 */
export class OwnCorruptDownloads {
  readonly #settings: FlightSettings
  readonly #downloads = new Map<string, { readonly offset: number; readonly atMs: number }>()
  #leadsFromMs = Number.NEGATIVE_INFINITY

  constructor(settings: FlightSettings) {
    this.#settings = settings
  }

  /** Records a corrupt download that had reached `offset`. */
  add(key: FlightKey, offset: number, led: boolean, nowMs: number): void {
    const { barMs } = this.#settings
    if (led) this.#leadsFromMs = nowMs + barMs
    for (const [text, { atMs }] of this.#downloads) {
      if (nowMs - atMs < barMs && this.#downloads.size < this.#settings.maxFlights) break
      this.#downloads.delete(text)
    }
    this.#downloads.delete(keyText(key))
    this.#downloads.set(keyText(key), { offset, atMs: nowMs })
  }

  mayLead(nowMs: number): boolean {
    return nowMs >= this.#leadsFromMs
  }

  /**
   * Whether the store still holds the corrupt download rather than a fresh one. If no offset was seen, any download
   * counts as corrupt for a short time.
   */
  isCorrupt(key: FlightKey, seen: Progress | undefined, nowMs: number): boolean {
    const known = this.#downloads.get(keyText(key))
    if (known === undefined) return false
    const { patienceMs, barMs } = this.#settings
    const agoMs = nowMs - known.atMs
    const isSame = seen !== undefined && seen.offset >= known.offset
    if (isSame && agoMs < (known.offset === 0 ? patienceMs : barMs)) return true
    this.#downloads.delete(keyText(key))
    return false
  }
}

/** A steward's record of corrupt downloads and of the leaders that are barred because of them. */
export class CorruptFlights {
  readonly #settings: FlightSettings
  readonly #leaders = new Map<PeerId, number>()
  readonly #downloads = new Map<string, { readonly peers: Set<PeerId>; untilMs: number }>()

  constructor(settings: FlightSettings) {
    this.#settings = settings
  }

  bar(leader: PeerId, nowMs: number): void {
    this.#leaders.set(leader, nowMs + this.#settings.barMs)
  }

  isBarred(peerId: PeerId, nowMs: number): boolean {
    return (this.#leaders.get(peerId) ?? 0) > nowMs
  }

  markCorrupt(flight: string, peers: Iterable<PeerId>, nowMs: number): void {
    const known = this.#downloads.get(flight)
    if (known === undefined && this.#downloads.size >= this.#settings.maxFlights) return
    const untilMs = nowMs + this.#settings.barMs
    const entry = known ?? { peers: new Set(), untilMs }
    entry.untilMs = untilMs
    for (const peerId of peers) entry.peers.add(peerId)
    this.#downloads.set(flight, entry)
  }

  isCorrupt(flight: string, peerId: PeerId): boolean {
    return this.#downloads.get(flight)?.peers.has(peerId) === true
  }

  /** Clears the record because the peer has restarted its download. */
  renew(flight: string, peerId: PeerId): void {
    this.#downloads.get(flight)?.peers.delete(peerId)
  }

  expire(nowMs: number): void {
    for (const [peerId, untilMs] of this.#leaders) if (untilMs <= nowMs) this.#leaders.delete(peerId)
    for (const [flight, { untilMs, peers }] of this.#downloads)
      if (untilMs <= nowMs || peers.size === 0) this.#downloads.delete(flight)
  }
}
