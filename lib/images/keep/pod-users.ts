import { describeError } from '../../base/core/errors.ts'
import type { ImageUse } from '../../base/core/kept-image.ts'
import { type ListPods, type PodFacts, type ReadNamespace, userIdOf } from '../../base/core/pods.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { tryParseReference } from '../../base/core/reference.ts'

/** A list of the node's pods replaces more requests than this. Before Kubernetes 1.31, such a list reads all pods of the cluster. */
const maxSingleReads = 8
/** The interval of the requests for pods that had finished before the start, and that its first page lacks. */
const backlogIntervalMs = 60_000

export interface PodUsersOptions {
  readonly clock: Clock
  /** The resolution of a record's time. */
  readonly stepMs: () => number
  /** Without a namespace's creation time, each of its new pods advances a record. */
  readonly readNamespace?: ReadNamespace | undefined
}

type Pod = NonNullable<ImageUse['pod']>

/** The API server's facts about a pod. */
interface Sighting {
  /** Undefined if the pod was gone before the first request. */
  readonly user: ImageUse['user']
  /** A time at which the pod's namespace existed. */
  readonly namespaceMs: number | undefined
  /** The start of the last request that found the pod. */
  seenMs: number
  isGone: boolean
}

type PodUse = ImageUse & { readonly pod: Pod }

const keyOf = ({ pod, image }: ImageUse) => `${pod?.uid} ${image}`
/** Any author can claim a UID with the annotation of a mirror pod, so the UID alone identifies no pod. */
const idOf = ({ namespace, name, uid }: Pod) => `${namespace}/${name} ${uid}`
const podCount = (uses: readonly PodUse[]) => new Set(uses.map(({ pod }) => pod.uid)).size

/**
 * Adds its user to each use by a pod. Only the pull secrets and the repositories come from the API server. The namespace and the build
 * come from containerd, because a pod's `image` can be patched while the old container runs.
 *
 * A record is void if it is older than its namespace. A container can outlast both its pod and that namespace, so only the API server
 * advances the record's time. Each change reaches every node, so the time is rounded down, but not below the namespace's creation.
 */
export class PodUsers {
  readonly #listPods: ListPods
  readonly #log: Logger
  readonly #options: PodUsersOptions
  /** By `keyOf`. */
  #known = new Map<string, Sighting>()
  /** The uses that the start's lists have lacked, by `keyOf`. Those that have ended are read slowly. Undefined until the start's lists have succeeded. */
  #backlog: Set<string> | undefined
  #nextBacklogMs = 0
  #hasFailed = false

  constructor(listPods: ListPods, log: Logger, options: PodUsersOptions) {
    this.#listPods = listPods
    this.#log = log
    this.#options = options
  }

  /** `isComplete` is false if the API server has failed or a backlog remains, so the caller should repeat the call later. Never rejects. */
  async identify(uses: readonly ImageUse[]): Promise<{ uses: ImageUse[]; isComplete: boolean }> {
    const keys = new Set(uses.map(keyOf))
    this.#known = new Map([...this.#known].filter(([key]) => keys.has(key)))
    const ofPods = uses.filter((use): use is PodUse => use.pod !== undefined)
    try {
      if (ofPods.length > 0) this.#backlog ??= await this.#start(ofPods)
      await this.#update(ofPods.filter((use) => !use.isEnded || !this.#backlog?.has(keyOf(use))))
      await this.#readBacklog(ofPods)
      this.#hasFailed = false
    } catch (error) {
      if (!this.#hasFailed)
        this.#log.warn({ error: describeError(error) }, 'cannot record the namespaces that run an image')
      this.#hasFailed = true
    }
    const isComplete = !this.#hasFailed && this.#backlogOf(ofPods).length === 0
    return { uses: uses.map((use) => this.#withUser(use)), isComplete }
  }

  /** Reads the existing pods with one list, or two if the node has a long history. It reads no namespace, and returns the backlog. */
  async #start(uses: readonly PodUse[]): Promise<Set<string>> {
    const unknown = () => uses.filter((use) => !this.#known.has(keyOf(use)))
    if (podCount(uses) <= 1) return new Set()
    if (uses.some(({ isEnded }) => isEnded)) await this.#readList(uses, 'any', false)
    if (unknown().some(({ isEnded }) => !isEnded)) await this.#readList(uses, 'unfinished', false)
    this.#nextBacklogMs = this.#options.clock.monotonicMs() + backlogIntervalMs
    return new Set(unknown().map(keyOf))
  }

  /** Reads each new pod, and checks once in each step that a running pod still exists. */
  async #update(uses: readonly PodUse[]): Promise<void> {
    const { clock, stepMs } = this.#options
    const dueMs = clock.wallMs() - stepMs()
    const isDue = (use: PodUse) => {
      const sighting = this.#known.get(keyOf(use))
      return sighting === undefined || (!use.isEnded && !sighting.isGone && sighting.seenMs <= dueMs)
    }
    const running = uses.filter((use) => !use.isEnded && isDue(use))
    if (podCount(running) > maxSingleReads) await this.#readList(uses, 'unfinished', true)
    // Only a request by name can show that a pod is gone, because it may have finished instead.
    for (const ofPod of Map.groupBy(uses.filter(isDue), ({ pod }) => pod.uid).values())
      await this.#readPod(ofPod)
  }

  async #readBacklog(uses: readonly PodUse[]): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs()
    const next = nowMs < this.#nextBacklogMs ? undefined : this.#backlogOf(uses)[0]
    if (next === undefined) return
    this.#nextBacklogMs = nowMs + backlogIntervalMs
    await this.#readPod(uses.filter(({ pod }) => pod.uid === next.pod.uid))
  }

  /** The unread uses, newest first. One pod stands for all finished pods of its namespace that have run the same image. */
  #backlogOf(uses: readonly PodUse[]): PodUse[] {
    const groupOf = ({ pod, image }: PodUse) => `${pod.namespace} ${image}`
    const covered = new Set(uses.flatMap((use) => (this.#known.get(keyOf(use))?.user ? groupOf(use) : [])))
    return uses
      .filter((use) => !this.#known.has(keyOf(use)) && !covered.has(groupOf(use)))
      .sort((a, b) => b.lastUsedMs - a.lastUsedMs)
  }

  /** Records the pods that a list contains, and concludes nothing about the others. */
  async #readList(
    uses: readonly PodUse[],
    phase: 'any' | 'unfinished',
    readsNamespaces: boolean,
  ): Promise<void> {
    const seenMs = this.#options.clock.wallMs()
    const listed = new Map((await this.#listPods(undefined, { phase })).map((pod) => [idOf(pod), pod]))
    const namespaces = readsNamespaces ? new Map() : undefined
    for (const use of uses) {
      const found = listed.get(idOf(use.pod))
      if (found !== undefined) await this.#record(use, found, seenMs, namespaces)
    }
  }

  /** @param uses those of one pod */
  async #readPod(uses: readonly PodUse[]): Promise<void> {
    const [{ pod }] = uses as readonly [PodUse]
    const seenMs = this.#options.clock.wallMs()
    const found = (await this.#listPods(pod)).find(({ uid }) => uid === pod.uid)
    const namespaces = new Map()
    for (const use of uses) await this.#record(use, found, seenMs, namespaces)
  }

  /** @param namespaces caches the creation times that were read after `found`. Without it, the pod's own creation time stands in. */
  async #record(
    use: PodUse,
    found: PodFacts | undefined,
    seenMs: number,
    namespaces: Map<string, Promise<number | undefined>> | undefined,
  ): Promise<void> {
    const known = this.#known.get(keyOf(use))
    if (known !== undefined) {
      if (found === undefined) known.isGone = true
      else if (!known.isGone) known.seenMs = seenMs
      return
    }
    const namespaceMs = found && (await this.#namespaceMs(found, namespaces))
    this.#known.set(keyOf(use), {
      user: found && userOf(found),
      namespaceMs,
      seenMs,
      isGone: found === undefined,
    })
  }

  async #namespaceMs(
    { namespace, createdAt }: PodFacts,
    namespaces: Map<string, Promise<number | undefined>> | undefined,
  ): Promise<number | undefined> {
    const read = async () =>
      (await this.#options.readNamespace?.(namespace).catch(() => undefined))?.createdMs
    const namespaceMs = await namespaces?.getOrInsertComputed(namespace, read)
    const podMs = createdAt === undefined ? undefined : Date.parse(createdAt)
    // A namespace that is newer than the pod has replaced the pod's own.
    return namespaceMs === undefined || podMs === undefined
      ? (namespaceMs ?? podMs)
      : Math.min(namespaceMs, podMs)
  }

  #withUser(use: ImageUse): ImageUse {
    const sighting = this.#known.get(keyOf(use))
    if (sighting?.user === undefined) return use
    const { user, namespaceMs, seenMs } = sighting
    const usedMs = Math.min(use.lastUsedMs, seenMs)
    const roundedMs = usedMs - (usedMs % this.#options.stepMs())
    return { ...use, user, userMs: namespaceMs === undefined ? usedMs : Math.max(namespaceMs, roundedMs) }
  }
}

function userOf(pod: PodFacts): NonNullable<ImageUse['user']> {
  const names = pod.images.flatMap(({ name }) => tryParseReference(name) ?? [])
  return {
    id: userIdOf(pod),
    repositories: names.map(({ registry, repository }) => `${registry}/${repository}`),
  }
}
