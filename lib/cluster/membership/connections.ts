import { retryDelayMs } from '../../base/core/backoff.ts'
import type { PeerConnector } from '../../base/core/cluster.ts'
import { describeError } from '../../base/core/errors.ts'
import type { Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Rng } from '../../base/core/ports.ts'
import { defaultPeerCountLimits, planConnections, urgentPeerCountLimits } from './machine/connection-plan.ts'

/** Maximum number of concurrent handshakes. Each costs both sides 6 ms of CPU, or 30 ms just after startup. */
const maxDialling = 2
const dialTimeoutMs = 10_000
/**
 * Mean pause between dials once the essential connections exist. Inbound connections may fill the rest in the meantime.
 */
const fillUpMs = 30_000
/** How long a member is skipped after a failed dial. */
const dialBackoffMs = 10_000
/**
 * A dial that takes this long to fail suggests CPU overload. Dials then run one at a time with exponential backoff
 * until one succeeds. Otherwise, nodes that start together waste their CPU on handshakes that time out.
 */
const slowDialMs = 2_000
const pauseBackoff = { firstMs: 1_000, maxMs: 4_000 }
/** Age at which a connection is closed if the peer is not a live member. */
const nonMemberGraceMs = 60_000
/** Minimum lifetime of a connection, so that exchanges and fetches can finish. */
const minimumAgeMs = 15_000

export interface ConnectionsParts {
  readonly connector: PeerConnector
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly registriesOf: (peerId: PeerId) => readonly string[] | undefined
}

/** Opens and closes libp2p connections according to `planConnections`. */
export class Connections {
  readonly #parts: ConnectionsParts
  readonly #failedMs = new Map<PeerId, number>()
  readonly #dialling = new Set<PeerId>()
  readonly #dropped = new Set<PeerId>()
  readonly #seenMs = new Map<PeerId, number>()
  #nextFillUpMs = Number.NEGATIVE_INFINITY
  #slowFailures = 0
  #pausedUntilMs = Number.NEGATIVE_INFINITY

  constructor(parts: ConnectionsParts) {
    this.#parts = parts
  }

  /** Returns whether this node closed the connection deliberately, and clears that flag. */
  wasDropped(peerId: PeerId): boolean {
    return this.#dropped.delete(peerId)
  }

  /** Adjusts the connections. Call this about once a second. `live` excludes this node. */
  maintain(live: readonly Member[], registries: readonly string[]): void {
    const { clock, connector, registriesOf, rng } = this.#parts
    const nowMs = clock.monotonicMs()
    const connected = new Set(connector.connections().map(({ peerId }) => peerId))
    this.#observe(connected, nowMs)
    const peers = new Set(live.map(({ record }) => record.peerId))
    // The steady state of a small cluster leaves nothing to plan.
    const isComplete = peers.size === connected.size && peers.isSubsetOf(connected)
    if (isComplete && connected.size <= defaultPeerCountLimits.maximum) return
    const candidates = live
      .map(({ record }) => record.peerId)
      .filter((peerId) => connected.has(peerId) || !this.#failedMs.has(peerId))
      .map((peerId) => ({ peerId, registries: registriesOf(peerId) }))
    const bounds = nowMs >= this.#nextFillUpMs ? defaultPeerCountLimits : urgentPeerCountLimits
    const plan = planConnections(candidates, connected.union(this.#dialling), registries, rng, bounds)
    if (plan.dial.length > 0) this.#nextFillUpMs = nowMs + fillUpMs * (0.5 + rng.next())
    for (const member of live)
      if (plan.dial.includes(member.record.peerId) && this.#hasCapacity(nowMs)) void this.#dial(member)
    for (const peerId of plan.drop) if (this.#ageMs(peerId, nowMs) >= minimumAgeMs) this.#drop(peerId)
    for (const peerId of connected)
      if (!peers.has(peerId) && this.#ageMs(peerId, nowMs) >= nonMemberGraceMs) this.#drop(peerId)
  }

  #observe(connected: ReadonlySet<PeerId>, nowMs: number): void {
    for (const peerId of connected) if (!this.#seenMs.has(peerId)) this.#seenMs.set(peerId, nowMs)
    for (const peerId of this.#seenMs.keys()) if (!connected.has(peerId)) this.#seenMs.delete(peerId)
    for (const [peerId, failedMs] of this.#failedMs)
      if (nowMs - failedMs >= dialBackoffMs) this.#failedMs.delete(peerId)
  }

  #ageMs(peerId: PeerId, nowMs: number): number {
    return nowMs - (this.#seenMs.get(peerId) ?? nowMs)
  }

  #hasCapacity(nowMs: number): boolean {
    return nowMs >= this.#pausedUntilMs && this.#dialling.size < (this.#slowFailures > 0 ? 1 : maxDialling)
  }

  #failed(nowMs: number, tookMs: number): void {
    if (tookMs < slowDialMs) return
    this.#pausedUntilMs = nowMs + retryDelayMs(this.#slowFailures++, pauseBackoff, this.#parts.rng)
  }

  async #dial(member: Member): Promise<void> {
    const { connector, clock, logger } = this.#parts
    const { peerId, name } = member.record
    this.#dialling.add(peerId)
    const startedMs = clock.monotonicMs()
    try {
      await connector.connectPeer(peerId, member.endpoints, dialTimeoutMs)
      this.#slowFailures = 0
    } catch (error) {
      const nowMs = clock.monotonicMs()
      this.#failedMs.set(peerId, nowMs)
      this.#failed(nowMs, nowMs - startedMs)
      logger.debug({ peerId, name, reason: describeError(error) }, 'failed to connect to a peer')
    } finally {
      this.#dialling.delete(peerId)
    }
  }

  #drop(peerId: PeerId): void {
    const { connector, logger } = this.#parts
    this.#dropped.add(peerId)
    connector.disconnect(peerId).catch((error: unknown) => {
      logger.debug({ peerId, reason: describeError(error) }, 'a connection could not be closed')
    })
  }
}
