import type { CatalogService } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import { upTo } from '../../base/system/within.ts'
import type { Endpoints } from './endpoints.ts'
import type { Evidence } from './evidence.ts'
import type { Grants } from './grants.ts'
import { heldDigests } from './held-digests.ts'
import {
  closesImage,
  dayMs,
  type ResponseState,
  recheckPauseMs,
  stateOf,
  timeMsOf,
} from './rules/latest-response.ts'
import { isServedByEndpoint } from './rules/verdict-basis.ts'
import type { SharedEvidence } from './shared-evidence.ts'
import { type AccessVerdict, byDigest, type HeldImage, type ManifestName, manifestKey } from './verdict.ts'
import type { Withdrawals } from './withdrawals.ts'

/** A holder leaves a check to each holder before it for at most this long. A check without a result is repeated after the same time. */
const turnMs = 3_600_000
/** The pause of all daily checks at a registry that has failed or limited a request. */
const registryPauseMs = 300_000
const planIntervalMs = 15_000
const shareIntervalMs = 5_000
/** A pull waits this long for a recheck. A later result still closes the image, usually before containerd has failed at the registry. */
const recheckMs = 2_000
/** Limits the concurrent rechecks, and the images that are rechecked for one tag or repository. */
const maxRechecks = 64
const maxTracked = 8_192

/** A pull causes a check by `digest` or by `name`. A `scheduled` one is by name too, and the other holders learn its time. */
type CheckKind = 'digest' | 'name' | 'scheduled'

export interface WithdrawalChecksOptions {
  readonly withdrawals: Withdrawals
  readonly endpoints: Pick<Endpoints, 'probeImage'>
  readonly evidence: Pick<Evidence, 'verdict'>
  readonly peers: Pick<SharedEvidence, 'learn'>
  readonly grants: Pick<Grants, 'of' | 'pulledImages' | 'withheld'>
  readonly catalog: Pick<CatalogService, 'hasLocal' | 'findHolders' | 'findTag' | 'builds'>
  /** The number of live holders that precede this node. */
  readonly rankOf: (image: HeldImage) => number
  readonly clock: Clock
}

/**
 * Finds out whether the registry still serves the public images: once a day, more often after a withdrawal, and whenever a pull suggests
 * a change. It sends HEAD requests, which Docker Hub's quota does not count.
 */
export class WithdrawalChecks {
  readonly #options: WithdrawalChecksOptions
  /** By `manifestKey`. */
  readonly #running = new Map<string, Promise<boolean>>()
  /** When this node found each daily check due, or last got no result. */
  readonly #waitingSince = createLru<string, { readonly ms: number; readonly turns: number }>(maxTracked)
  /** The time of the first response that this node has seen of each present withdrawal. */
  readonly #withdrawnAtMs = createLru<string, number>(maxTracked)
  readonly #pausedUntilMs = createLru<string, number>(maxTracked)
  /** The repositories whose images are being rechecked after a refusal. */
  readonly #refusing = new Set<string>()
  #round: HeldImage[] = []
  #nextPlanMs = Number.NEGATIVE_INFINITY
  #nextShareMs = Number.NEGATIVE_INFINITY

  constructor(options: WithdrawalChecksOptions) {
    this.#options = options
  }

  /** Requests the refused and blocked builds of a name again, and waits briefly for the results. Never rejects. */
  recheckClosed(name: ManifestName): Promise<void> {
    return this.#recheckBuilds(name, closesImage)
  }

  /**
   * Call with the result of each check of a tag. The tag may name a build that the cluster lacks, so each held build gets its own
   * request. Never rejects.
   */
  async tagChecked(name: ManifestName, check: TagCheck): Promise<void> {
    if (check.state === 'served')
      void this.#recheckBuilds({ ...name, builds: [check.digest] }, (state) => state !== 'served')
    else if (check.isDenied || 'isBlocked' in check)
      await this.#recheckBuilds(name, (state) => !closesImage(state))
    else if (check.state === 'missing' && check.refusedBy === 'registry')
      await this.#recheckBuilds(name, (state) => state === 'served', 'name')
  }

  /** Runs the next daily check that is due. Steps may overlap. Never rejects. */
  async step(): Promise<void> {
    const { withdrawals, grants, clock } = this.#options
    const nowMs = clock.monotonicMs()
    if (nowMs >= this.#nextShareMs) {
      this.#nextShareMs = nowMs + shareIntervalMs
      withdrawals.share()
    }
    if (nowMs >= this.#nextPlanMs) {
      this.#nextPlanMs = nowMs + planIntervalMs
      const sinceMs = (image: HeldImage) => this.#waitingSince.peek(manifestKey(image))?.ms ?? nowMs
      // An image that keeps failing comes last, so that it delays no other.
      this.#round = (grants.pulledImages() ?? [])
        .filter((image) => this.#isDue(image))
        .sort((a, b) => sinceMs(a) - sinceMs(b))
    }
    const index = this.#round.findIndex(
      ({ registry }) => nowMs >= (this.#pausedUntilMs.peek(registry) ?? nowMs),
    )
    const [image] = index < 0 ? [] : this.#round.splice(index, 1)
    if (image === undefined || !this.#isDue(image)) return
    // The pause also keeps further steps from a registry that is slow.
    this.#pausedUntilMs.set(image.registry, nowMs + registryPauseMs)
    this.#waitingSince.set(manifestKey(image), { ms: nowMs, turns: 1 })
    if (await this.#check(image, 'scheduled')) this.#pausedUntilMs.delete(image.registry)
  }

  #isDue(image: HeldImage): boolean {
    const { withdrawals, evidence, catalog, rankOf, clock } = this.#options
    const key = manifestKey(image)
    const verdict = evidence.verdict(byDigest(image, image.digest))
    if (!isServedByEndpoint(verdict) || !catalog.hasLocal(image.registry, image.digest)) return false
    const latest = withdrawals.latest(image)
    const isWithdrawn = stateOf(latest) !== 'served'
    const firstMs = this.#withdrawnAtMs.get(key) ?? timeMsOf(latest)
    this.#withdrawnAtMs.set(key, isWithdrawn ? firstMs : undefined)
    const pauseMs = isWithdrawn ? recheckPauseMs(timeMsOf(latest) - firstMs) : dayMs
    const isRecent = (atMs = 0) => Math.abs(clock.wallMs() - atMs) < pauseMs
    if (isRecent(timeMsOf(latest)) || (!isWithdrawn && isRecent(verdict?.atMs))) {
      this.#waitingSince.delete(key)
      return false
    }
    const since = this.#waitingSince.get(key) ?? { ms: clock.monotonicMs(), turns: 0 }
    this.#waitingSince.set(key, since)
    // Checks without a result, as under a rate limit, also become rarer with the withdrawal's age.
    const waitedMs = clock.monotonicMs() - since.ms
    const ageMs = isWithdrawn ? clock.wallMs() - waitedMs - firstMs : dayMs
    return waitedMs >= (since.turns + rankOf(image)) * Math.min(turnMs, recheckPauseMs(ageMs))
  }

  async #recheckBuilds(
    name: ManifestName,
    isAffected: (state: ResponseState) => boolean,
    kind: CheckKind = 'digest',
  ): Promise<void> {
    const { registry, repository, reference } = name
    const images = heldDigests(this.#options.catalog, name)
      .map((digest) => ({ registry, repository, reference, digest }))
      .filter((image) => this.#isWatched(image, isAffected))
    if (images.length > 0)
      await upTo(recheckMs, Promise.all(images.map((image) => this.#recheck(image, kind))))
  }

  /** An image that was never public has no state. */
  #isWatched(image: HeldImage, isAffected: (state: ResponseState) => boolean): boolean {
    const state = this.#options.withdrawals.stateOf(image)
    return isAffected(state) && (state !== 'served' || this.#options.grants.of(image).wasServed === true)
  }

  /** Concurrent pulls share one request. */
  async #recheck(image: HeldImage, kind: CheckKind = 'digest'): Promise<boolean> {
    const key = manifestKey(image)
    if (!this.#running.has(key) && this.#running.size < maxRechecks)
      this.#running.set(
        key,
        this.#check(image, kind).finally(() => this.#running.delete(key)),
      )
    return this.#running.get(key) ?? false
  }

  /** Requests an image and records the response. Returns false if the registry has given none that counts. */
  async #check(image: HeldImage, kind: CheckKind): Promise<boolean> {
    const { withdrawals, grants } = this.#options
    const before = withdrawals.latest(image)
    const response =
      kind === 'digest'
        ? (await this.#request(byDigest(image, image.digest))).response
        : await this.#requestByName(image)
    if (response === undefined) return false
    // A response that has arrived during this request may be the newer one.
    if (response === 'served' && withdrawals.latest(image) !== before) return true
    if (withdrawals.record(image, response, kind === 'scheduled') && response === 'refused') {
      grants.withheld(image.registry)
      void this.#recheckRepository(image)
    }
    return true
  }

  /** A deleted tag is worth a report, even if its manifest remains. The deletion of a build that its tag has left is routine. */
  async #requestByName(image: HeldImage): Promise<ResponseState | undefined> {
    const { response, served } = await this.#request(image)
    const isSettled = response === undefined || response === 'deleted' || served.includes(image.digest)
    if (isSettled || isDigest(image.reference)) return response
    const ofBuild = (await this.#request(byDigest(image, image.digest))).response
    const isReplaced = ofBuild === 'deleted' && !closesImage(this.#options.withdrawals.stateOf(image))
    return isReplaced ? 'served' : ofBuild
  }

  async #request(image: HeldImage) {
    const { registry, repository, reference } = image
    const probe = await this.#options.endpoints
      .probeImage({ registry, repository, reference }, { held: [], isPatient: true })
      .catch(() => undefined)
    const isRefused = probe?.refusedSources && (await this.#cameFrom(image, probe.refusedSources))
    const response: ResponseState | undefined =
      probe?.result === 'given' ? 'served' : isRefused ? 'refused' : probe?.denial
    return { response, served: probe?.served ?? [] }
  }

  /** Whether one of these hosts has served the image. Only its holders have recorded that. */
  async #cameFrom(image: HeldImage, hostIds: readonly string[]): Promise<boolean> {
    const { evidence, peers } = this.#options
    const manifest = byDigest(image, image.digest)
    const verdicts: (Partial<AccessVerdict> | undefined)[] = [evidence.verdict(manifest)]
    if (!isServedByEndpoint(evidence.verdict(manifest)))
      await peers.learn(manifest, 'holders', 'read', ({ verdict }) => verdicts.push(verdict))
    return verdicts.some((verdict) => verdict?.isPublic && hostIds.includes(verdict.source ?? ''))
  }

  /** Usually a whole repository becomes private, and its other images should not stay public until their daily checks. */
  async #recheckRepository({ registry, repository }: HeldImage): Promise<void> {
    const key = `${registry}/${repository}`
    if (this.#refusing.has(key)) return
    this.#refusing.add(key)
    const isOpen = (image: HeldImage) => this.#isWatched(image, (state) => !closesImage(state))
    const images = this.#options.catalog
      .builds(registry, repository)
      .map((digest) => byDigest({ registry, repository }, digest))
    for (const image of images.filter(isOpen).slice(0, maxRechecks))
      if (isOpen(image) && !(await this.#recheck(image))) break
    this.#refusing.delete(key)
  }
}
