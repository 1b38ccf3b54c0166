import { LRUCache } from 'lru-cache'
import type { CatalogService } from '../core/cluster.ts'
import { type Digest, isDigest } from '../core/digest.ts'
import type { Clock, Logger } from '../core/ports.ts'
import { within } from '../system/within.ts'
import type { AccessVerdict, Evidence } from './evidence.ts'
import type { EvidenceQuery, EvidenceReport } from './messages.ts'
import type { AnonymousProbeResult } from './registry-client.ts'
import { probeWaitMs } from './upstream-reach.ts'

const maxProbes = 1_024
/** How long a registry's verdict is used before the registry is queried again. */
const validMs = 60_000
/** How long the result of a probe without a verdict is cached. */
const retryMs = 15_000
/** How long `hosts-unknown` is cached. It is short, because a hosts.toml may be missing only during a restart. */
const unknownHostsMs = 1_000
/** Limits concurrent probes that no pull is waiting for. */
const maxBackgroundProbes = 16
/** A registry stays in `unverified` for this long after the last affected pull. */
const reportMs = 3_600_000
const recheckMs = 60_000

/** The last pull that was treated as private for lack of a verdict. */
interface UnverifiedPull {
  readonly repository: string
  readonly reference: string
  readonly atMs: number
  probedMs: number
}

export interface OpenRepositoriesOptions {
  /** Requests an image from its registry without credentials. `held` are the digests that the cluster has for it. */
  readonly ask: (
    registry: string,
    repository: string,
    reference: string,
    held: readonly Digest[],
  ) => Promise<AnonymousProbeResult>
  /** Whether the registry has responded to `ask`, even if that gave no verdict. */
  readonly hasResponded: (registry: string) => boolean
  /** Returns the reports of the peers that responded. */
  readonly askPeers: (query: EvidenceQuery) => Promise<readonly EvidenceReport[]>
  readonly catalog: Pick<CatalogService, 'findTag' | 'findHolders' | 'hasLocal' | 'localAncestors'>
  readonly evidence: Evidence
  readonly clock: Clock
  readonly log: Logger
}

/**
 * Decides which images any pod may pull under `private: auto`. An image is private unless there is evidence to the contrary:
 *
 * - The registry serves the requested manifest anonymously.
 * - The registry gives no verdict now, and its latest one, on this node or a peer, is that the repository is public.
 * - The image was imported, and its registry has never responded. This holds per digest, because containerd may have pulled
 *   other images of the repository through a proxy that Starling lacks.
 * - Containerd has no upstream endpoint for the registry.
 *
 * No evidence counts while containerd's hosts for the registry are unknown, because Starling could never learn that it is outdated.
 */
export class OpenRepositories {
  readonly #options: OpenRepositoriesOptions
  /** Recent results. `given` and `inconclusive` apply only to the requested image; any other applies to a repository or a whole registry. */
  readonly #probes = new LRUCache<string, { answer: AnonymousProbeResult; untilMs: number }>({
    max: maxProbes,
  })
  readonly #running = new Map<string, Promise<AnonymousProbeResult>>()
  /** Registries whose images are served without a verdict, and the evidence for that. */
  readonly #airGapped = new LRUCache<string, 'imports' | 'no-upstream'>({ max: maxProbes })
  /** The last pull that was treated as private for lack of evidence, by registry. */
  readonly #unverified = new LRUCache<string, UnverifiedPull>({ max: maxProbes })
  /** Registries that gave a verdict at their latest probe. */
  readonly #responsive = new LRUCache<string, true>({ max: maxProbes })
  readonly #withUnknownHosts = new LRUCache<string, true>({ max: maxProbes })

  constructor(options: OpenRepositoriesOptions) {
    this.#options = options
  }

  /** Registries that count as air-gapped, sorted. */
  absent(): readonly string[] {
    return [...this.#airGapped.keys()].sort()
  }

  /** Registries whose images were recently treated as private because no verdict was available, sorted. */
  unverified(): readonly string[] {
    const sinceMs = this.#options.clock.monotonicMs() - reportMs
    return [...this.#unverified].flatMap(([registry, { atMs }]) => (atMs > sinceMs ? [registry] : [])).sort()
  }

  /** Probes one registry of `unverified` again if it is due, because there may be no further pull to trigger a probe. Never rejects. */
  async recheckUnverified(): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs()
    for (const registry of this.unverified()) {
      const pull = this.#unverified.peek(registry)
      if (pull === undefined || nowMs - pull.probedMs < recheckMs) continue
      pull.probedMs = nowMs
      return void (await this.verify(registry, pull.repository, pull.reference))
    }
  }

  /** Is the whole repository known to be open? Never waits; a stale result is refreshed in the background. */
  isKnownOpen(registry: string, repository: string, reference: string | undefined): boolean {
    const isStale = reference !== undefined && this.#cached(registry, repository, reference) === undefined
    if (isStale && this.#running.size < maxBackgroundProbes) void this.isOpen(registry, repository, reference)
    if (this.#withUnknownHosts.has(registry)) return false
    if (this.#airGapped.get(registry) === 'no-upstream') return true
    const verdict = this.#options.evidence.verdict(registry, repository)
    // A verdict from before 0.3.0 counts only while it cannot be verified.
    return verdict?.isPublic === true && (verdict.isVerified || !this.#responsive.has(registry))
  }

  /** Is the digest part of an imported image of an air-gapped registry? Never waits. */
  isOpenImport(registry: string, digest: Digest): boolean {
    return this.#airGapped.has(registry) && this.#isImported(registry, digest)
  }

  /** May any pod pull this tag or digest? Waits a few seconds at most, and never rejects. */
  async isOpen(registry: string, repository: string, reference: string): Promise<boolean> {
    const answer = await this.#probe(registry, repository, reference)
    const isOpen =
      answer === 'unknown'
        ? await this.#decideOffline(registry, repository, reference)
        : answer === 'given' || answer === 'no-upstream'
    void this.#options.evidence.save()
    return isOpen
  }

  /** Reports this node's evidence to a peer that got no verdict from the registry. */
  report({ registry, repository, digest }: EvidenceQuery): EvidenceReport {
    const { evidence, clock } = this.#options
    const wasReached = evidence.wasReached(registry)
    const isImported = digest !== undefined && this.#isImported(registry, digest)
    // The peer is about to request layers, which may be labelled here for another repository.
    if (isImported && !wasReached) this.#noteImports(registry)
    const known = evidence.verdict(registry, repository)
    const verdict = known && {
      isPublic: known.isPublic,
      isVerified: known.isVerified,
      ageMs: Math.max(0, Math.ceil(clock.wallMs() - known.atMs)),
    }
    return { wasReached, isImported, verdict }
  }

  /**
   * Queries the registry regardless of cached results, and records its verdict. Never rejects.
   * @param held the digests that the verdict must be about; by default, those that the cluster has for the reference
   */
  async verify(
    registry: string,
    repository: string,
    reference: string,
    held = this.#heldDigests(registry, repository, reference),
  ): Promise<AnonymousProbeResult> {
    const { ask, hasResponded, evidence, clock } = this.#options
    const answer = await ask(registry, repository, reference, held).catch(() => undefined)
    if (answer === undefined) return 'refused'
    const isResponse = answer !== 'unknown' && answer !== 'no-upstream' && answer !== 'hosts-unknown'
    if (this.#airGapped.get(registry) === 'no-upstream' || answer === 'hosts-unknown')
      this.#airGapped.delete(registry)
    if (answer === 'no-upstream') this.#airGapped.set(registry, answer)
    else if (isResponse || hasResponded(registry)) this.#noteReached(registry)
    if (answer !== 'unknown') this.#unverified.delete(registry)
    this.#responsive.set(registry, isResponse || undefined)
    this.#withUnknownHosts.set(registry, answer === 'hosts-unknown' || undefined)
    if (!isResponse) return answer
    // A pull that stopped waiting for this probe has cached `unknown`, which is now outdated.
    for (const key of [registry, `${registry}/${repository}`])
      if (this.#probes.peek(key)?.answer === 'unknown') this.#probes.delete(key)
    if (answer === 'inconclusive') this.#cache(imageKey(registry, repository, reference, held), answer)
    // Some registries hide private repositories behind 404, but a mistyped tag says nothing about its repository.
    if (answer === 'inconclusive' || (answer === 'missing' && held.length === 0)) return answer
    const isPublic = answer === 'given'
    evidence.setVerdict(registry, repository, { isPublic, isVerified: true, atMs: clock.wallMs() })
    this.#cache(
      isPublic ? imageKey(registry, repository, reference, held) : `${registry}/${repository}`,
      answer,
    )
    return answer
  }

  /** Adopts the evidence that peers reported in response to a query sent at `askedMs`, on the wall clock. */
  adopt(
    { registry, repository, digest }: EvidenceQuery,
    reports: readonly EvidenceReport[],
    askedMs: number,
  ): void {
    const { evidence } = this.#options
    for (const { wasReached, isImported, verdict } of reports) {
      if (wasReached) this.#noteReached(registry)
      if (isImported && digest !== undefined) evidence.addImported(registry, digest)
      if (verdict === undefined) continue
      // Ages count from before the request, so that passing a verdict around never makes it newer.
      const { ageMs, ...rest } = verdict
      const reported = { ...rest, atMs: askedMs - ageMs }
      const known = evidence.verdict(registry, repository)
      if (known === undefined || supersedes(reported, known))
        evidence.setVerdict(registry, repository, reported)
    }
  }

  /** Is the digest part of an imported image of a registry that has never responded? */
  isAirGappedImport(registry: string, digest: Digest): boolean {
    return !this.#options.evidence.wasReached(registry) && this.#isImported(registry, digest)
  }

  #cache(key: string, answer: AnonymousProbeResult): void {
    const hasVerdict = answer === 'given' || answer === 'refused'
    const forMs = hasVerdict ? validMs : answer === 'hosts-unknown' ? unknownHostsMs : retryMs
    this.#probes.set(key, { answer, untilMs: this.#options.clock.monotonicMs() + forMs })
  }

  #cached(registry: string, repository: string, reference: string): AnonymousProbeResult | undefined {
    const nowMs = this.#options.clock.monotonicMs()
    const image = imageKey(
      registry,
      repository,
      reference,
      this.#heldDigests(registry, repository, reference),
    )
    return [`${registry}/${repository}`, image, registry]
      .map((key) => this.#probes.get(key))
      .find((probe) => probe !== undefined && nowMs < probe.untilMs)?.answer
  }

  async #probe(registry: string, repository: string, reference: string): Promise<AnonymousProbeResult> {
    const key = imageKey(registry, repository, reference, this.#heldDigests(registry, repository, reference))
    const known = this.#cached(registry, repository, reference) ?? this.#running.get(key)
    if (known !== undefined) return known
    const finished = this.verify(registry, repository, reference).finally(() => this.#running.delete(key))
    // On a slow link the probe outlasts this pull's wait, and its verdict serves the next one.
    const probe = within(probeWaitMs, finished).catch(() => 'unknown' as const)
    this.#running.set(key, probe)
    const answer = await probe
    if (answer === 'unknown' && this.#options.hasResponded(registry)) this.#noteReached(registry)
    // In an air gap that drops packets, one timeout covers all repositories.
    if (answer === 'unknown' || answer === 'no-upstream' || answer === 'hosts-unknown')
      this.#cache(
        this.#options.evidence.wasReached(registry) ? `${registry}/${repository}` : registry,
        answer,
      )
    return answer
  }

  async #decideOffline(registry: string, repository: string, reference: string): Promise<boolean> {
    const { evidence, clock } = this.#options
    const held = this.#heldDigests(registry, repository, reference)
    const queried = held.length === 0 ? [undefined] : held.slice(0, maxBackgroundProbes)
    await Promise.all(queried.map((digest) => this.#learnFromPeers({ registry, repository, digest })))
    const verdict = evidence.verdict(registry, repository)
    if (verdict !== undefined) return verdict.isPublic
    // The tag may have moved while the peers were responding.
    const digests = this.#heldDigests(registry, repository, reference)
    if (digests.length === 0) return false
    const isOpen = digests.every((digest) => this.isAirGappedImport(registry, digest))
    if (isOpen) this.#noteImports(registry)
    else {
      const atMs = clock.monotonicMs()
      this.#unverified.set(registry, { repository, reference, atMs, probedMs: atMs })
    }
    return isOpen
  }

  async #learnFromPeers(query: EvidenceQuery): Promise<void> {
    const askedMs = this.#options.clock.wallMs()
    this.adopt(query, await this.#options.askPeers(query), askedMs)
  }

  /** The digests that the cluster could serve for a reference; several if a tag is disputed. */
  #heldDigests(registry: string, repository: string, reference: string): readonly Digest[] {
    const { catalog } = this.#options
    if (isDigest(reference)) {
      const isHeld =
        catalog.hasLocal(registry, reference) || catalog.findHolders(registry, reference, 1).holders > 0
      return isHeld ? [reference] : []
    }
    const found = catalog.findTag(registry, repository, reference)
    if (found.state === 'unknown') return []
    return found.state === 'agreed' ? [found.digest] : found.sides.map(({ digest }) => digest)
  }

  #isImported(registry: string, digest: Digest): boolean {
    const { catalog, evidence } = this.#options
    return catalog.localAncestors(digest).some((ancestor) => evidence.isImported(registry, ancestor))
  }

  #noteImports(registry: string): void {
    if (this.#airGapped.has(registry)) return
    this.#airGapped.set(registry, 'imports')
    this.#options.log.warn(
      { registry },
      'a registry has never responded: any pod can pull its imported images',
    )
  }

  #noteReached(registry: string): void {
    this.#airGapped.delete(registry)
    this.#options.evidence.addReached(registry)
  }
}

function imageKey(registry: string, repository: string, reference: string, held: readonly Digest[]): string {
  return `${registry}/${repository} ${reference} ${held}`
}

/** The newer verdict wins, but an unverified "public" loses against any verified verdict. */
function supersedes(verdict: AccessVerdict, other: AccessVerdict): boolean {
  const isDoubtful = ({ isPublic, isVerified }: AccessVerdict) => isPublic && !isVerified
  if (isDoubtful(verdict) && other.isVerified) return false
  return (isDoubtful(other) && verdict.isVerified) || verdict.atMs > other.atMs
}
