import { describeError } from '../../base/core/errors.ts'
import type { ImageUse } from '../../base/core/kept-image.ts'
import { type ListPods, type ReadNamespace, userIdOf } from '../../base/core/pods.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { tryParseReference } from '../../base/core/reference.ts'

export interface PodUsersOptions {
  readonly clock: Clock
  /** The resolution of a record's time. */
  readonly stepMs: () => number
  /** Without a namespace's creation time, the records of its pods are not rounded. */
  readonly readNamespace?: ReadNamespace | undefined
}

type Pod = NonNullable<ImageUse['pod']>

/** The API server's facts about a pod. */
interface Sighting {
  /** Undefined if the pod was gone before the first request. */
  readonly user: ImageUse['user']
  readonly namespaceMs: number | undefined
  /** The start of the last request that found the pod. */
  seenMs: number
  isGone: boolean
}

const keyOf = ({ pod, image }: ImageUse) => `${pod?.uid} ${image}`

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
  #hasFailed = false

  constructor(listPods: ListPods, log: Logger, options: PodUsersOptions) {
    this.#listPods = listPods
    this.#log = log
    this.#options = options
  }

  /** `isComplete` is false if the API server has failed, so the caller should repeat the call later. Never rejects. */
  async identify(uses: readonly ImageUse[]): Promise<{ uses: ImageUse[]; isComplete: boolean }> {
    const keys = new Set(uses.map(keyOf))
    this.#known = new Map([...this.#known].filter(([key]) => keys.has(key)))
    try {
      await this.#addNew(uses.filter((use) => !this.#known.has(keyOf(use))))
      for (const use of uses) await this.#confirm(use)
      this.#hasFailed = false
    } catch (error) {
      if (!this.#hasFailed)
        this.#log.warn({ error: describeError(error) }, 'cannot record the namespaces that run an image')
      this.#hasFailed = true
    }
    return { uses: uses.map((use) => this.#withUser(use)), isComplete: !this.#hasFailed }
  }

  async #addNew(uses: readonly ImageUse[]): Promise<void> {
    const { clock, readNamespace } = this.#options
    const namespaces = new Map<string, Promise<number | undefined>>()
    for (const ofPod of Map.groupBy(uses, ({ pod }) => pod?.uid).values()) {
      const pod = ofPod[0]?.pod
      if (pod === undefined) continue
      // The namespace is read first, so a pod that is found afterwards cannot belong to an earlier one.
      const namespaceMs = await namespaces.getOrInsertComputed(
        pod.namespace,
        async (name) => (await readNamespace?.(name).catch(() => undefined))?.createdMs,
      )
      const seenMs = clock.wallMs()
      const user = await this.#userOf(pod)
      const sighting = { user, namespaceMs, seenMs, isGone: user === undefined }
      for (const use of ofPod) this.#known.set(keyOf(use), sighting)
    }
  }

  /** Checks once in each step that a running pod still exists. */
  async #confirm(use: ImageUse): Promise<void> {
    const { clock, stepMs } = this.#options
    const [sighting, nowMs] = [this.#known.get(keyOf(use)), clock.wallMs()]
    if (!use.pod || use.isEnded || !sighting || sighting.isGone || nowMs - sighting.seenMs < stepMs()) return
    if (await this.#userOf(use.pod)) sighting.seenMs = nowMs
    else sighting.isGone = true
  }

  #withUser(use: ImageUse): ImageUse {
    const sighting = this.#known.get(keyOf(use))
    if (sighting?.user === undefined) return use
    const { user, namespaceMs, seenMs } = sighting
    const usedMs = Math.min(use.lastUsedMs, seenMs)
    const roundedMs = usedMs - (usedMs % this.#options.stepMs())
    return { ...use, user, userMs: namespaceMs === undefined ? usedMs : Math.max(namespaceMs, roundedMs) }
  }

  async #userOf(pod: Pod): Promise<ImageUse['user']> {
    const found = (await this.#listPods(pod)).find(({ uid }) => uid === pod.uid)
    if (found === undefined) return undefined
    const names = found.images.flatMap(({ name }) => tryParseReference(name) ?? [])
    return {
      id: userIdOf(found),
      repositories: names.map(({ registry, repository }) => `${registry}/${repository}`),
    }
  }
}
