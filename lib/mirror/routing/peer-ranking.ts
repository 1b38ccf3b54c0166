import { toCandidate } from '../../base/core/candidate.ts'
import type { CatalogService, MembershipService } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { BlobName, Candidate } from '../../base/core/lookup.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Rng } from '../../base/core/ports.ts'
import type { LastSeen } from './last-seen.ts'
import type { QuarantineService } from './quarantine/service.ts'
import { maxCandidates, orderCandidates } from './ranking/order-candidates.ts'
import { isSevere } from './ranking/penalty.ts'
import { sourcePolicy } from './ranking/policy.ts'
import { ResponseTime } from './ranking/response-time.ts'
import { Sources } from './ranking/sources.ts'

/** Samples of holders grow by this factor until one includes this node's zone. */
const sampleGrowth = 8
/** A longer round trip is a fault, not a distance. */
const maxRoundTripMs = 2000

export interface PeerRankingOptions {
  readonly catalog: Pick<CatalogService, 'findHolders'>
  readonly membership: Pick<MembershipService, 'get' | 'self' | 'members'>
  readonly quarantine?: Pick<QuarantineService, 'has'>
  readonly heard?: LastSeen
  readonly settings: () => { readonly stallTimeoutMs: number; readonly isMetered: boolean }
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
}

/** Joins the catalog, membership and the model of the sources (`ranking/`) into each peer's standing as a source. */
export class PeerRanking {
  readonly sources = new Sources((peerId) =>
    this.isNear(peerId) ? undefined : this.member(peerId)?.record.zone,
  )
  readonly #options: PeerRankingOptions
  readonly #responseTime = new ResponseTime()
  /** The last measured round trip to each zone, for members that have not been probed yet. */
  readonly #zoneRoundTripsMs = new Map<string, number>()

  constructor(options: PeerRankingOptions) {
    this.#options = options
  }

  /** Sorts members as holders: see `orderCandidates`. */
  order(members: readonly Member[]): readonly Member[] {
    const ranks = members.map((member) => {
      const { peerId } = member.record
      const { running = 0, penalty } = this.sources.peers.find(peerId) ?? {}
      return {
        member,
        isNear: this.isNear(peerId),
        running,
        // While one penalty covers all peers, those that have not failed themselves come first.
        avoidedUntilMs: this.penaltyOf(peerId) && Math.max(0, penalty?.untilMs ?? 0),
      }
    })
    return orderCandidates(ranks, this.#options.rng).map(({ member }) => member)
  }

  /**
   * The usable holders of a blob, best first. Only the first one, or the healthy ones of this zone, are not reserves.
   * @param repository holders that have refused the blob under this name come last
   */
  candidatesFor(
    registry: string,
    digest: Digest,
    repository = '',
  ): { candidates: Candidate[]; holders: number } {
    const refuses = ({ record }: Member) => this.refuses(record.peerId, { registry, repository, digest })
    const isPreferred = (member: Member) => this.isHealthyAndNear(member.record.peerId) && !refuses(member)
    for (let limit = maxCandidates; ; limit *= sampleGrowth) {
      const { peers, holders } = this.#options.catalog.findHolders(registry, digest, limit)
      const members = peers.flatMap((peerId) => this.usable(peerId) ?? [])
      if (limit < holders && !members.some(isPreferred)) continue
      const ordered = this.order(members)
        .toSorted((a, b) => Number(refuses(a)) - Number(refuses(b)))
        .slice(0, maxCandidates)
      const candidates = ordered.map((member, index): Candidate => {
        const { peerId, zone } = member.record
        if (index === 0 || isPreferred(member)) return this.candidate(member)
        const canConfirmMap = zone === ordered[0]?.record.zone && !this.isSkipped(peerId)
        return { ...this.candidate(member), isReserve: true, ...(canConfirmMap && { canConfirmMap }) }
      })
      return { candidates, holders }
    }
  }

  /** Orders the preferred candidates by their rates. An unmeasured one comes first, because it may be the fastest. */
  fastestFirst(candidates: readonly Candidate[]): Candidate[] {
    const rateOf = ({ peer, isReserve }: Candidate) =>
      isReserve ? -1 : (this.sources.peers.find(peer.peerId)?.bodyRate.bytesPerSecond ?? Number.MAX_VALUE)
    return candidates.toSorted((a, b) => rateOf(b) - rateOf(a))
  }

  parentOf(peerId: PeerId): Candidate | undefined {
    const member = this.isSkipped(peerId) ? undefined : this.usable(peerId)
    return member && this.candidate(member)
  }

  isFar(peerId: PeerId): boolean {
    return this.member(peerId) !== undefined && !this.isNear(peerId)
  }

  isHealthyAndNear(peerId: PeerId): boolean {
    return this.isNear(peerId) && this.penaltyOf(peerId) === undefined
  }

  penaltyOf(peerId: PeerId) {
    return this.sources.peers.penaltyOf(peerId, this.nowMs)
  }

  isAvoided(peerId: PeerId): boolean {
    return this.penaltyOf(peerId) !== undefined
  }

  isSkipped(peerId: PeerId): boolean {
    return this.sources.peers.isSkipped(peerId, this.nowMs)
  }

  isUnreliable(peerId: PeerId): boolean {
    return (
      this.isSkipped(peerId) ||
      (this.isAvoided(peerId) && this.sources.peers.of(peerId).lostMs >= this.timeoutMs(peerId) / 2)
    )
  }

  skipped(): readonly PeerId[] {
    const nowMs = this.nowMs
    return [...this.sources.peers.all()].flatMap(([peerId, { penalty }]) =>
      isSevere(penalty.cause(nowMs)) ? peerId : [],
    )
  }

  unresponsive(peerId: PeerId): void {
    this.observe(peerId, () => this.sources.peers.of(peerId).penalty.impose('unresponsive', this.nowMs))
  }

  responded(peerId: PeerId, tookMs: number): void {
    this.#responseTime.add(peerId, tookMs, this.nowMs)
  }

  patienceMs(configuredMs: number): number {
    const extraMs = sourcePolicy.timeoutResponses * this.#responseTime.ms(this.nowMs)
    return Math.max(configuredMs, Math.min(configuredMs + extraMs, sourcePolicy.lateMs))
  }

  /** Whether several peers respond late. */
  protected get isOverloaded(): boolean {
    return this.#responseTime.ms(this.nowMs) >= sourcePolicy.noiseMs
  }

  roundTripMs(peerId: PeerId): number {
    const { rttMs, record } = this.member(peerId) ?? {}
    if (record === undefined) return 0
    if (rttMs !== undefined) this.#zoneRoundTripsMs.set(record.zone, Math.min(rttMs, maxRoundTripMs))
    const { stallTimeoutMs } = this.#options.settings()
    const overloadMs = (this.patienceMs(stallTimeoutMs) - stallTimeoutMs) / sourcePolicy.timeoutResponses
    return Math.max(overloadMs, this.#zoneRoundTripsMs.get(record.zone) ?? 0)
  }

  protected healthyHolders(blob: BlobName): Candidate[] {
    const { candidates } = this.candidatesFor(blob.registry, blob.digest, blob.repository)
    return candidates.filter(({ peer }) => this.isHealthyFor(peer.peerId, blob))
  }

  protected isHealthyFor(peerId: PeerId, blob: BlobName): boolean {
    return !this.isAvoided(peerId) && this.isExpectedToServe(peerId, blob)
  }

  /** Whether a request would get data now, however slowly. A running transfer moves only to such a peer. */
  protected isExpectedToServe(peerId: PeerId, blob: BlobName): boolean {
    return (
      this.penaltyOf(peerId)?.cause !== 'failed' && !this.sources.peers.refusals.of(peerId, blob, this.nowMs)
    )
  }

  /** Whether waiting for the peer would not get this node the blob. */
  protected refuses(peerId: PeerId, blob: BlobName): boolean {
    const refusal = this.sources.peers.refusals.of(peerId, blob, this.nowMs)
    return refusal !== undefined && refusal !== 'declined'
  }

  /** Runs `change`, and logs the penalty that it imposes. @param rule the rule that has decided on it */
  protected observe(peerId: PeerId, change: () => void, rule?: string): void {
    const before = this.penaltyOf(peerId)
    change()
    const after = this.penaltyOf(peerId)
    if (after !== undefined && after.sinceMs !== before?.sinceMs) {
      const fields = {
        rule,
        peer: this.member(peerId)?.record.name,
        cause: after.cause,
        forMs: after.untilMs - after.sinceMs,
      }
      this.#options.log.info(fields, 'a peer is avoided')
    }
  }

  protected get self(): PeerId {
    return this.#options.membership.self().record.peerId
  }

  protected get nowMs(): number {
    return this.#options.clock.monotonicMs()
  }

  protected timeoutMs(peerId: PeerId): number {
    return this.#options.settings().stallTimeoutMs + this.roundTripMs(peerId)
  }

  protected member(peerId: PeerId): Member | undefined {
    return this.#options.membership.get(peerId)
  }

  protected isNear(peerId: PeerId): boolean {
    return this.member(peerId)?.record.zone === this.#options.membership.self().record.zone
  }

  protected usable(peerId: PeerId): Member | undefined {
    const member = this.#options.quarantine?.has(peerId) === true ? undefined : this.member(peerId)
    const isUsable = member !== undefined && isReachable(member.state) && member.record.registryPort !== 0
    return isUsable && !member.self ? member : undefined
  }

  protected candidate(member: Member): Candidate {
    const { peerId } = member.record
    const roundTripMs = this.roundTripMs(peerId)
    return {
      ...toCandidate(member),
      ...(roundTripMs > 0 && { roundTripMs }),
    }
  }
}
