import type { PeerId } from '../../core/peer-id.ts'
import type { FlightSettings } from './settings.ts'

/** The timeout as a multiple of the typical response time. */
const timeoutFactor = 4
/** The smoothing factor for faster responses. A slower response replaces the estimate immediately. */
const easing = 1 / 8

/**
 * An adaptive timeout for peers: the configured value, or more while overloaded nodes respond slowly. The slowest peer
 * is ignored, because a faulty node must not extend its own timeout.
 */
export class Patience {
  readonly #settings: FlightSettings
  #slowest: { readonly peerId: PeerId; readonly ms: number } | undefined
  /** The typical response time of the other peers. */
  #usualMs = 0

  constructor(settings: FlightSettings) {
    this.#settings = settings
  }

  get ms(): number {
    const { patienceMs, silentForMs } = this.#settings
    return Math.max(patienceMs, Math.min(silentForMs, timeoutFactor * this.#usualMs))
  }

  /** Records a peer's response time. */
  took(peerId: PeerId, ms: number): void {
    const slowest = this.#slowest
    if (slowest === undefined || slowest.peerId === peerId) {
      this.#slowest = { peerId, ms: smooth(slowest?.ms ?? 0, ms) }
      return
    }
    this.#usualMs = smooth(this.#usualMs, Math.min(ms, slowest.ms))
    this.#slowest = ms > slowest.ms ? { peerId, ms } : { ...slowest, ms: smooth(slowest.ms, ms) }
  }
}

function smooth(estimateMs: number, sampleMs: number): number {
  return estimateMs + (sampleMs - estimateMs) * (sampleMs > estimateMs ? 1 : easing)
}
