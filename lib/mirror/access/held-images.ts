import type { CatalogService } from '../../base/core/cluster.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import { isDecisive } from './access-probes.ts'
import type { Endpoints } from './endpoints.ts'
import type { Evidence } from './evidence.ts'
import type { Grants } from './grants.ts'
import type { OpenImages } from './open-images.ts'
import { imageAccess } from './rules/image-access.ts'
import { briefPauseMs } from './rules/latest-response.ts'
import { isProvisional, isServedByEndpoint } from './rules/verdict-basis.ts'
import { type AccessVerdict, byDigest, type HeldImage, manifestKey, preferredName } from './verdict.ts'

/** One image is classified per interval. */
export const stepIntervalMs = 1_000
/** The pause between rounds, the leader's time to obtain a verdict, and the first backoff after a probe without one. */
const retryMs = 15_000
/** The maximum backoff for an unreachable registry. */
const maxOutagePauseMs = 60_000
/** The maximum backoff for a rate-limiting registry, and the pause for a refusing repository. */
const maxRateLimitPauseMs = 960_000
/** A refusal is renewed at this age, because an image can become public without being pulled again. */
const maxVerdictAgeMs = 86_400_000
/** A brief refusal or rate limit must not hide that a build is public, so its leader repeats the request while the build is this new. */
const newBuildMs = 180_000
const maxTracked = 8_192

export interface HeldImagesOptions {
  readonly images: Pick<OpenImages, 'verify' | 'peers'>
  readonly endpoints: Pick<Endpoints, 'reviewAll'>
  readonly evidence: Evidence
  readonly grants: Grants
  readonly settings: () => AccessSettings
  readonly catalog: Pick<CatalogService, 'hasLocal' | 'localRepositories' | 'builds'>
  /** The number of live holders that precede this node. */
  readonly rankOf: (image: HeldImage) => number
  readonly clock: Clock
}

const repositoryKey = ({ registry, repository }: HeldImage) => `${registry}/${repository}`

/**
 * Gathers evidence about the local images, so that it exists before an outage. To spare the registry's rate limit, one holder
 * queries the registry and the others adopt its verdict.
 */
export class HeldImages {
  readonly #options: HeldImagesOptions
  /** The registries with a running request, so that a slow one delays no other. */
  readonly #busy = new Set<string>()
  /** By registry, or by manifest. */
  readonly #paused = createLru<string, { forMs: number; untilMs: number }>(maxTracked)
  /** When each manifest was last left to its leader or requested without success. These are tried last, so that they block no others. */
  readonly #attemptedMs = createLru<string, number>(maxTracked)
  #round: HeldImage[] = []
  #nextRoundMs = Number.NEGATIVE_INFINITY
  /** A new image starts the next round early, but not before this time. */
  #earliestRoundMs = Number.NEGATIVE_INFINITY
  #nextReviewMs = Number.NEGATIVE_INFINITY

  constructor(options: HeldImagesOptions) {
    this.#options = options
  }

  storeChanged(change: StoreChange): void {
    const { grants, images } = this.#options
    for (const image of grants.storeChanged(change)) {
      // The registry may have recovered, and a pull during a pause for its rate limit has obtained no verdict.
      if (change.type === 'image-put' && !image.stored.kept) this.#paused.delete(image.registry)
      // The holders may leave before this image's turn.
      if (grants.isProvisional(byDigest(image, image.digest))) void images.peers.learn(image, 'holders')
    }
    if ('blobs' in change) this.#nextRoundMs = this.#earliestRoundMs
    if (change.type === 'image-deleted') this.#round = this.#round.filter((image) => grants.holds(image))
  }

  /** Classifies the next image that is due, unless its registry is busy. Never rejects. */
  async step(): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs()
    if (nowMs >= this.#nextReviewMs) {
      this.#nextReviewMs = nowMs + retryMs
      await this.#options.endpoints.reviewAll()
    }
    if (nowMs >= this.#nextRoundMs) {
      const { scanSlowdown } = this.#options.grants
      this.#round = this.#plan()
      this.#nextRoundMs = nowMs + retryMs * scanSlowdown
      this.#earliestRoundMs = nowMs + stepIntervalMs * (scanSlowdown - 1)
    }
    const next = this.#round.find((image) => !this.#busy.has(image.registry) && this.#isDue(image))
    const index = next === undefined ? this.#round.length : this.#round.indexOf(next)
    this.#round = this.#round.filter((image, at) => at > index || this.#busy.has(image.registry))
    if (next === undefined) return
    this.#busy.add(next.registry)
    await this.#classify(next)
    this.#busy.delete(next.registry)
    this.#extendRefusals(
      this.#options.grants.fromRegistry().filter(({ repository }) => repository === next.repository),
    )
  }

  /** Applies a recent refusal to the other images of its repository, which then wait instead of each provoking another. */
  #extendRefusals(held: readonly HeldImage[]): void {
    const { grants, evidence } = this.#options
    const isUndecided = (image: HeldImage) =>
      this.#lacksVerdict(image) && !grants.isProvisional(byDigest(image, image.digest))
    for (const images of Map.groupBy(held, repositoryKey).values()) {
      const refusal = images
        .map((image) => evidence.verdict(byDigest(image, image.digest)))
        .find((verdict) => this.#isRecentRefusal(verdict))
      if (refusal === undefined) continue
      for (const image of images.filter(isUndecided))
        evidence.setVerdict(byDigest(image, image.digest), { ...refusal, isVerified: false })
    }
  }

  #isRecentRefusal(verdict: AccessVerdict | undefined): boolean {
    if (verdict === undefined || verdict.isPublic || verdict.source === undefined) return false
    return Math.abs(this.#options.clock.wallMs() - verdict.atMs) < maxRateLimitPauseMs
  }

  /** Lists one name for each manifest that is due, newest first. */
  #plan(): HeldImage[] {
    const { grants } = this.#options
    const held = grants.fromRegistry()
    const pending = new Set<string>()
    // Most repositories need nothing, and the names of one manifest share its verdict.
    const checked = new Map<Digest, HeldImage>()
    for (const image of held) {
      const twin = checked.get(image.digest)
      if (twin?.repository === image.repository && twin.registry === image.registry) continue
      checked.set(image.digest, image)
      if (this.#needsProbe(image) || grants.awaitsPeers(image)) pending.add(image.repository)
    }
    const open = held.filter(({ repository }) => pending.has(repository))
    this.#extendRefusals(open)
    const due = open.reverse().filter((image) => this.#isDue(image))
    const attemptedMs = (image: HeldImage) => this.#attemptedMs.peek(manifestKey(image)) ?? -1
    return [...Map.groupBy(due, manifestKey).values()]
      .flatMap(preferredName)
      .sort((a, b) => attemptedMs(a) - attemptedMs(b))
  }

  #isDue(image: HeldImage): boolean {
    const { catalog, grants, settings } = this.#options
    const { registry, repository, digest } = image
    if (
      !((this.#needsProbe(image) && !this.#isPaused(registry)) || grants.awaitsPeers(image)) ||
      imageAccess(settings(), image).isOpen ||
      this.#isPaused(manifestKey(image))
    )
      return false
    if (grants.isOriginal(image)) return true
    // The registry must not learn the name of an excluded or unmirrored image, or a name that was only assigned locally.
    return (
      catalog.hasLocal(registry, digest) && catalog.localRepositories(registry, digest).includes(repository)
    )
  }

  #needsProbe(image: HeldImage): boolean {
    if (this.#lacksVerdict(image)) return true
    const { catalog, evidence, grants, clock } = this.#options
    const verdict = evidence.verdict(byDigest(image, image.digest))
    if (verdict?.isPublic !== false || verdict.source === undefined) return false
    if (clock.wallMs() - verdict.atMs < briefPauseMs || !this.#leadsNewBuild(image)) return false
    // Repeated refusals can get a cluster's address banned, so only a repository with a public build is worth them.
    return catalog
      .builds(image.registry, image.repository)
      .some((digest) => grants.of(byDigest(image, digest)).wasServed)
  }

  /** Whether this node is the leader for a new build that has no grant. */
  #leadsNewBuild(image: HeldImage): boolean {
    const { grants, settings, rankOf, clock } = this.#options
    if (settings().mode === 'list' || Math.abs(clock.wallMs() - grants.heldSinceMs(image)) >= newBuildMs)
      return false
    return !Object.values(grants.of(image)).some(Boolean) && rankOf(image) === 0
  }

  #lacksVerdict(image: HeldImage): boolean {
    const { evidence, grants, clock } = this.#options
    const verdict = evidence.verdict(byDigest(image, image.digest))
    const isFresh = verdict?.isVerified === true && Math.abs(clock.wallMs() - verdict.atMs) < maxVerdictAgeMs
    const isDecided = isFresh || isServedByEndpoint(verdict) || this.#isRecentRefusal(verdict)
    if (isDecided && !isProvisional(verdict)) return false
    // An import may be a local build, whose name the registry must not learn either.
    return verdict?.isPublic || !(grants.own(image).importProof || grants.of(image).importProof === 'built')
  }

  async #classify(image: HeldImage): Promise<void> {
    const { images, evidence, grants, clock } = this.#options
    const key = manifestKey(image)
    const hasLeader = (await images.peers.learn(image, 'leader')) > 0
    if (!hasLeader || grants.awaitsPeers(image)) await images.peers.learn(image, 'holders')
    // An unverified verdict may mark a private image as public, so its check is never left to the leader.
    const known = evidence.verdictOfImage(image)
    const isUrgent = known?.isVerified === false && known.source === undefined
    const mayWait = hasLeader && !this.#attemptedMs.has(key) && !isUrgent
    const isNew = this.#leadsNewBuild(image)
    const needsProbe = this.#needsProbe(image) && !mayWait && !this.#isPaused(image.registry)
    const probe = needsProbe ? await images.verify(image, isNew) : undefined
    if (probe !== undefined && isDecisive(probe)) this.#paused.delete(image.registry)
    if (!this.#needsProbe(image) && !grants.awaitsPeers(image)) {
      this.#paused.delete(key)
      return void this.#attemptedMs.delete(key)
    }
    this.#attemptedMs.set(key, clock.monotonicMs())
    if (this.#needsProbe(image) && this.#isPaused(image.registry)) this.#pause(key, maxOutagePauseMs)
    else if (probe === undefined || isDecisive(probe)) this.#pause(key, maxVerdictAgeMs)
    else if (isNew) this.#pause(image.registry, briefPauseMs)
    else this.#pause(image.registry, probe.cause === 'rate-limit' ? maxRateLimitPauseMs : maxOutagePauseMs)
  }

  #isPaused(key: string): boolean {
    return this.#options.clock.monotonicMs() < (this.#paused.get(key)?.untilMs ?? Number.NEGATIVE_INFINITY)
  }

  #pause(key: string, limitMs: number): void {
    const forMs = Math.min(2 * (this.#paused.get(key)?.forMs ?? retryMs / 2), limitMs)
    this.#paused.set(key, { forMs, untilMs: this.#options.clock.monotonicMs() + forMs })
  }
}
