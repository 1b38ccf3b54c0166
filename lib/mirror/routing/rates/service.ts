// Shares the rates of registries within a zone, and persists them. Each zone has a coordinator for each registry, chosen
// by rendezvous hashing. It collects the rates, and lets one node at a time run a trial.

import { LRUCache } from 'lru-cache'
import type { MembershipService } from '../../../base/core/cluster.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { BlobName } from '../../../base/core/lookup.ts'
import { type PeerRpc, rpcProtocols } from '../../../base/core/messaging.ts'
import { isReachable } from '../../../base/core/peer.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Clock, Service } from '../../../base/core/ports.ts'
import type { StateFile } from '../../../base/system/state-file.ts'
import { upTo } from '../../../base/system/within.ts'
import { chooseStewards, contender } from '../../flights/planner/rendezvous.ts'
import type { OwnSample } from '../ranking/own-downloads.ts'
import { sourcePolicy } from '../ranking/policy.ts'
import { maxRegistries, type RateSample, ZoneRates } from '../ranking/zone-rates.ts'
import type { SavedRate } from './file.ts'
import {
  type BlobOrigin,
  decodeRates,
  encodeRates,
  maxMessageSizeBytes,
  type RatesMessage,
} from './messages.ts'

/** Changes are collected for this long before they are saved and sent. */
const settleMs = 2000
/** A coordinator that does not respond in this time is skipped. */
const timeoutMs = 1000
/** A coordinator may be slow or unresponsive, so there are stand-ins. */
const maxCoordinators = 3
/** A coordinator sends a trial's result to this many nodes. Further ones get it with their next request. */
const maxNotified = 16

export interface RateServiceOptions {
  readonly membership: Pick<MembershipService, 'get' | 'self' | 'members'>
  /** It must extend timeouts by the peer's round trips. */
  readonly rpc: PeerRpc
  readonly file: Pick<StateFile<readonly SavedRate[]>, 'load' | 'save'>
  /** Never rejects. */
  readonly originOf: (registry: string, digest: Digest) => Promise<BlobOrigin>
  readonly clock: Clock
}

/** This node's part in the zone's knowledge of registries. No method rejects. */
export class RateService implements Service {
  readonly #options: RateServiceOptions
  readonly #rates = new ZoneRates()
  /** As a coordinator: the node that runs each registry's trial, and the nodes that were refused meanwhile. */
  readonly #trials = new LRUCache<string, { node: PeerId; untilMs: number; waiting: Set<PeerId> }>({
    max: maxRegistries,
  })
  /** The registries whose own sample the coordinators do not know yet. */
  readonly #unsent = new Set<string>()
  #timer: NodeJS.Timeout | undefined
  #isRunning = false

  constructor(options: RateServiceOptions) {
    this.#options = options
    options.rpc.handle(rpcProtocols.rates, (from, frame) => this.#handle(from, frame))
  }

  async start(): Promise<void> {
    const offsetMs = this.#nowMs - this.#options.clock.wallMs()
    for (const { registry, ...sample } of (await this.#options.file.load()) ?? []) {
      const endMs = Math.min(sample.endMs + offsetMs, this.#nowMs)
      this.#rates.add(registry, { ...sample, endMs, durationMs: Math.max(1, sample.durationMs) })
    }
    this.#isRunning = true
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    if (this.#timer !== undefined) await this.#save()
  }

  /** Newest first. */
  samples(registry: string): readonly RateSample[] {
    return this.#rates.of(registry, this.#nowMs)
  }

  /** Records the rate of this node's own downloads. */
  measured({ registry, ...sample }: OwnSample): void {
    if (!this.#rates.add(registry, { ...sample, node: this.#self })) return
    this.#unsent.add(registry)
    this.#changed()
  }

  /**
   * Exchanges rates with the first coordinator that responds.
   * @param isTrying requests or keeps the zone's trial. False ends it.
   * @param except a slow peer that is not worth waiting for, at the risk of a second trial
   * @returns whether this node may run the trial
   */
  async exchange(registry: string, isTrying: boolean, except?: PeerId): Promise<boolean> {
    const coordinators = this.#coordinatorsOf(registry)
    const ranked = coordinators.filter((peerId) => peerId !== except)
    // Nodes that skip another peer ask the other one of the first two.
    const other = coordinators.slice(0, 2).find((peerId) => peerId !== ranked[0])
    if (other !== undefined && this.#unsent.delete(registry)) void this.#ask(other, { registry })
    for (const coordinator of ranked) {
      const response = await this.#ask(coordinator, { registry, isTrying })
      if (response !== undefined) return response.isGranted === true
    }
    return isTrying
  }

  /**
   * Requests the zone's trial. All nodes that suspect a peer skip it as a coordinator, so they ask the same one.
   * @param isCheap otherwise the first coordinator must agree too, which nodes with another suspect ask
   * @param isHolder the suspect's response would queue behind its uploads on a slow link, so only a prompt refusal counts
   */
  async beginTrial(registry: string, suspect: PeerId, isCheap: boolean, isHolder = false): Promise<boolean> {
    if (!(await this.exchange(registry, true, suspect))) return false
    if (isCheap || this.#coordinatorsOf(registry)[0] !== suspect) return true
    const request = this.#ask(suspect, { registry, isTrying: true })
    const response = await (isHolder ? upTo(sourcePolicy.noiseMs, request) : request)
    if (response === undefined || response.isGranted === true) return true
    await this.exchange(registry, false, suspect)
    return false
  }

  /** Ends this node's trial at each coordinator that has granted it, and reports the result. */
  async endTrial(registry: string, suspect: PeerId): Promise<void> {
    // `exchange` then notifies the coordinator that it skips.
    if (this.#coordinatorsOf(registry)[0] === suspect) this.#unsent.add(registry)
    await this.exchange(registry, false, suspect)
  }

  /** Learns a holder's rates, and where it got the blob. */
  async askHolder(holder: PeerId, { registry, digest }: BlobName): Promise<BlobOrigin> {
    if (holder === this.#self) return this.#options.originOf(registry, digest)
    return (await this.#ask(holder, { registry, digest })) ?? {}
  }

  async #ask(peerId: PeerId, question: Omit<RatesMessage, 'samples'>): Promise<RatesMessage | undefined> {
    const request = { ...question, samples: this.samples(question.registry) }
    if (peerId === this.#self) return this.#respond(peerId, request)
    const { rpc } = this.#options
    try {
      const [frame] = await rpc.request(peerId, rpcProtocols.rates, encodeRates(request, this.#nowMs), {
        timeoutMs,
        maxAnswerSizeBytes: maxMessageSizeBytes,
      })
      const response = frame && decodeRates(frame, this.#nowMs)
      if (response !== undefined) this.#merge(peerId, response)
      return response
    } catch {
      return undefined
    }
  }

  async *#handle(from: PeerId, frame: Uint8Array): AsyncIterable<Uint8Array> {
    const request = decodeRates(frame, this.#nowMs)
    const origin = request.digest && (await this.#options.originOf(request.registry, request.digest))
    yield encodeRates({ ...this.#respond(from, request), ...origin }, this.#nowMs)
  }

  #respond(from: PeerId, request: RatesMessage): RatesMessage {
    const { registry, digest, isTrying } = request
    this.#merge(from, request)
    const response = { registry, samples: this.samples(registry) }
    if (digest !== undefined) return response
    const { node, untilMs = 0, waiting = new Set<PeerId>() } = this.#trials.get(registry) ?? {}
    const isTaken = node !== undefined && node !== from && this.#nowMs < untilMs && this.#isLive(node)
    if (isTaken) {
      if (isTrying === true && waiting.size < maxNotified) waiting.add(from)
      return response
    }
    if (isTrying !== true) {
      if (node === from) this.#conclude(registry, from, waiting)
      return response
    }
    this.#trials.set(registry, { node: from, untilMs: this.#nowMs + sourcePolicy.trialMs, waiting })
    return { ...response, isGranted: true }
  }

  /** Ends a trial, and sends a faster rate to the refused nodes. They ask again only while they have a rate to compare. */
  #conclude(registry: string, tester: PeerId, waiting: ReadonlySet<PeerId>): void {
    this.#trials.delete(registry)
    if (!this.samples(registry).some(({ node, isFaster }) => node === tester && isFaster)) return
    for (const peerId of waiting) if (peerId !== this.#self) void this.#ask(peerId, { registry })
  }

  /** Another zone has its own link to the registry. */
  #merge(from: PeerId, { registry, samples }: RatesMessage): void {
    if (from === this.#self || !this.#isNear(from)) return
    const known = this.samples(registry)
    for (const sample of samples) {
      const ofNode = known.filter(({ node }) => node === sample.node)
      const before = ofNode.find((one) => isSame(one, sample)) ?? ofNode[0]
      // A copy of a known sample seems newer by its time in transit.
      const isKnown = before !== undefined && (sample.node === this.#self || isSame(before, sample))
      // A revised sample can seem slightly older than its first copy.
      const isRevised = before?.against !== undefined && before.durationMs === sample.durationMs
      const endMs = isRevised ? Math.max(before.endMs, sample.endMs) : sample.endMs
      if (!isKnown && this.#rates.add(registry, { ...sample, endMs })) this.#changed()
    }
  }

  #changed(): void {
    if (!this.#isRunning) return
    this.#timer ??= setTimeout(() => {
      for (const registry of this.#unsent) {
        // A running download is sent once it has ended.
        const own = this.samples(registry).find(({ node }) => node === this.#self)
        if (own !== undefined && this.#nowMs - own.endMs < settleMs / 2) continue
        this.#unsent.delete(registry)
        // A trial reports its own result, and this request would end it.
        if (own?.against !== undefined) continue
        for (const coordinator of this.#coordinatorsOf(registry).slice(0, 2))
          void this.#ask(coordinator, { registry })
      }
      if (this.#unsent.size === 0) return void this.#save()
      this.#timer = undefined
      this.#changed()
    }, settleMs).unref()
  }

  #save(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    const offsetMs = this.#options.clock.wallMs() - this.#nowMs
    return this.#options.file.save(() =>
      this.#rates.registries().flatMap((registry) =>
        this.samples(registry).map((sample) => ({
          registry,
          ...sample,
          bytesPerSecond: Math.round(sample.bytesPerSecond),
          endMs: Math.round(sample.endMs + offsetMs),
          durationMs: Math.round(sample.durationMs),
        })),
      ),
    )
  }

  #coordinatorsOf(registry: string): PeerId[] {
    const contenders = this.#options.membership
      .members()
      .filter(({ state, record }) => isReachable(state) && this.#isNear(record.peerId))
      .map(({ record }) => contender(record.peerId))
    return chooseStewards(contenders, registry, maxCoordinators)
  }

  #isLive(peerId: PeerId): boolean {
    const member = this.#options.membership.get(peerId)
    return member !== undefined && isReachable(member.state)
  }

  #isNear(peerId: PeerId): boolean {
    const { membership } = this.#options
    return membership.get(peerId)?.record.zone === membership.self().record.zone
  }

  get #self(): PeerId {
    return this.#options.membership.self().record.peerId
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}

/** Whether `b` adds nothing to `a`. */
function isSame(a: RateSample, b: RateSample): boolean {
  const facts = ({ bytesPerSecond, durationMs }: RateSample) =>
    [bytesPerSecond, durationMs].map(Math.round).join()
  return facts(a) === facts(b) && (a.isFaster === true || b.isFaster !== true)
}
