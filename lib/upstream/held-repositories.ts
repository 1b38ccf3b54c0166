import { LRUCache } from 'lru-cache'
import { type CatalogService, isMirrored, type MirrorSet } from '../core/cluster.ts'
import type { StoreChange, StoreImage } from '../core/content-store.ts'
import type { Digest } from '../core/digest.ts'
import type { Clock } from '../core/ports.ts'
import { parseStoredName } from '../core/reference.ts'
import type { Evidence } from './evidence.ts'
import type { EvidenceQuery, EvidenceReport } from './messages.ts'
import type { OpenRepositories } from './open-repositories.ts'
import type { AnonymousProbeResult } from './registry-client.ts'

/** One repository is classified per interval. */
export const stepIntervalMs = 1_000
/** The pause between rounds, and the first backoff after a probe without a verdict. */
const retryMs = 15_000
/** The maximum backoff for an unreachable registry. */
const maxOutagePauseMs = 60_000
/** The maximum backoff for a reachable registry, which may be rate-limiting, and for an inconclusive repository. */
const maxRateLimitPauseMs = 960_000
/** A verdict is renewed at this age, because a repository can become private without being pulled again. */
const maxVerdictAgeMs = 86_400_000
/** Old tags are often deleted from a registry, so a 404 is checked against further images. */
const maxImagesPerRepository = 3
const maxFailures = 1_024

export interface HeldRepositoriesOptions {
  readonly repositories: Pick<OpenRepositories, 'verify' | 'adopt' | 'isAirGappedImport'>
  readonly evidence: Evidence
  readonly catalog: Pick<CatalogService, 'hasLocal' | 'tags'>
  readonly mirrors: () => MirrorSet
  /**
   * Requests the evidence of the leader: the holder with the lowest peer ID, which queries the registry for all holders.
   * Returns undefined if this node is the leader.
   */
  readonly askLeader: (
    query: EvidenceQuery & { readonly digest: Digest },
  ) => Promise<readonly EvidenceReport[] | undefined>
  readonly isReachable: (registry: string) => Promise<boolean>
  readonly clock: Clock
}

interface Repository {
  readonly registry: string
  readonly repository: string
  /** Local images of the repository. Empty if this node has only a verdict from before 0.3.0. */
  readonly images: { readonly reference: string; readonly digest: Digest }[]
}

/**
 * Classifies repositories as public or private in the background, so that their verdicts exist before an outage. It covers
 * the repositories that this node holds, and those with a public verdict from before 0.3.0. To spare the registry's rate
 * limit, one holder queries the registry and the others adopt its verdict.
 */
export class HeldRepositories {
  readonly #options: HeldRepositoriesOptions
  readonly #images = new Map<string, StoreImage>()
  /** By registry, or by registry and repository. */
  readonly #paused = new LRUCache<string, { forMs: number; untilMs: number }>({ max: maxFailures })
  /** Repositories that an earlier round left to their leader. This node takes over if they still lack a verdict. */
  readonly #deferred = new Set<string>()
  /** Repositories whose probe gave no verdict, oldest first. They go last, so that one broken repository blocks no others. */
  readonly #failed = new Set<string>()
  #round: Repository[] = []
  #nextRoundMs = Number.NEGATIVE_INFINITY
  #isStopped = false

  constructor(options: HeldRepositoriesOptions) {
    this.#options = options
  }

  storeChanged(change: StoreChange): void {
    if (change.type === 'blob-put' || change.type === 'blob-deleted') return
    if (change.type === 'image-deleted') return void this.#images.delete(`${change.namespace} ${change.name}`)
    if (change.type === 'snapshot') {
      // The first inventory does not wait for the next round.
      if (this.#images.size === 0) this.#nextRoundMs = Number.NEGATIVE_INFINITY
      this.#images.clear()
    }
    for (const image of change.type === 'snapshot' ? change.images : [change.image])
      this.#images.set(`${image.namespace} ${image.name}`, image)
  }

  /** Classifies the next repository, if any is due. Never rejects. Calls must not overlap. */
  async step(): Promise<void> {
    const { clock, evidence } = this.#options
    if (this.#round.length === 0 && clock.monotonicMs() >= this.#nextRoundMs) {
      this.#round = this.#plan()
      this.#nextRoundMs = clock.monotonicMs() + retryMs
    }
    while (this.#round.length > 0) {
      const next = this.#round.shift()
      if (next === undefined || !this.#isDue(next)) continue
      await this.#classify(next)
      this.#nextRoundMs = clock.monotonicMs() + retryMs
      if (!this.#isStopped) await evidence.save()
      return
    }
  }

  /** Keeps a running step from writing to the data directory. */
  stop(): void {
    this.#isStopped = true
  }

  /** Lists the repositories that are due, in the same order on every node. */
  #plan(): Repository[] {
    const { catalog, evidence, repositories, mirrors } = this.#options
    const found = new Map<string, Repository>()
    const entryOf = (registry: string, repository: string) => {
      const entry = found.get(`${registry}/${repository}`) ?? { registry, repository, images: [] }
      found.set(`${registry}/${repository}`, entry)
      return entry
    }
    for (const { name, target: digest } of this.#images.values()) {
      const { registry, repository, tag } = parseStoredName(name) ?? {}
      if (registry === undefined || repository === undefined || !this.#isDue({ registry, repository }))
        continue
      // Excluded images are not in the catalog. Contacting the registry of an air-gapped import would make it private.
      if (!catalog.hasLocal(registry, digest) || repositories.isAirGappedImport(registry, digest)) continue
      const { images } = entryOf(registry, repository)
      // Tags go first: a tag shows that the repository is public even if the registry has deleted the held manifest.
      if (tag === undefined) images.push({ reference: digest, digest })
      else images.unshift({ reference: tag, digest })
    }
    for (const name of this.#deferred) if (!found.has(name)) this.#deferred.delete(name)
    const held = [...found.keys()].sort()
    for (const { registry, repository } of evidence.unverifiedPublic())
      if (isMirrored(mirrors(), registry)) entryOf(registry, repository)
    const untried = [...new Set([...held, ...found.keys()])].filter((name) => !this.#failed.has(name))
    return [...untried, ...this.#failed].flatMap((name) => found.get(name) ?? [])
  }

  #isDue({ registry, repository }: Omit<Repository, 'images'>): boolean {
    const { evidence, clock } = this.#options
    const isPaused = (name: string) =>
      clock.monotonicMs() < (this.#paused.get(name)?.untilMs ?? Number.NEGATIVE_INFINITY)
    if (isPaused(registry) || isPaused(`${registry}/${repository}`)) return false
    const verdict = evidence.verdict(registry, repository)
    return verdict?.isVerified !== true || Math.abs(clock.wallMs() - verdict.atMs) >= maxVerdictAgeMs
  }

  async #classify(entry: Repository): Promise<void> {
    const { isReachable } = this.#options
    const { registry, repository } = entry
    if (await this.#leaveToLeader(entry)) return
    const result = await this.#query(entry)
    this.#failed.delete(`${registry}/${repository}`)
    if (result === 'given' || result === 'refused' || result === 'missing')
      return void this.#paused.delete(registry)
    if (this.#failed.size < maxFailures) this.#failed.add(`${registry}/${repository}`)
    // The registry is healthy, so its other repositories need not wait.
    if (result === 'inconclusive') return void this.#pause(`${registry}/${repository}`, maxRateLimitPauseMs)
    this.#pause(registry, (await isReachable(registry)) ? maxRateLimitPauseMs : maxOutagePauseMs)
  }

  #pause(name: string, limitMs: number): void {
    const forMs = Math.min(2 * (this.#paused.get(name)?.forMs ?? retryMs / 2), limitMs)
    this.#paused.set(name, { forMs, untilMs: this.#options.clock.monotonicMs() + forMs })
  }

  /** Returns whether this node can skip the registry: the leader had a verdict, or has until the next round to obtain one. */
  async #leaveToLeader(entry: Repository): Promise<boolean> {
    const { askLeader, repositories, evidence, clock } = this.#options
    const { registry, repository, images } = entry
    if (images[0] === undefined) return false
    const query = { registry, repository, digest: images[0].digest }
    const askedMs = clock.wallMs()
    const reports = await askLeader(query)
    if (reports === undefined) return false
    repositories.adopt(query, reports, askedMs)
    if (!this.#isDue(entry) || repositories.isAirGappedImport(registry, query.digest)) return true
    const name = `${registry}/${repository}`
    // A verdict from before 0.3.0 may wrongly mark a private image as public, so its check is never deferred.
    if (this.#deferred.has(name) || evidence.verdict(registry, repository)?.isVerified === false) return false
    this.#deferred.add(name)
    return true
  }

  async #query({ registry, repository, images }: Repository): Promise<AnonymousProbeResult> {
    const { repositories, catalog, evidence } = this.#options
    for (const { reference, digest } of images.slice(0, maxImagesPerRepository)) {
      const result = await repositories.verify(registry, repository, reference, [digest])
      if (result !== 'missing') return result
    }
    if (images.length > 0) return 'missing'
    const result = await repositories.verify(
      registry,
      repository,
      catalog.tags(registry, repository)[0] ?? 'latest',
    )
    if (result === 'missing' && evidence.verdict(registry, repository)?.isVerified === false)
      evidence.deleteVerdict(registry, repository)
    return result
  }
}
