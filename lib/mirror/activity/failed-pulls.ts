import type { ManifestName } from '../../adapters/upstream/registry-client.ts'
import type { RegistryHealth } from '../../adapters/upstream/registry-health.ts'
import type { TagName } from '../../base/core/cluster.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { blockedPullCause } from '../../base/core/diversion.ts'
import type { Miss } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { ListPods } from '../../base/core/pods.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { Problem } from '../../base/core/problems.ts'
import { describeLimit, limitFix, type RateLimit, stopsDownload } from '../../base/core/rate-limit.ts'
import type { OfferFilter } from '../../base/core/reference.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import { within } from '../../base/system/within.ts'
import type { HeldImage } from '../access/verdict.ts'
import { failureCause } from '../admission/reasons.ts'
import type { FailureObserver } from '../tags/failure-observer.ts'
import type { RequestedPart } from '../tags/pull-records.ts'
import type { TagPulls } from '../tags/tag-pulls.ts'
import { FailingPods, type FailingPodsOptions, type PodFailure } from './failing-pods.ts'
import { failureProblems, namesOf } from './rules/failure-problems.ts'
import type { FailureFacts, RepositoryFacts } from './rules/pull-failure.ts'

/** Containerd's last attempt at the registry waits this long for the cause. It covers one connection timeout. */
const causeMs = 3_500
const maxFailures = 256
const maxRegistries = 1_024

export interface FailedPullsOptions extends Pick<FailingPodsOptions<PodFailure>, 'originalsOf'> {
  readonly pulls: Pick<TagPulls, 'unserved'>
  /** It must change no later pull. Never rejects. */
  readonly check: (name: TagName) => Promise<TagCheck>
  /** Whether a live node holds the tag or digest. */
  readonly isHeld: (name: ManifestName) => boolean
  readonly heldBuilds: (name: TagName) => readonly Digest[]
  readonly repositoryOf: (name: ManifestName) => RepositoryFacts
  /** Undefined unless Starling may list pods. */
  readonly listPods: ListPods | undefined
  readonly health: Pick<RegistryHealth, 'list'>
  readonly limitOf?: (registry: string) => RateLimit | undefined
  /** Finds out whether a rate limit or an outage has failed the download of a part. It resolves with the description of any diversion, and never rejects. */
  readonly checkPart?: (part: RequestedPart, tag: string | undefined) => Promise<string | undefined>
  readonly filter: Pick<OfferFilter, 'excludes'>
  readonly clock: Clock
}

interface Failure extends PodFailure {
  readonly shown: string
  readonly cause: string
  /** The part that the current attempt has failed to download. */
  part?: Digest | undefined
  facts: FailureFacts
  /** The test of the registry is still running, so the diagnosis is unknown. */
  isUntested: boolean
  readonly repository: RepositoryFacts
  untilMs: number
}

/** Whether a pull of the name is running again since that time. */
export type IsRetrying = (name: ManifestName, failedMs: number) => boolean

const limitCause = (registry: string, limit: RateLimit) =>
  `${registry} has ${describeLimit(limit)}; ${limitFix}`

const diversionOf = ({ facts }: Failure) => (facts.step === 'name' ? undefined : facts.diversion)

const textOf = ({ registry, repository, reference }: ManifestName) =>
  `${registry}/${repository}${isDigest(reference) ? '@' : ':'}${reference}`

/** The pulls that neither the registry nor the cluster has served, as the mirror's second entry observes them. */
export class FailedPulls implements FailureObserver {
  readonly #options: FailedPullsOptions
  readonly #failures = createLru<string, Failure>(maxFailures)
  /** When containerd last failed at each registry, by the wall clock. */
  readonly #registries = createLru<string, number>(maxRegistries)
  /** For each registry with running tests: their end. */
  readonly #tests = new Map<string, Promise<unknown>>()
  readonly #pods: FailingPods<Failure> | undefined

  constructor(options: FailedPullsOptions) {
    const { listPods, originalsOf, clock } = options
    const end = ({ name }: Failure) => this.#failures.delete(textOf(name))
    this.#options = options
    this.#pods =
      listPods && new FailingPods({ listPods, originalsOf, failures: () => this.#current(), end, clock })
  }

  registryFailed(registry: string): void {
    this.#registries.set(registry, this.#options.clock.wallMs())
  }

  /** Whether containerd has failed at the registry since that time, or in the pull that may have led to an observation then. */
  hasFailedSince(registry: string, sinceMs: number): boolean {
    return (this.#registries.peek(registry) ?? -Infinity) > sinceMs - retryTimings.forgetMs
  }

  /** A successful retry stores nothing if the node has the image, so a failure ends unless the retry repeats it. */
  retried(name: ManifestName): void {
    const failure = this.#failures.peek(textOf(name))
    if (failure !== undefined)
      failure.untilMs = Math.min(failure.untilMs, this.#options.clock.monotonicMs() + retryTimings.spreadMs)
  }

  /** A failure of a later step stays, because the retry may repeat it. */
  resolved(name: ManifestName): void {
    const failure = this.#failures.peek(textOf(name))
    if (failure === undefined || failure.facts.step === 'name') this.#failures.delete(textOf(name))
    else failure.part = undefined
  }

  async unresolved(
    name: ManifestName,
    { miss, obstacle }: Miss,
  ): Promise<{ cause: string; isMissing: boolean }> {
    const { registry, repository, reference: tag } = name
    const checking = this.#options.check({ registry, repository, tag })
    const inTime = await within(causeMs, checking).catch(() => undefined)
    const check = inTime ?? ({ state: 'down', problem: `${registry} does not respond in time` } as const)
    const cause = 'limit' in check ? limitCause(registry, check.limit) : failureCause(registry, check)
    const isHeld = this.#options.isHeld(name)
    const facts = {
      step: 'name',
      registry,
      check,
      isHeld,
      isPrivate: miss === 'private',
      isDelegated: miss === 'upstream-decides',
      obstacle,
    } as const
    const failure = this.#add(name, { cause, facts, isUntested: inTime === undefined })
    if (inTime === undefined)
      void checking.then((late) =>
        Object.assign(failure, { facts: { ...facts, check: late }, isUntested: false }),
      )
    return { cause, isMissing: check.state === 'missing' }
  }

  unserved(part: RequestedPart, isLeftToRegistry = false): string {
    const pull = this.#options.pulls.unserved(part)
    const unserved = part.isManifest ? 'the manifest' : 'a layer'
    const cause = this.#limitCauseOf(part) ?? `${part.registry} does not serve ${unserved}`
    if (pull === undefined && !part.isManifest) {
      this.#test(part, undefined)
      return cause
    }
    const isHeld = this.#options.isHeld({ reference: part.digest, ...part })
    // Starling knows the registry's build only if any pod may pull the cluster's.
    const hasOldBuild =
      pull?.digest !== undefined && this.#options.heldBuilds(pull.name).some((held) => held !== pull.digest)
    const name = { reference: pull?.name.tag ?? part.digest, ...part }
    const earlier = this.#failures.peek(textOf(name))
    const facts = {
      step: part.isManifest ? 'manifest' : 'layer',
      registry: part.registry,
      isHeld,
      hasOldBuild,
      isLeftToRegistry,
      isInOutage: this.#isDown(part.registry),
      // Containerd reports its error before the next check has ended.
      diversion: earlier && diversionOf(earlier),
    } as const
    // The layers of one attempt fail together.
    if (part.isManifest || earlier?.part === undefined) this.#test(part, pull?.name.tag)
    const tests = this.#tests.get(part.registry)
    // A retry that fails like the attempt before it keeps that diagnosis during its own test.
    const isRepeated =
      earlier?.isUntested === false && earlier.facts.step === facts.step && !earlier.facts.isInOutage
    const isUntested = tests !== undefined && !isRepeated
    const failure = this.#add(name, { cause, part: part.digest, facts, isUntested })
    void tests?.then(() => {
      failure.isUntested = false
    })
    return cause
  }

  causeOf(part: RequestedPart): string | undefined {
    const failure = this.#current().find((one) => one.part === part.digest)
    const diversion = failure && diversionOf(failure)
    if (diversion !== undefined) return blockedPullCause(diversion)
    return failure && (this.#limitCauseOf(part) ?? failure.cause)
  }

  /** Whether the registry has resolved the image's last pull here, and has not served a manifest that the cluster has. */
  lacksManifest({ registry, repository, reference, digest }: HeldImage): boolean {
    const { originalsOf } = this.#options
    return this.#current().some(
      ({ name, part, facts }) =>
        facts.step === 'manifest' &&
        facts.isHeld &&
        facts.isLeftToRegistry &&
        part !== undefined &&
        name.registry === registry &&
        (name.reference === reference || part === digest) &&
        [name.repository, ...originalsOf(registry, name.repository)].includes(repository),
    )
  }

  /** A kept copy has the same name as the image, and the store may report an earlier pull after the failure. Neither ends it. */
  storeChanged(change: StoreChange): void {
    if (change.type !== 'image-put' || change.image.kept) return
    const { name, updatedMs = Infinity } = change.image
    if (updatedMs >= (this.#failures.peek(name)?.atMs ?? 0)) this.#failures.delete(name)
  }

  /** The failing images of a registry, sorted. */
  namesIn(registry: string, isRetrying?: IsRetrying): string[] {
    return namesOf(this.#reported(isRetrying).filter(({ facts }) => facts.registry === registry))
  }

  problems(isRetrying?: IsRetrying): Problem[] {
    const { health, limitOf } = this.#options
    return failureProblems(this.#reported(isRetrying), health.list(), (registry) => limitOf?.(registry))
  }

  /**
   * A failure outlasts its retry, so that it keeps its pods and its cause if the retry fails too. It is reported once its test has
   * ended, unless the registry is already known to fail.
   */
  #reported(isRetrying: IsRetrying | undefined): Failure[] {
    const isFailing = (registry: string) => this.#isDown(registry) || this.#options.limitOf?.(registry)
    return this.#current().filter(
      ({ name, atMs, isUntested }) => (!isUntested || isFailing(name.registry)) && !isRetrying?.(name, atMs),
    )
  }

  /** A check may end early because another pull has begun the test of the registry, so a failure waits for all running checks. */
  #test(part: RequestedPart, tag: string | undefined): void {
    if (this.#options.checkPart === undefined) return
    const { registry } = part
    const tests = Promise.all([this.#tests.get(registry), this.#checkPart(part, tag)]).then(() => {
      if (this.#tests.get(registry) === tests) this.#tests.delete(registry)
    })
    this.#tests.set(registry, tests)
  }

  /** The downloads that have failed during the check keep an outage as their cause after it has ended, and get any diversion. */
  async #checkPart(part: RequestedPart, tag: string | undefined): Promise<void> {
    const startedMs = this.#options.clock.wallMs()
    const diversion = await this.#options.checkPart?.(part, tag)
    for (const failure of this.#failures.values()) {
      const { facts, atMs } = failure
      if (facts.step === 'name' || facts.registry !== part.registry || atMs < startedMs) continue
      failure.facts = {
        ...facts,
        ...(this.#isDown(part.registry) && { isInOutage: true }),
        ...(failure.name.repository === part.repository && { diversion }),
      }
    }
  }

  #isDown(registry: string): boolean {
    return this.#options.health.list().some((one) => one.registry === registry && one.state === 'down')
  }

  #limitCauseOf({ registry, isManifest }: RequestedPart): string | undefined {
    const limit = this.#options.limitOf?.(registry)
    return limit && stopsDownload(limit, isManifest) ? limitCause(registry, limit) : undefined
  }

  #current() {
    const nowMs = this.#options.clock.monotonicMs()
    return [...this.#failures.values()].filter(({ untilMs }) => nowMs < untilMs)
  }

  #add(name: ManifestName, failure: Pick<Failure, 'cause' | 'part' | 'facts' | 'isUntested'>): Failure {
    const { filter, repositoryOf, clock } = this.#options
    // Peers receive this node's problems.
    const isExcluded = filter.excludes(
      name.registry,
      name.repository,
      isDigest(name.reference) ? undefined : name.reference,
    )
    const shown = isExcluded ? 'an excluded image' : textOf(name)
    const added = {
      name,
      shown,
      ...failure,
      // An obstacle's advice may name the repository.
      ...(isExcluded &&
        failure.facts.step === 'name' && { facts: { ...failure.facts, obstacle: undefined } }),
      repository: { ...repositoryOf(name), ...(isExcluded && { tags: [] }) },
      pods: this.#failures.peek(textOf(name))?.pods ?? [],
      atMs: clock.wallMs(),
      untilMs: clock.monotonicMs() + retryTimings.forgetMs,
    }
    this.#failures.set(textOf(name), added)
    this.#pods?.follow()
    return added
  }
}
