import type { PeerId } from '../../../base/core/peer-id.ts'
import type { ClaimantView, Want } from './claimant-events.ts'
import { type FlightKey, keyText } from './flight-key.ts'
import { type FlightMessage, maxNamedPeers } from './messages.ts'
import type { PendingClaim } from './roles.ts'
import type { FlightSettings } from './settings.ts'

/** A claim goes only to the first steward this many times, because two stewards that respond may build two trees. */
const aloneAttempts = 2

interface ClaimTerms {
  readonly lost: readonly PeerId[]
  /** The image's leader. */
  readonly leader: PeerId | undefined
  readonly slots: number
  /** See `SlotWaits.mayWait`. */
  readonly mayWait: 'yes' | 'risky' | 'no'
  readonly hadRole: boolean
}

/** The claims that wait for a verdict, and the choice of stewards for each attempt. */
export class PendingClaims {
  readonly #settings: FlightSettings
  readonly #view: ClaimantView
  readonly #claims = new Map<string, PendingClaim>()
  /** Stewards that did not respond, and until when claims also go to their stand-ins from the first attempt. */
  readonly #unresponsive = new Map<PeerId, number>()
  #nextId = 1

  constructor(settings: FlightSettings, view: ClaimantView) {
    this.#settings = settings
    this.#view = view
  }

  all(): PendingClaim[] {
    return [...this.#claims.values()]
  }

  get(key: FlightKey): PendingClaim | undefined {
    return this.#claims.get(keyText(key))
  }

  /** Creates the claim for a request, without adding it. */
  create(
    { registry, digest, repository, request, seen, holders, download, isAhead }: Want,
    nowMs: number,
    { lost, leader, slots, mayWait, hadRole }: ClaimTerms,
  ): PendingClaim {
    const { sources } = this.#view
    const message = {
      type: 'claim',
      id: this.#nextId++,
      registry,
      digest,
      slots,
      offset: seen?.offset ?? 0,
      sizeBytes: seen?.sizeBytes,
      ...(leader !== undefined && !sources.isAvoided(leader) && { leader }),
      ...(mayWait === 'no' && ({ cannotWait: true } as const)),
      ...(isAhead === true && ({ cannotLead: true } as const)),
      lost: [...new Set([...lost, ...sources.skipped()])].slice(0, maxNamedPeers),
      holders: holders.slice(0, maxNamedPeers),
    } as const
    // The new leader of a waiting request may have been appointed after this node's own downloads.
    const mayDeadlock = hadRole || mayWait === 'risky'
    return {
      message,
      repository,
      download,
      mayDeadlock,
      requests: [request],
      askedMs: nowMs,
      sent: 0,
      resendMs: nowMs,
    }
  }

  add(claim: PendingClaim): void {
    this.#claims.set(keyText(claim.message), claim)
  }

  delete(key: FlightKey): void {
    this.#claims.delete(keyText(key))
  }

  /** Records an attempt and returns its recipients, or none if the claim has timed out. */
  nextAttempt(claim: PendingClaim, nowMs: number): readonly PeerId[] {
    const { message, askedMs } = claim
    const { claimIntervalMs, claimAttempts, claimForMs, silentForMs } = this.#settings
    const stewards = this.#view.stewardsOf(message)
    const [first] = stewards
    if (first === undefined) return []
    const roundTripMs = this.#view.sources.roundTripMs(first)
    // A new steward is not to blame for the attempts that its predecessor has ignored.
    const sent = claim.steward?.peerId === first ? claim.steward.sent : 0
    if (sent > aloneAttempts && nowMs - askedMs >= claimForMs + 2 * roundTripMs) return []
    for (const [peerId, untilMs] of this.#unresponsive)
      if (untilMs <= nowMs) this.#unresponsive.delete(peerId)
    // Attempts are counted instead of time, because a node that gets no CPU time sends none.
    const intervalMs = claimIntervalMs + roundTripMs
    if (sent * intervalMs >= claimAttempts * claimIntervalMs + roundTripMs)
      this.#unresponsive.set(first, nowMs + silentForMs)
    claim.sent++
    claim.steward = { peerId: first, sent: sent + 1 }
    claim.resendMs = nowMs + intervalMs
    return sent >= aloneAttempts || this.#isUnreliable(first) ? stewards : [first]
  }

  heardFrom(peerId: PeerId): void {
    this.#unresponsive.delete(peerId)
  }

  /** The claim that a verdict responds to, provided that its sender is a steward of that blob. */
  find(id: number, from: PeerId): PendingClaim | undefined {
    return this.all().find(
      ({ message }) => message.id === id && this.#view.stewardsOf(message).includes(from),
    )
  }

  /**
   * A stand-in may appoint a leader, or a parent in another zone, only if the first steward is unresponsive. A slow one may know
   * a node that is fetching that copy already. One that has also failed a transfer counts as unresponsive as soon as the claim has
   * moved on to the stand-in.
   */
  accepts(
    { message }: PendingClaim,
    from: PeerId,
    { verdict, parent }: Extract<FlightMessage, { type: 'verdict' }>,
  ): boolean {
    const { sources } = this.#view
    const isNewCopy = verdict === 'lead' || (parent !== undefined && sources.isFar(parent))
    const [first = from] = this.#view.stewardsOf(message)
    return !isNewCopy || from === first || this.#isUnreliable(first) || sources.isAvoided(first)
  }

  #isUnreliable(steward: PeerId): boolean {
    return this.#unresponsive.has(steward) || this.#view.sources.isUnreliable(steward)
  }
}
