import type { CorruptionEvidence } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../../base/core/ports.ts'
import { describeEvidence } from './evidence.ts'
import type { QuarantineRecord } from './list.ts'
import type { QuarantineNotice } from './notice.ts'

/** Another node's notice that it has put this one into quarantine. Times in milliseconds since 1970. */
export type Accusation = Omit<QuarantineRecord, 'times'>

export interface AccusationsOptions {
  readonly nameOf: (peerId: PeerId) => string
  /** Starts verifying the local copy of a blob. False if there is none. */
  readonly reverify: (digest: CorruptionEvidence['digest']) => boolean
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

const maxAccusers = 64
/** The minimum interval at which one accuser can trigger hashing and a log line. */
const minGapMs = 30_000

/**
 * The peers that report having quarantined this node. Such a report is unproven, so it only triggers verification of
 * the blob.
 */
export class Accusations {
  readonly #options: AccusationsOptions
  readonly #byPeer = new Map<PeerId, Accusation>()
  readonly #heardMs = new Map<PeerId, number>()

  constructor(options: AccusationsOptions) {
    this.#options = options
  }

  take(from: PeerId, notice: QuarantineNotice): void {
    const { clock, log, metrics, nameOf, reverify } = this.#options
    this.current()
    const name = nameOf(from)
    const known = this.#byPeer.get(from)
    if (notice.kind === 'released') {
      if (!this.#byPeer.delete(from)) return
      metrics.count('starling_quarantine_notices_total', { kind: 'released' })
      log.info({ peer: name, peerId: from }, 'a peer has taken this node out of quarantine')
      return
    }
    if (known === undefined && this.#byPeer.size >= maxAccusers) {
      metrics.count('starling_quarantine_notices_total', { kind: 'too-many' })
      return
    }
    const { digest, evidence, lengthMs } = notice
    const nowMs = clock.wallMs()
    const again = known?.digest === digest
    const sinceMs = again ? known.sinceMs : nowMs
    const accusation = { peerId: from, name, digest, evidence, sinceMs, untilMs: nowMs + lengthMs }
    this.#byPeer.set(from, accusation)
    if (again) return
    metrics.count('starling_quarantine_notices_total', { kind: 'quarantined' })
    const heardMs = this.#heardMs.get(from)
    const now = clock.monotonicMs()
    if (heardMs !== undefined && now - heardMs < minGapMs) return
    this.#heardMs.set(from, now)
    const hashed = reverify(digest)
    const reason = `this node sent corrupt data: ${describeEvidence(evidence)}`
    log.error(
      { peer: name, peerId: from, digest, reason, hashedAnew: hashed },
      'a peer has put this node into quarantine',
    )
  }

  /** The unexpired accusations, sorted by name. */
  current(): Accusation[] {
    const nowMs = this.#options.clock.wallMs()
    for (const { peerId, untilMs } of this.#byPeer.values()) if (nowMs >= untilMs) this.#byPeer.delete(peerId)
    for (const peerId of this.#heardMs.keys()) {
      if (!this.#byPeer.has(peerId) && this.#heardMs.size > maxAccusers) this.#heardMs.delete(peerId)
    }
    return [...this.#byPeer.values()].sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : 0))
  }
}
