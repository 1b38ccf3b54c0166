import { toCandidate } from '../core/candidate.ts'
import type { CatalogService, MembershipService } from '../core/cluster.ts'
import type { StoreChange } from '../core/content-store.ts'
import type { Digest } from '../core/digest.ts'
import {
  type BlobName,
  type Candidate,
  type HolderRequest,
  type LookupAnswer,
  type LookupQuery,
  type ParentView,
  progressIntervalMs,
  type RegistryMeasurement,
  type RegistryProbe,
  type TransferProgress,
  type TransferReport,
  type TransferVerdict,
} from '../core/lookup.ts'
import { isReachable, type Member } from '../core/peer.ts'
import type { PeerId } from '../core/peer-id.ts'
import type { Clock, Logger, Metrics, Rng } from '../core/ports.ts'
import type { SourceModel } from '../flights/planner/claimant-events.ts'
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

export interface SourceJudgeOptions {
  readonly catalog: Pick<CatalogService, 'findHolders'>
  readonly membership: Pick<MembershipService, 'get' | 'self'>
  readonly quarantine?: Pick<QuarantineService, 'has'>
  readonly heard?: LastSeen
  readonly settings: () => { readonly stallTimeoutMs: number; readonly isMetered: boolean }
  /** Resolves within a few seconds. */
  readonly isReachable: (registry: string) => Promise<boolean>
  /** Never rejects. */
  readonly measure: (probe: RegistryProbe) => Promise<RegistryMeasurement>
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
  readonly metrics: Metrics
}

/** Applies the model of the sources (`ranking/`) to the lookups and running transfers of all threads. */
export class SourceJudge implements SourceModel {
  readonly sources = new Sources((peerId) =>
    this.#isNear(peerId) ? undefined : this.#member(peerId)?.record.zone,
  )
  readonly #options: SourceJudgeOptions
  readonly #responseTime = new ResponseTime()
  /** The last measured round trip to each zone, for members that have not been probed yet. */
  readonly #zoneRoundTripsMs = new Map<string, number>()

  constructor(options: SourceJudgeOptions) {
    this.#options = options
  }

  /** Sorts members as holders: see `orderCandidates`. */
  order(members: readonly Member[]): readonly Member[] {
    const standings = members.map((member) => {
      const { peerId } = member.record
      const { running = 0, penalty } = this.sources.peers.find(peerId) ?? {}
      return {
        member,
        isNear: this.#isNear(peerId),
        running,
        // While one penalty covers all peers, those that have not failed themselves come first.
        avoidedUntilMs: this.penaltyOf(peerId) && Math.max(0, penalty?.untilMs ?? 0),
      }
    })
    return orderCandidates(standings, this.#options.rng).map(({ member }) => member)
  }

  /** The usable holders of a blob, best first. Only the first one, or the healthy ones of this zone, are not reserves. */
  candidatesFor(registry: string, digest: Digest): { candidates: Candidate[]; holders: number } {
    for (let limit = maxCandidates; ; limit *= sampleGrowth) {
      const { peers, holders } = this.#options.catalog.findHolders(registry, digest, limit)
      const members = peers.flatMap((peerId) => this.#usable(peerId) ?? [])
      if (limit < holders && !members.some(({ record }) => this.isHealthyAndNear(record.peerId))) continue
      const ordered = this.order(members).slice(0, maxCandidates)
      const candidates = ordered.map((member, index): Candidate => {
        const { peerId, zone } = member.record
        if (index === 0 || this.isHealthyAndNear(peerId)) return this.#candidate(member)
        const isWitness = zone === ordered[0]?.record.zone && !this.isSkipped(peerId)
        return { ...this.#candidate(member), isReserve: true, ...(isWitness && { isWitness }) }
      })
      return { candidates, holders }
    }
  }

  parentOf(peerId: PeerId): Candidate | undefined {
    const member = this.isSkipped(peerId) ? undefined : this.#usable(peerId)
    return member && this.#candidate(member)
  }

  isHealthyAndNear(peerId: PeerId): boolean {
    return this.#isNear(peerId) && this.penaltyOf(peerId) === undefined
  }

  penaltyOf(peerId: PeerId) {
    return this.sources.peers.penaltyOf(peerId, this.#nowMs)
  }

  isAvoided(peerId: PeerId): boolean {
    return this.penaltyOf(peerId) !== undefined
  }

  isSkipped(peerId: PeerId): boolean {
    return isSevere(this.penaltyOf(peerId)?.cause)
  }

  isUnreliable(peerId: PeerId): boolean {
    return (
      this.isSkipped(peerId) ||
      (this.isAvoided(peerId) && this.sources.peers.of(peerId).lostMs >= this.#timeoutMs(peerId) / 2)
    )
  }

  skipped(): readonly PeerId[] {
    const nowMs = this.#nowMs
    return [...this.sources.peers.all()].flatMap(([peerId, { penalty }]) =>
      isSevere(penalty.cause(nowMs)) ? peerId : [],
    )
  }

  unresponsive(peerId: PeerId): void {
    this.#observe(peerId, () => this.sources.peers.of(peerId).penalty.impose('unresponsive', this.#nowMs))
  }

  received(bytes: number, waitedMs: number): void {
    this.sources.received(bytes, waitedMs, this.#nowMs)
  }

  responded(peerId: PeerId, tookMs: number): void {
    this.#responseTime.add(peerId, tookMs, this.#nowMs)
  }

  patienceMs(configuredMs: number): number {
    return Math.max(configuredMs, sourcePolicy.timeoutResponses * this.#responseTime.ms(this.#nowMs))
  }

  roundTripMs(peerId: PeerId): number {
    const { rttMs, record } = this.#member(peerId) ?? {}
    if (record === undefined) return 0
    if (rttMs !== undefined) this.#zoneRoundTripsMs.set(record.zone, Math.min(rttMs, maxRoundTripMs))
    const { stallTimeoutMs } = this.#options.settings()
    const overloadMs = (this.patienceMs(stallTimeoutMs) - stallTimeoutMs) / sourcePolicy.timeoutResponses
    return Math.max(overloadMs, this.#zoneRoundTripsMs.get(record.zone) ?? 0)
  }

  started(peerId: PeerId): void {
    this.sources.peers.of(peerId).running++
  }

  finished(report: TransferReport): void {
    const { peerId, outcome } = report
    if (outcome === 'complete') this.#options.heard?.heard(peerId)
    this.#observe(peerId, () => this.sources.finished(report, this.#timeoutMs(peerId), this.#nowMs))
  }

  storeChanged(change: StoreChange): void {
    const blobs = 'blobs' in change ? change.blobs : 'blob' in change ? [change.blob] : []
    for (const { digest, sizeBytes } of blobs) this.sources.registries.stored(digest, sizeBytes, this.#nowMs)
  }

  /** Decides whether a running transfer stays with its peer. @param parent undefined if the peer is a holder */
  async progressed(progress: TransferProgress, parent: ParentView | undefined): Promise<TransferVerdict> {
    const { peerId } = progress
    const healthy = () => this.#healthyHolders(progress)
    const holders = () => healthy().map(({ peer }) => peer.peerId)
    const timeoutMs = parent?.timeoutMs ?? this.#timeoutMs(peerId)
    const distanceMs = this.#isNear(peerId) ? 0 : this.roundTripMs(peerId)
    const situation = { progress, parent, holders, timeoutMs, distanceMs }
    const decision = this.#observe(peerId, () => {
      this.sources.progressed(situation, this.#nowMs)
      const isDecided = this.#options.settings().isMetered || this.isSkipped(peerId)
      return isDecided ? undefined : this.sources.decide(situation, this.#nowMs)
    })
    if (decision?.action === 'probe') this.#probe(decision.probe)
    if (decision?.action === 'leave')
      return { action: 'leave', reason: 'the registry is expected to be faster' }
    const cause = this.penaltyOf(peerId)?.cause
    const near = isSevere(cause) ? healthy().find(({ peer }) => this.#isNear(peer.peerId)) : undefined
    const to = decision?.action === 'switch' ? this.parentOf(decision.to) : near
    if (to !== undefined) return { action: 'switch', to }
    if (isSevere(cause)) {
      // A follower's steward knows other sources, even if the registry is unusable.
      const isReplaceable = parent !== undefined || healthy().length > 0
      if (isReplaceable || (progress.canFallBack && (await this.#canFallBack(progress, [peerId]))))
        return { action: 'leave', reason: `the peer is ${cause}` }
    }
    const { root } = parent ?? {}
    if (root !== undefined && this.#isNear(root) && this.isSkipped(root))
      return { action: 'leave', reason: `the peer's own source is ${this.penaltyOf(root)?.cause}` }
    const quietMs = this.#nowMs - this.sources.peers.of(peerId).receivedAtMs
    return {
      action: decision?.action === 'ask-load' ? 'ask-load' : 'stay',
      isFlowing: quietMs <= 1.2 * progressIntervalMs,
    }
  }

  /** See `RegistryControl.isLastSource`. */
  async isLastSource({ peerId, ...blob }: HolderRequest): Promise<boolean> {
    const isPromising =
      this.#usable(peerId) !== undefined && this.sources.peers.of(peerId).lostMs < sourcePolicy.lastSourceMs
    if (!isPromising || this.#healthyHolders(blob).some(({ peer }) => peer.peerId !== peerId)) return false
    return !(await this.#isRegistryUp(blob, [peerId]))
  }

  /**
   * Turns a catalog answer into a miss if the registry is preferred to all of its holders. `share` then adds shared
   * downloads, so that nodes that skip the same holders still fetch one copy.
   */
  async route(
    query: LookupQuery,
    answer: LookupAnswer,
    share: (answer: LookupAnswer) => Promise<LookupAnswer>,
  ): Promise<LookupAnswer> {
    const { target, claim, fromPeer, head = false } = query
    const { registry } = answer
    if (head && !fromPeer) this.sources.beginPull(this.#nowMs)
    const digest = answer.found ? answer.digest : target.kind === 'digest' ? target.digest : undefined
    if (fromPeer || registry === undefined || digest === undefined || (claim === undefined && !head))
      return share(answer)
    const blob = { registry, repository: target.repository, digest }
    const { registries } = this.sources
    if (claim !== undefined) registries.requested(blob, this.#nowMs)
    if (claim?.sizeBytes !== undefined) registries.repository(blob).saw(digest, claim.sizeBytes, this.#nowMs)
    const peers = answer.found && !answer.local ? answer.candidates.map(({ peer }) => peer) : []
    const ids = peers.map(({ peerId }) => peerId)
    // A slow holder still resolves a tag, which costs almost no data.
    const isSkipped = (peerId: PeerId) =>
      head ? this.penaltyOf(peerId)?.cause === 'unresponsive' : this.isSkipped(peerId)
    if (ids.length > 0 && ids.every(isSkipped) && (await this.#canFallBack(blob, ids))) {
      const names = peers.map(({ name, peerId }) => `${name} is ${this.penaltyOf(peerId)?.cause}`).join(', ')
      answer = {
        found: false,
        registry,
        miss: 'no-holder',
        cause: 'holders-avoided',
        detail: `falling back to ${registry} for ${digest}: ${names}`,
      }
    }
    const routed = await share(answer)
    const source = routed.found
      ? 'peers'
      : ids.length > 0 && claim?.lost.length === 0
        ? 'diverted'
        : 'registry'
    if (claim !== undefined) registries.routed(blob, source, this.#nowMs)
    return routed
  }

  /** The last usable source is never removed, so peers are skipped only for a registry that is known to work. */
  async #canFallBack(blob: BlobName, peers: readonly PeerId[]): Promise<boolean> {
    if (peers.every((peerId) => this.penaltyOf(peerId)?.cause === 'unresponsive'))
      return this.#isRegistryUp(blob, peers)
    const repository = this.sources.registries.repository(blob)
    const access = repository.access(this.#nowMs)
    const check =
      repository.largest && this.sources.checkAccess({ ...blob, ...repository.largest }, this.#nowMs)
    if (check !== undefined) this.#probe(check)
    return access === 'serves' || access === 'denied'
  }

  /** Whether the registry can replace peers that do not respond. */
  async #isRegistryUp(blob: BlobName, peers: readonly PeerId[]): Promise<boolean> {
    const { registries } = this.sources
    const repository = registries.repository(blob)
    // Containerd may reach the registry through a proxy that Starling does not know.
    const { deliveredAtMs } = registries.registry(blob.registry)
    const failsSinceMs = (peerId: PeerId) =>
      this.sources.peers.find(peerId)?.silence?.firstMs ?? this.penaltyOf(peerId)?.sinceMs ?? this.#nowMs
    if (peers.every((peerId) => deliveredAtMs > failsSinceMs(peerId))) return true
    if (repository.access(this.#nowMs) === 'absent') return false
    if (await this.#options.isReachable(blob.registry)) return true
    // Otherwise each layer would wait for the probe's timeout.
    repository.probed('absent', this.#nowMs)
    return false
  }

  #healthyHolders({ registry, digest }: BlobName): Candidate[] {
    return this.candidatesFor(registry, digest).candidates.filter(({ peer }) => !this.isAvoided(peer.peerId))
  }

  #probe(probe: RegistryProbe): void {
    const { measure, rng, log, metrics } = this.#options
    void measure(probe).then((result) => {
      this.sources.probed(probe, result, rng.next(), this.#nowMs)
      metrics.count('starling_registry_measurements_total', { access: result.access })
      log.debug(
        { ...result, registry: probe.registry, requiredRate: probe.bytesPerSecond },
        'a registry was measured',
      )
    })
  }

  /** Runs `change`, and logs the penalty that it imposes. */
  #observe<T>(peerId: PeerId, change: () => T): T {
    const before = this.penaltyOf(peerId)
    const result = change()
    const after = this.penaltyOf(peerId)
    if (after !== undefined && after.sinceMs !== before?.sinceMs) {
      const fields = {
        peer: this.#member(peerId)?.record.name,
        cause: after.cause,
        forMs: after.untilMs - after.sinceMs,
      }
      this.#options.log.info(fields, 'a peer is avoided')
    }
    return result
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }

  #timeoutMs(peerId: PeerId): number {
    return this.#options.settings().stallTimeoutMs + this.roundTripMs(peerId)
  }

  #member(peerId: PeerId): Member | undefined {
    return this.#options.membership.get(peerId)
  }

  #isNear(peerId: PeerId): boolean {
    return this.#member(peerId)?.record.zone === this.#options.membership.self().record.zone
  }

  #usable(peerId: PeerId): Member | undefined {
    const member = this.#options.quarantine?.has(peerId) === true ? undefined : this.#member(peerId)
    const isUsable = member !== undefined && isReachable(member.state) && member.record.registryPort !== 0
    return isUsable && !member.self ? member : undefined
  }

  #candidate(member: Member): Candidate {
    const { peerId } = member.record
    const lastSeenAgoMs = this.#options.heard?.agoMs(peerId)
    const roundTripMs = this.roundTripMs(peerId)
    return {
      ...toCandidate(member),
      ...(lastSeenAgoMs !== undefined && { lastSeenAgoMs }),
      ...(roundTripMs > 0 && { roundTripMs }),
    }
  }
}
