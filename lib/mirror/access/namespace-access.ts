import { type Digest, isDigest } from '../../base/core/digest.ts'
import { describeError } from '../../base/core/errors.ts'
import type { BlobName, MirrorEntry } from '../../base/core/lookup.ts'
import { type ListPods, type PodFacts, type PodSandbox, userIdOf } from '../../base/core/pods.ts'
import type { Logger } from '../../base/core/ports.ts'
import { within } from '../../base/system/within.ts'
import type { LimitedPulls } from './limited-pulls.ts'
import type { OpenImages } from './open-images.ts'
import { blockedBy, type NamespaceDecision, noPod, type OutageProof } from './outage-decision.ts'
import type { ImageAccess } from './rules/image-access.ts'
import { podsWithoutServerError } from './rules/pull-errors.ts'
import {
  haveAllFailed,
  listingMs,
  mayHidePull,
  type PulledName,
  pullingPods,
  refreshingPods,
} from './rules/pulling-pods.ts'
import type { SilentRegistries } from './silent-registries.ts'
import { byDigest, type HeldImage } from './verdict.ts'

export interface UseRecords {
  /** Whether this user, or by default any, has run a build. */
  hasRun(build: BlobName, userId?: string): boolean
  /** The builds that live nodes hold in a repository. */
  buildsIn(name: PulledName): readonly Digest[]
  /** Whether this node has the build under the tag. */
  isOwn(name: PulledName, digest: Digest): boolean
  /** When a tag was last known to name a build. Undefined if it never was. */
  taggedMs(name: PulledName, digest: Digest): number | undefined
}

export interface NamespaceAccessOptions {
  readonly images: Pick<OpenImages, 'accessOf' | 'withdrawalOf'>
  readonly records: UseRecords
  /** Whether `public.duringOutage` is true, so that a pull needs no record. */
  readonly servesAnyPod: () => boolean
  /** The builds that the cluster holds under a name. */
  readonly held: (name: PulledName) => readonly Digest[]
  /** The one that the cluster would serve if the image were public. Never rejects. */
  readonly choose: (name: PulledName) => Promise<Digest | undefined>
  /** The newest of these builds that a pull on this node can complete. Never rejects. */
  readonly newestOf: (name: PulledName, builds: readonly Digest[]) => Promise<Digest | undefined>
  readonly silence: Pick<SilentRegistries, 'find' | 'isDown'>
  readonly limits: Pick<LimitedPulls, 'areLimited'>
  readonly isDeclared: (registry: string) => boolean
  readonly hasNoEndpoint: (registry: string) => boolean
  readonly hasNeverResponded: (registry: string) => boolean
  /** Whether containerd fails at every host without any credentials. Undefined if it cannot be probed. Never rejects. */
  readonly failsForContainerd: (name: PulledName) => Promise<boolean | undefined>
  /** See `PullAttempts.hasTriedAll`. */
  readonly hasTriedAll: (name: PulledName) => Promise<boolean>
  /** See `decidingUrls`. */
  readonly manifestUrls: (image: HeldImage, isReported: (url: URL) => boolean) => Promise<readonly URL[]>
  /** Undefined outside a pod. */
  readonly listPods: ListPods | undefined
  /** Rejects if containerd does not respond. */
  readonly listSandboxes: () => Promise<readonly PodSandbox[]>
  readonly log: Logger
}

/** See `pullingPods`. With `isRefresh`, no pod waits, and `waiting` has the running pods that repeat the pull. */
type Pullers = ReturnType<typeof pullingPods> & { readonly isRefresh?: true }

interface ChosenPull {
  readonly proof: OutageProof | undefined
  readonly waiting: readonly PodFacts[]
  readonly isPull: boolean
  /** Absent if any pod may get the build. */
  readonly podRecords?: readonly boolean[]
}

/**
 * Gathers the facts for `public.duringOutage`, and chooses the build. `imageAccess` decides. A request has
 * no `entry` if hosts.toml lists the mirror only once.
 */
export class NamespaceAccess {
  readonly #options: NamespaceAccessOptions

  constructor(options: NamespaceAccessOptions) {
    this.#options = options
  }

  /** Predicts a pull in an outage, by a pod like one that has run the image, if it needs a record. Never waits. */
  inOutage(image: HeldImage): ImageAccess {
    const { images, records, listPods, hasNoEndpoint, hasNeverResponded } = this.#options
    const forAny = images.accessOf(image)
    // Without containerd's CA or proxy, Starling cannot confirm every kind of outage.
    if (forAny.isOpen || (forAny.reason === 'unverified' && !hasNeverResponded(image.registry))) return forAny
    return images.accessOf(image, {
      isDown: true,
      podRecords: listPods && [records.hasRun(image)],
      isOutageProven: hasNoEndpoint(image.registry),
      failsForContainerd: listPods !== undefined,
    })
  }

  /** Like `decide`, for a pull that the registry would otherwise have to authorize. */
  async authorize(name: PulledName, entry: MirrorEntry | undefined): Promise<NamespaceDecision> {
    const { log } = this.#options
    const decision = await this.decide(name, entry, { isPull: true })
    if (decision.state === 'served') {
      const audience = decision.namespaces.length > 0 ? 'to its namespaces' : 'without authorization'
      const cause = decision.proof === 'refused' ? 'it was public' : 'its registry is down'
      log.warn({ ...decision, ...name }, `a private image is served ${audience}: ${cause}`)
    } else if ('pod' in decision)
      log.info({ ...decision, ...name }, 'a pod blocks a private image in an outage')
    return decision
  }

  /**
   * Never rejects.
   * @param entry `second` means that containerd has just failed at the registry
   */
  async decide(
    name: PulledName,
    entry: MirrorEntry | undefined,
    { isPull = false } = {},
  ): Promise<NamespaceDecision> {
    const { listPods, hasNoEndpoint, servesAnyPod } = this.#options
    if (entry === undefined && !hasNoEndpoint(name.registry)) return noPod
    if (servesAnyPod()) return this.#decideForAnyPod(name, entry, isPull)
    return listPods ? this.#decideForPods(name, entry, isPull) : noPod
  }

  async #decideForAnyPod(
    name: PulledName,
    entry: MirrorEntry | undefined,
    isPull: boolean,
  ): Promise<NamespaceDecision> {
    const [any] = this.#options.held(name)
    if (any === undefined) return noPod
    const { proof } = await this.#firstProof({ digest: any, ...name }, entry)
    if (proof === undefined && entry === 'first') return { state: 'unproven' }
    const digest = await this.#options.choose(name)
    if (digest === undefined) return noPod
    const { waiting } = proof ? { waiting: [] } : await this.#pods(name)
    const decision = await this.#conclude({ digest, ...name }, { proof, waiting, isPull })
    return decision.state === 'unproven' && waiting.length === 0 ? noPod : decision
  }

  /** The registry gets the first attempt of every pull, so a working one decides despite a declaration. */
  async #firstProof(
    image: HeldImage,
    entry: MirrorEntry | undefined,
  ): Promise<{ proof: OutageProof | undefined; listed: Pullers | undefined }> {
    const listed = this.#options.isDeclared(image.registry) ? await this.#pods(image) : undefined
    const applies = listed && (entry !== 'first' || haveAllFailed(listed.waiting, image))
    return { proof: applies ? 'declared' : await this.#earlyProof(image, entry), listed }
  }

  /** The proofs that need no failure of containerd. */
  async #earlyProof(image: HeldImage, entry: MirrorEntry | undefined): Promise<OutageProof | undefined> {
    if (entry === undefined) return 'no-endpoint'
    const found = entry === 'first' ? await this.#options.silence.find(image) : undefined
    return found === 'silent' ? 'confirmed' : found
  }

  /**
   * If a registry has never responded to Starling, only containerd may have a route to it, and may just have been refused. A probe
   * tells that from an air gap.
   */
  async #confirm(image: HeldImage, isPull: boolean): Promise<'confirmed' | undefined> {
    const { silence, hasNeverResponded, failsForContainerd } = this.#options
    if (!(await silence.isDown(image, isPull))) return undefined
    const isDown = !hasNeverResponded(image.registry) || (await failsForContainerd(image))
    return isDown ? 'confirmed' : undefined
  }

  async #decideForPods(
    name: PulledName,
    entry: MirrorEntry | undefined,
    isPull: boolean,
  ): Promise<NamespaceDecision> {
    const { images, records, hasNoEndpoint, hasNeverResponded } = this.#options
    const builds = records.buildsIn(name)
    const isNamed = (digest: Digest) =>
      digest === name.reference || records.taggedMs(name, digest) !== undefined
    const any = builds.find((digest) => isNamed(digest) && records.hasRun({ digest, ...name }))
    if (any === undefined) return noPod

    const { proof, listed } = await this.#firstProof({ digest: any, ...name }, entry)
    if (proof === undefined && entry === 'first') return { state: 'unproven' }

    const { naming, waiting, isRefresh } = listed ?? (await this.#pods(name))
    const users = [...Map.groupBy(naming, userIdOf)].map(([id, pods]) => {
      const ran = builds.filter((digest) => records.hasRun({ digest, ...name }, id))
      const waiter = pods.find((pod) => waiting.includes(pod))
      return { pod: pods[0], waiter, ran, wanted: waiter ? ran.filter(isNamed) : [] }
    })
    const digest = await this.#commonBuild(
      name,
      users.map(({ wanted }) => wanted),
    )
    if (digest === undefined && waiting.length === 0) return noPod
    if (digest === undefined) {
      const lacks = users.some(({ wanted }) => wanted.length > 0) ? 'build' : 'record'
      const isAirGapped = hasNeverResponded(name.registry) || hasNoEndpoint(name.registry)
      return { state: 'no-pod', lacks, ...(isAirGapped && { isAirGapped }) }
    }
    // No container depends on a refresh, so it justifies no build that a namespace has not run.
    if (isRefresh && !users.every(({ ran }) => ran.includes(digest))) return noPod
    const isPrivate = (build: Digest) => !images.accessOf(byDigest(name, build)).isOpen
    // A build that is public, or was until its withdrawal, shows no credentials for the repository.
    const showsAccess = (build: Digest) =>
      isPrivate(build) && images.withdrawalOf(byDigest(name, build)) === undefined
    const podRecords = users.map(({ ran }) => ran.some((build) => build === digest || showsAccess(build)))
    const unknown = users[podRecords.indexOf(false)]?.pod
    if (unknown !== undefined) return blockedBy('no-record', unknown)
    const exceeded = users.find(({ wanted }) => this.#areOlder(name, wanted, digest))?.waiter
    if (exceeded !== undefined && isPrivate(digest)) return blockedBy('other-build', exceeded)
    // The pull would move the node's tag back, for every pod that restarts here.
    const own = builds.find((build) => records.isOwn(name, build) && this.#byAge(name, digest, build) < 0)
    const behind =
      own && (users.find(({ wanted }) => this.#areOlder(name, wanted, own))?.waiter ?? waiting[0])
    if (behind !== undefined) return blockedBy('older-build', behind)

    return this.#conclude({ digest, ...name }, { proof, waiting, isPull, podRecords })
  }

  /** Serves the build if a proof is known, or if one explains containerd's failure. */
  async #conclude(image: HeldImage, pull: ChosenPull): Promise<NamespaceDecision> {
    const { images, limits, listPods } = this.#options
    const { waiting, isPull, podRecords } = pull
    const { digest, ...name } = image
    let { proof } = pull
    const isReported = (url: URL) => podsWithoutServerError(waiting, name, [url]) !== undefined
    const needsStatus = proof === undefined && waiting.length > 0
    const urls = needsStatus ? await this.#options.manifestUrls(image, isReported) : []
    const others = podsWithoutServerError(waiting, name, urls)
    if (others?.length === 0) proof = 'reported'
    proof ??= await this.#confirm(image, isPull)
    if (needsStatus && proof === undefined) {
      // A further secret of the pod may get a newer build of the tag. Each failure must count, also before the limit is known.
      const hasTriedAll = !isPull || isDigest(name.reference) || (await this.#options.hasTriedAll(name))
      // The namespaces that have run a public image needed no credentials for it, so a refusal of theirs ends nothing.
      if (podRecords && images.withdrawalOf(image) === 'refused') proof = 'refused'
      else if (await limits.areLimited(waiting, name)) proof = 'limited'
      if (proof !== undefined && !hasTriedAll) return { state: 'untried' }
    }
    // Outside a pod, a client may still reach a registry that has never responded, as `ctr --plain-http` does after the second entry.
    const outage =
      proof === 'confirmed'
        ? { isDown: true, failsForContainerd: listPods !== undefined }
        : { isOutageProven: true }
    if (proof && images.accessOf(image, { podRecords, ...outage }).isOpen) {
      const namespaces = podRecords ? [...new Set(waiting.map((pod) => pod.namespace))] : []
      return { state: 'served', digest, proof, namespaces }
    }
    return others?.[0] ? blockedBy('not-failing', others[0]) : { state: 'unproven' }
  }

  /**
   * Each user wants the newest build that it has run. A request names no pod, so users that wait together get the oldest of those
   * builds: a namespace that has lost its access then sees nothing that the tag has named since.
   */
  async #commonBuild(name: PulledName, wanted: readonly (readonly Digest[])[]): Promise<Digest | undefined> {
    const { newestOf } = this.#options
    const newest = await Promise.all(
      wanted.map((builds) =>
        builds[0] === name.reference ? builds[0] : builds[0] && newestOf(name, builds),
      ),
    )
    return newest.filter((digest) => digest !== undefined).sort((a, b) => this.#byAge(name, a, b))[0]
  }

  #areOlder(name: PulledName, builds: readonly Digest[], than: Digest): boolean {
    return builds.length > 0 && builds.every((digest) => this.#byAge(name, digest, than) < 0)
  }

  /** Negative if the tag named `a` before `b`. */
  #byAge(name: PulledName, a: Digest, b: Digest): number {
    const { records } = this.#options
    return (records.taggedMs(name, a) ?? 0) - (records.taggedMs(name, b) ?? 0)
  }

  #pods(name: PulledName): Promise<Pullers> {
    return within(listingMs, this.#listPullers(name)).catch((error: unknown) => {
      this.#options.log.warn(
        { error: describeError(error) },
        "cannot list this node's pods, so a private image may not be served",
      )
      return { naming: [], waiting: [] }
    })
  }

  async #listPullers(name: PulledName): Promise<Pullers> {
    const { listPods, listSandboxes } = this.#options
    const all = (await listPods?.()) ?? []
    const { naming, waiting } = pullingPods(all, name)
    const refreshing = waiting.length === 0 ? refreshingPods(naming, name) : []
    return refreshing.length === 0 || mayHidePull(await listSandboxes(), all, naming)
      ? { naming, waiting }
      : { naming, waiting: refreshing, isRefresh: true }
  }
}
