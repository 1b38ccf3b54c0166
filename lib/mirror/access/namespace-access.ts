import { advice } from '../../base/core/advice.ts'
import type { Digest } from '../../base/core/digest.ts'
import { describeError } from '../../base/core/errors.ts'
import type { BlobName, MirrorEntry, Obstacle } from '../../base/core/lookup.ts'
import { type ListPods, type PodFacts, type PodSandbox, userIdOf } from '../../base/core/pods.ts'
import type { Logger } from '../../base/core/ports.ts'
import { within } from '../../base/system/within.ts'
import type { OpenImages } from './open-images.ts'
import type { ImageAccess } from './rules/image-access.ts'
import { podsWithoutServerError } from './rules/pull-errors.ts'
import {
  isRetry,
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
  /** When a tag was last known to name a build. Undefined if it never was. */
  taggedMs(name: PulledName, digest: Digest): number | undefined
}

export interface NamespaceAccessOptions {
  readonly images: Pick<OpenImages, 'accessOf'>
  readonly records: UseRecords
  /** The newest of these builds that a pull on this node can complete. Never rejects. */
  readonly newestOf: (name: PulledName, builds: readonly Digest[]) => Promise<Digest | undefined>
  readonly silence: Pick<SilentRegistries, 'find' | 'isDown'>
  readonly isDeclared: (registry: string) => boolean
  /** The URL of the manifest at the registry's last host. Never rejects. */
  readonly manifestUrl: (name: PulledName) => Promise<URL | undefined>
  /** Undefined outside a pod. */
  readonly listPods: ListPods | undefined
  /** Rejects if containerd does not respond. */
  readonly listSandboxes: () => Promise<readonly PodSandbox[]>
  readonly log: Logger
}

/** See `pullingPods`. With `isRefresh`, no pod waits, and `waiting` has the running pods that repeat the pull. */
type Pullers = ReturnType<typeof pullingPods> & { readonly isRefresh?: true }

/**
 * How Starling knows that a registry is down:
 *
 * - `confirmed`: it fails for this node and its peers.
 * - `reported`: the status of each waiting pod has its server error.
 * - `page`: it sends a page in place of the manifest, to Starling and to containerd.
 * - `declared`: an operator has declared the outage.
 */
export type OutageProof = 'confirmed' | 'reported' | 'page' | 'declared'

/**
 * - `served`: the pull gets `digest`.
 * - `unproven`: it would, if the registry were known to be down.
 * - `no-record`: `pod` names the image, but has no record for a private build of its repository.
 * - `other-build`: `pod` waits too, but no node serves its own build, which is older.
 * - `not-failing`: the registry fails for a pod, but may have refused the secret of `pod`.
 * - `no-pod`: no pod waits for a build that it has run, and that a node can serve. `lacks` is set if a pod does wait.
 */
export type NamespaceDecision =
  | {
      readonly state: 'served'
      readonly digest: Digest
      readonly proof: OutageProof
      readonly namespaces: string[]
    }
  | { readonly state: Blocking; readonly pod: string }
  | { readonly state: 'unproven' }
  | { readonly state: 'no-pod'; readonly lacks?: 'record' | 'build' }

type Blocking = 'no-record' | 'other-build' | 'not-failing'

const noPod = { state: 'no-pod' } as const
const blockedBy = (state: Blocking, { namespace, name }: PodFacts) => ({
  state,
  pod: `${namespace}/${name}`,
})

/** Why the cluster has not served a pull. Undefined if it has, or if no waiting pod is known. */
export function obstacleOf({ registry }: PulledName, decision: NamespaceDecision): Obstacle | undefined {
  const declare = `run ${advice.plugin(`outage ${registry}`)}, which also admits revoked secrets`
  const blocks = (pod: string, because: string) => ({
    reason: `the pod ${pod} blocks it in an outage, because ${because}`,
    fix: 'delete that pod',
    ifBroken: `delete the pod ${pod}, which blocks it`,
  })
  switch (decision.state) {
    case 'no-record':
      return blocks(decision.pod, 'it has no record for the repository')
    case 'other-build':
      return blocks(decision.pod, 'no node serves its older build')
    case 'not-failing':
      return {
        reason: `the pod ${decision.pod} blocks it, because its status has no server error`,
        fix: `check that pod's secret, or if the registry is broken, ${declare}`,
        ifBroken: declare,
      }
    case 'unproven':
      return {
        reason: 'the image is private, and the outage is not confirmed',
        fix: `check the pod's events for a refused secret; otherwise, if the registry is broken, ${declare}`,
        ifBroken: declare,
      }
    case 'no-pod':
      if (decision.lacks === 'build')
        return {
          reason: 'no node has all layers of the build that the namespace has run',
          fix: `wait for the registry, or roll back to an image that ${advice.plugin('images')} lists as available offline`,
        }
      return (
        decision.lacks && {
          reason: "the pod's namespace has never run this private image with that pull secret",
          fix: 'wait for the registry, or start the pod in a namespace that has run the image',
        }
      )
    default:
      return undefined
  }
}

/** The operator's next step for a waiting pod that has a record. */
export function adviceOn(name: PulledName, decision: NamespaceDecision): string | undefined {
  const obstacle = decision.state === 'no-pod' ? undefined : obstacleOf(name, decision)
  return obstacle && ('pod' in decision ? `${obstacle.reason}; ${obstacle.fix}` : obstacle.fix)
}

/** Gathers the facts for `public.duringOutage: namespaces`, and chooses the build. `imageAccess` decides. */
export class NamespaceAccess {
  readonly #options: NamespaceAccessOptions

  constructor(options: NamespaceAccessOptions) {
    this.#options = options
  }

  /** Predicts a pull in an outage, by a pod like one that has run the image. Never waits. */
  inOutage(image: HeldImage): ImageAccess {
    const { images, records, listPods } = this.#options
    const forAny = images.accessOf(image, 'down')
    // Without containerd's CA or proxy, Starling cannot confirm every kind of outage.
    const isSettled = forAny.isOpen || forAny.reason === 'unverified' || listPods === undefined
    return isSettled ? forAny : images.accessOf(image, 'down', { podRecords: [records.hasRun(image)] })
  }

  /** Like `decide`, for a pull that the registry would otherwise have to authorize. */
  async authorize(name: PulledName, entry: MirrorEntry): Promise<NamespaceDecision> {
    const { log } = this.#options
    const decision = await this.decide(name, entry, { isPull: true })
    if (decision.state === 'served')
      log.warn({ ...decision, ...name }, 'a private image is served to its namespaces: its registry is down')
    else if ('pod' in decision)
      log.info({ ...decision, ...name }, 'a pod blocks a private image in an outage')
    return decision
  }

  /**
   * Never rejects.
   * @param entry `second` means that containerd has just failed at the registry
   */
  async decide(name: PulledName, entry: MirrorEntry, { isPull = false } = {}): Promise<NamespaceDecision> {
    const { images, records, listPods, silence, isDeclared } = this.#options
    const builds = listPods === undefined ? [] : records.buildsIn(name)
    const isNamed = (digest: Digest) =>
      digest === name.reference || records.taggedMs(name, digest) !== undefined
    const any = builds.find((digest) => isNamed(digest) && records.hasRun({ digest, ...name }))
    if (any === undefined) return noPod

    // The registry gets the first attempt of every pull, so a working one decides despite a declaration.
    let proof: OutageProof | undefined
    const listed = isDeclared(name.registry) ? await this.#pods(name) : undefined
    if (listed && (entry === 'second' || isRetry(listed.waiting, name))) proof = 'declared'
    else if (entry === 'first') {
      const found = await silence.find({ digest: any, ...name })
      if (found === undefined) return { state: 'unproven' }
      proof = found === 'silent' ? 'confirmed' : found
    }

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
    if (digest === undefined)
      return { state: 'no-pod', lacks: users.some(({ wanted }) => wanted.length > 0) ? 'build' : 'record' }
    // No container depends on a refresh, so it justifies no build that a namespace has not run.
    if (isRefresh && !users.every(({ ran }) => ran.includes(digest))) return noPod
    // A public build in the same repository needed no credentials.
    const isPrivate = (build: Digest) => !images.accessOf(byDigest(name, build), 'obstructed').isOpen
    const podRecords = users.map(({ ran }) => ran.some((build) => build === digest || isPrivate(build)))
    const unknown = users[podRecords.indexOf(false)]?.pod
    if (unknown !== undefined) return blockedBy('no-record', unknown)
    const exceeded = users.find(({ wanted }) => this.#areOlder(name, wanted, digest))?.waiter
    if (exceeded !== undefined && isPrivate(digest)) return blockedBy('other-build', exceeded)

    const image = { digest, ...name }
    const url = proof === undefined ? await this.#options.manifestUrl(name) : undefined
    const others = url && podsWithoutServerError(waiting, name, url)
    if (others?.length === 0) proof = 'reported'
    proof ??= (await silence.isDown(image, isPull)) ? 'confirmed' : undefined
    if (proof && images.accessOf(image, 'down', { podRecords, isOutageProven: proof !== 'confirmed' }).isOpen)
      return { state: 'served', digest, proof, namespaces: [...new Set(waiting.map((pod) => pod.namespace))] }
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
        "cannot list this node's pods, so a private image is not served",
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
