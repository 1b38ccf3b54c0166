import type { ImageProbe, ImageProbeOptions } from '../../adapters/upstream/registry-client.ts'
import { readPlatformParts } from '../../base/archive/image-parts.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { upTo } from '../../base/system/within.ts'
import type { Endpoints } from './endpoints.ts'
import type { Evidence } from './evidence.ts'
import { maxEntries } from './evidence-file.ts'
import type { Grants } from './grants.ts'
import { heldDigests } from './held-digests.ts'
import type { InTurn } from './request-turns.ts'
import {
  briefPauseMs,
  closesImage,
  type ResponseState,
  type ResponseValue,
  recheckPauseMs,
  stateOf,
  timeMsOf,
} from './rules/latest-response.ts'
import { isServedByEndpoint } from './rules/verdict-basis.ts'
import type { SharedEvidence } from './shared-evidence.ts'
import { type AccessVerdict, byDigest, type HeldImage, type ManifestName, manifestKey } from './verdict.ts'
import type { Withdrawals } from './withdrawals.ts'

/** A holder leaves a check to each holder before it for at most this long. */
const turnMs = 3_600_000
/** The pause after a check without a result, for all of a registry's closed images or all of its open ones. */
const failurePauseMs = { closed: briefPauseMs, open: 300_000 }
type Group = keyof typeof failurePauseMs
const planIntervalMs = 15_000
const shareIntervalMs = 5_000
/** A pull waits this long for a recheck. A later result still closes the image, usually before containerd has failed at the registry. */
const recheckMs = 2_000
/** Limits the concurrent rechecks, and the images that are rechecked for one tag or repository. */
const maxRechecks = 64

/** A pull causes a check by `digest` or by `name`. A `scheduled` one is by name too, and the other holders learn its time. */
type CheckKind = 'digest' | 'name' | 'scheduled'

/** Sends one request of a check. Never rejects. */
type Send = (
  name: ManifestName,
  options?: Pick<ImageProbeOptions, 'downloads'>,
) => Promise<ImageProbe | undefined>

/** An image's next check. Its times are monotonic, because a response's own time may come from a wrong clock. */
interface Schedule {
  /** The response that it follows. */
  readonly value: ResponseValue
  /** The time of the first response with that state, as far as this node has seen. */
  readonly sinceMs: number
  readonly pauseMs: number
  dueMs: number
}

export interface WithdrawalChecksOptions {
  readonly withdrawals: Withdrawals
  readonly endpoints: Pick<Endpoints, 'probeImage'>
  readonly inTurn: InTurn
  readonly evidence: Pick<Evidence, 'verdict'>
  readonly peers: Pick<SharedEvidence, 'learn'>
  readonly grants: Pick<Grants, 'of' | 'pulledImages' | 'scanSlowdown' | 'withheld'>
  readonly catalog: Pick<CatalogService, 'hasLocal' | 'findHolders' | 'findTag' | 'builds'>
  /** Whether a container has recently used the build. By default, every build counts. */
  readonly isInUse?: ((image: HeldImage) => boolean) | undefined
  /** The number of live holders that precede this node. */
  readonly rankOf: (image: HeldImage) => number
  readonly clock: Clock
}

/**
 * Finds out whether the registry still serves the public images: once a day, more often after a withdrawal, and whenever a pull suggests
 * a change. It sends HEAD requests, which Docker Hub's quota does not count. Other registries also get a download of the manifests.
 */
export class WithdrawalChecks {
  readonly #options: WithdrawalChecksOptions
  /** By `manifestKey`. */
  readonly #running = new Map<string, Promise<boolean>>()
  /** By `manifestKey`. */
  readonly #schedules = createLru<string, Schedule>(maxEntries)
  /** By registry and `#groupOf`. */
  readonly #pausedUntilMs = createLru<string, number>(maxEntries)
  /** The keys of `#pausedUntilMs` whose scheduled check is running. */
  readonly #checking = new Set<string>()
  /** The repositories whose images are being rechecked after a refusal. */
  readonly #refusing = new Set<string>()
  #round: { readonly image: HeldImage; readonly group: Group }[] = []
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
    if (check.state === 'served') this.#resume(name.registry)
    if (check.state === 'served')
      void this.#recheckBuilds({ ...name, builds: [check.digest] }, (state) => state !== 'served')
    else if (check.isDenied || 'isBlocked' in check)
      await this.#recheckBuilds(name, (state) => !closesImage(state))
    else if (check.state === 'missing' && check.refusedBy === 'registry')
      await this.#recheckBuilds(name, (state) => state === 'served', 'name')
  }

  /** Runs the next check that is due. Steps may overlap. Never rejects. */
  async step(): Promise<void> {
    const { withdrawals, grants, clock } = this.#options
    const nowMs = clock.monotonicMs()
    if (nowMs >= this.#nextShareMs) {
      this.#nextShareMs = nowMs + shareIntervalMs * grants.scanSlowdown
      withdrawals.share()
    }
    if (nowMs >= this.#nextPlanMs) {
      this.#nextPlanMs = nowMs + planIntervalMs * grants.scanSlowdown
      // Closed images come first. An image that keeps failing comes last, so that it delays no other.
      const due = (grants.pulledImages() ?? []).filter((image) => this.#isDue(image))
      due.sort((a, b) => this.#scheduleOf(a).dueMs - this.#scheduleOf(b).dueMs)
      const { closed = [], open = [] } = Object.groupBy(due, (image) => this.#groupOf(image))
      this.#round = [
        ...closed.map((image) => ({ image, group: 'closed' as const })),
        ...open.map((image) => ({ image, group: 'open' as const })),
      ]
    }
    const index = this.#round.findIndex(
      ({ image: { registry }, group }) =>
        nowMs >= (this.#pausedUntilMs.peek(`${registry} ${group}`) ?? nowMs) &&
        (group === 'closed' || !this.#checking.has(`${registry} closed`)),
    )
    const [next] = index < 0 ? [] : this.#round.splice(index, 1)
    if (next === undefined || !this.#isDue(next.image)) return
    const { image, group } = next
    const key = `${image.registry} ${group}`
    // The pause also keeps further steps from a registry that is slow.
    this.#pausedUntilMs.set(key, nowMs + failurePauseMs[group])
    this.#scheduleOf(image).dueMs = nowMs
    this.#checking.add(key)
    if (await this.#check(image, 'scheduled')) this.#pausedUntilMs.delete(key)
    this.#checking.delete(key)
  }

  /** Call when the registry has served an image. */
  #resume(registry: string): void {
    for (const key of [`${registry} closed`, `${registry} open`])
      if (!this.#checking.has(key)) this.#pausedUntilMs.delete(key)
  }

  #groupOf(image: HeldImage): Group {
    return closesImage(this.#options.withdrawals.stateOf(image)) ? 'closed' : 'open'
  }

  #isDue(image: HeldImage): boolean {
    const { evidence, catalog, rankOf, clock } = this.#options
    const verdict = evidence.verdict(byDigest(image, image.digest))
    if (!isServedByEndpoint(verdict) || !catalog.hasLocal(image.registry, image.digest)) return false
    const { dueMs, pauseMs } = this.#scheduleOf(image)
    const waitedMs = clock.monotonicMs() - dueMs
    return waitedMs >= 0 && waitedMs >= rankOf(image) * Math.min(turnMs, pauseMs)
  }

  #scheduleOf(image: HeldImage): Schedule {
    const { withdrawals, evidence, clock } = this.#options
    const [known, value] = [this.#schedules.get(manifestKey(image)), withdrawals.latest(image)]
    if (known?.value === value) return known
    const [state, nowMs] = [stateOf(value), clock.monotonicMs()]
    const verdictMs = state === 'served' ? evidence.verdict(byDigest(image, image.digest))?.atMs : undefined
    const ageMs = clock.wallMs() - Math.max(timeMsOf(value), verdictMs ?? 0)
    // A response from the future is new if it has replaced a known one. Otherwise its age is unknown.
    const respondedMs = nowMs - (known ? Math.max(0, ageMs) : Math.abs(ageMs))
    const sinceMs = known && stateOf(known.value) === state ? known.sinceMs : respondedMs
    const pauseMs = recheckPauseMs(state, respondedMs - sinceMs)
    const schedule = { value, sinceMs, pauseMs, dueMs: Math.max(nowMs, respondedMs + pauseMs) }
    this.#schedules.set(manifestKey(image), schedule)
    return schedule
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
    const { withdrawals, grants, isInUse } = this.#options
    const before = withdrawals.latest(image)
    const send = this.#senderFor(kind, closesImage(stateOf(before)))
    let response =
      kind === 'digest'
        ? (await this.#request(byDigest(image, image.digest), send)).response
        : await this.#requestByName(image, send)
    // Harbor blocks only the platform manifests of an index, and its retention policies count only downloads.
    if (response === 'served' && stateOf(before) === 'blocked') response = await this.#download(image, send)
    else if (response === 'served' && kind === 'scheduled' && isInUse?.(image) !== false)
      response = (await this.#download(image, send)) ?? response
    if (response === undefined) return false
    if (response === 'served') this.#resume(image.registry)
    // A response that has arrived during this request may be the newer one.
    if (response === 'served' && withdrawals.latest(image) !== before) return true
    if (withdrawals.record(image, response, kind === 'scheduled') && response === 'refused') {
      grants.withheld(image.registry)
      void this.#recheckRepository(image)
    }
    return true
  }

  #senderFor(kind: CheckKind, isClosed: boolean): Send {
    const { endpoints, inTurn } = this.#options
    // A known rate limit can outlast its end by minutes, unless a pull meets it.
    const ignoresPause = kind === 'scheduled' && isClosed
    return ({ registry, repository, reference }, options) => {
      const request = () =>
        endpoints
          .probeImage(
            { registry, repository, reference },
            { held: [], isPatient: true, ignoresPause, ...options },
          )
          .catch(() => undefined)
      // A closed image takes no turns for its downloads, so that many of them can reopen within a minute.
      return kind === 'scheduled' && !(isClosed && options?.downloads) ? inTurn(registry, request) : request()
    }
  }

  /**
   * A deleted tag is worth a report, even if its manifest remains. The deletion of a build that its tag has left is routine.
   * No deletion ends a refusal or a block, so a closed build then needs a request of its own.
   */
  async #requestByName(image: HeldImage, send: Send): Promise<ResponseState | undefined> {
    const { response, served } = await this.#request(image, send)
    const isClosed = closesImage(this.#options.withdrawals.stateOf(image))
    const isSettled =
      response === undefined || (response === 'deleted' && !isClosed) || served.includes(image.digest)
    if (isSettled || isDigest(image.reference)) return response
    const ofBuild = (await this.#request(byDigest(image, image.digest), send)).response
    return ofBuild === 'deleted' && !isClosed ? 'served' : ofBuild
  }

  async #request(image: HeldImage, send: Send) {
    const probe = await send(image)
    const isRefused = probe?.refusedSources && (await this.#cameFrom(image, probe.refusedSources))
    const response: ResponseState | undefined =
      probe?.result === 'given' ? 'served' : isRefused ? 'refused' : probe?.denial
    return { response, served: probe?.served ?? [] }
  }

  /** Downloads the manifests that a pull on this machine would. The last response decides. */
  async #download(image: HeldImage, send: Send): Promise<ResponseState | undefined> {
    let probe: ImageProbe | undefined
    await readPlatformParts(image, hostPlatform(), async (digest) => {
      probe = await send(byDigest(image, digest), { downloads: true })
      return probe?.body
    })
    return probe?.result === 'given' ? 'served' : probe?.denial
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
