import type { CatalogService } from '../core/cluster.ts'
import type { StoreChange, StoreImage } from '../core/content-store.ts'
import { isDigest } from '../core/digest.ts'
import { createLru } from '../core/lru.ts'
import type { Clock } from '../core/ports.ts'
import { parseStoredName } from '../core/reference.ts'
import { imageKey } from '../core/store-view.ts'
import { isDecisive } from './access-probes.ts'
import type { Evidence } from './evidence.ts'
import { importedImages } from './imported-images.ts'
import type { OpenImages } from './open-images.ts'
import { byDigest, type HeldImage, keyOf } from './verdict.ts'

/** One image is classified per interval. */
export const stepIntervalMs = 1_000
/** The pause between rounds, the leader's time to obtain a verdict, and the first backoff after a probe without one. */
const retryMs = 15_000
/** The maximum backoff for an unreachable registry. */
const maxOutagePauseMs = 60_000
/** The maximum backoff for a rate-limiting registry. */
const maxRateLimitPauseMs = 960_000
/** A verdict is renewed at this age, because an image can become private without being pulled again. */
const maxVerdictAgeMs = 86_400_000
const maxTracked = 8_192

export interface HeldImagesOptions {
  readonly images: Pick<OpenImages, 'verify' | 'pulled' | 'peers'>
  readonly evidence: Evidence
  readonly catalog: Pick<CatalogService, 'hasLocal' | 'localRepositories'>
  /** Whether the settings make an image's availability depend on a verdict. */
  readonly needsVerdict: (image: HeldImage) => boolean
  readonly clock: Clock
}

const manifestKey = (image: HeldImage) => keyOf(byDigest(image, image.digest))

/**
 * Gathers evidence about the local images, so that it exists before an outage. To spare the registry's rate limit, one holder
 * queries the registry and the others adopt its verdict.
 */
export class HeldImages {
  readonly #options: HeldImagesOptions
  /** In the order of their arrival. */
  readonly #images = new Map<string, HeldImage>()
  /** By registry, or by manifest. */
  readonly #paused = createLru<string, { forMs: number; untilMs: number }>(maxTracked)
  /** When each manifest was last left to its leader or requested without success. These are tried last, so that they block no others. */
  readonly #attemptedMs = createLru<string, number>(maxTracked)
  #round: HeldImage[] = []
  #nextRoundMs = Number.NEGATIVE_INFINITY

  constructor(options: HeldImagesOptions) {
    this.#options = options
  }

  storeChanged(change: StoreChange): void {
    const { evidence, images } = this.#options
    if (change.type === 'blob-put' || change.type === 'blob-deleted') return
    if (change.type === 'image-deleted')
      return void this.#images.delete(imageKey(change.namespace, change.name))
    for (const { registry, digest } of importedImages(change)) evidence.addImported(registry, digest)
    if (change.type === 'snapshot') this.#images.clear()
    for (const stored of change.type === 'snapshot' ? change.images : [change.image]) {
      const image = heldImageOf(stored)
      if (image === undefined) continue
      this.#images.set(imageKey(stored.namespace, stored.name), image)
      if (stored.pulled) evidence.dropPresumedImport(image.registry, image.digest)
      if (change.type === 'image-put' && !evidence.importProof(image.registry, image.digest))
        void images.pulled(image)
    }
    if (change.type === 'snapshot') evidence.migrate(this.#images.values())
    this.#nextRoundMs = Number.NEGATIVE_INFINITY
  }

  /** Classifies the next image, if any is due. Never rejects. Calls must not overlap. */
  async step(): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs()
    if (nowMs >= this.#nextRoundMs) {
      this.#round = this.#plan()
      this.#nextRoundMs = nowMs + retryMs
    }
    for (let next = this.#round.shift(); next !== undefined; next = this.#round.shift())
      if (this.#isDue(next)) return this.#classify(next)
  }

  /** Lists one name for each manifest that is due, newest first. A tag is preferred, because it yields both verdicts. */
  #plan(): HeldImage[] {
    const due = [...this.#images.values()].reverse().filter((image) => this.#isDue(image))
    const attemptedMs = (image: HeldImage) => this.#attemptedMs.peek(manifestKey(image)) ?? -1
    return [...Map.groupBy(due, manifestKey).values()]
      .flatMap((names) => names.find(({ reference }) => !isDigest(reference)) ?? names.slice(0, 1))
      .sort((a, b) => attemptedMs(a) - attemptedMs(b))
  }

  #isDue(image: HeldImage): boolean {
    const { catalog, clock, needsVerdict } = this.#options
    const { registry, repository, digest } = image
    const isPaused = (key: string) =>
      clock.monotonicMs() < (this.#paused.get(key)?.untilMs ?? Number.NEGATIVE_INFINITY)
    if (
      !needsVerdict(image) ||
      !this.#lacksVerdict(image) ||
      isPaused(registry) ||
      isPaused(manifestKey(image))
    )
      return false
    // The registry must not learn the name of an excluded image, or a name that was only assigned locally.
    return (
      catalog.hasLocal(registry, digest) && catalog.localRepositories(registry, digest).includes(repository)
    )
  }

  #lacksVerdict(image: HeldImage): boolean {
    const { evidence, clock } = this.#options
    const verdict = evidence.verdict(byDigest(image, image.digest))
    // An import may be a local build, whose name the registry must not learn either.
    if (evidence.importProof(image.registry, image.digest) && !verdict?.isPublic) return false
    return verdict?.isVerified !== true || Math.abs(clock.wallMs() - verdict.atMs) >= maxVerdictAgeMs
  }

  async #classify(image: HeldImage): Promise<void> {
    const { images, evidence, clock } = this.#options
    const key = manifestKey(image)
    const hasLeader = (await images.peers.learn(image, 'leader')) > 0
    // An unverified verdict may mark a private image as public, so its check is never left to the leader.
    const mayWait =
      hasLeader && !this.#attemptedMs.has(key) && evidence.verdictOfImage(image)?.isVerified !== false
    const probe = this.#lacksVerdict(image) && !mayWait ? await images.verify(image) : undefined
    if (probe !== undefined && isDecisive(probe)) this.#paused.delete(image.registry)
    if (!this.#lacksVerdict(image)) {
      this.#paused.delete(key)
      return void this.#attemptedMs.delete(key)
    }
    this.#attemptedMs.set(key, clock.monotonicMs())
    if (probe === undefined || isDecisive(probe)) this.#pause(key, maxVerdictAgeMs)
    else this.#pause(image.registry, probe.cause === 'rate-limit' ? maxRateLimitPauseMs : maxOutagePauseMs)
  }

  #pause(key: string, limitMs: number): void {
    const forMs = Math.min(2 * (this.#paused.get(key)?.forMs ?? retryMs / 2), limitMs)
    this.#paused.set(key, { forMs, untilMs: this.#options.clock.monotonicMs() + forMs })
  }
}

function heldImageOf({ name, target }: StoreImage): HeldImage | undefined {
  const parsed = parseStoredName(name)
  if (parsed === undefined) return undefined
  const { registry, repository, tag = target, digest } = parsed
  return { registry, repository, reference: digest === undefined ? tag : target, digest: target }
}
