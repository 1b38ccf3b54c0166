import { describeError } from '../../base/core/errors.ts'
import type { ImageUse } from '../../base/core/kept-image.ts'
import { type ListPods, userIdOf } from '../../base/core/pods.ts'
import type { Logger } from '../../base/core/ports.ts'
import { tryParseReference } from '../../base/core/reference.ts'

/**
 * Adds its user to each use by a pod. Only the pull secrets and the repositories come from the API server. The namespace and the build
 * come from containerd, because a pod's `image` can be patched while the old container runs.
 */
export class PodUsers {
  readonly #listPods: ListPods
  readonly #log: Logger
  /** By pod and image. Undefined for a pod that is gone. */
  #known = new Map<string, ImageUse['user']>()
  #hasFailed = false

  constructor(listPods: ListPods, log: Logger) {
    this.#listPods = listPods
    this.#log = log
  }

  /** `isComplete` is false if the API server has failed, so the caller should repeat the call later. Never rejects. */
  async identify(uses: readonly ImageUse[]): Promise<{ uses: ImageUse[]; isComplete: boolean }> {
    const keyOf = ({ pod, image }: ImageUse) => `${pod?.uid} ${image}`
    const keys = new Set(uses.map(keyOf))
    this.#known = new Map([...this.#known].filter(([key]) => keys.has(key)))
    const unknown = uses.filter((use) => !this.#known.has(keyOf(use)))
    try {
      for (const ofPod of Map.groupBy(unknown, ({ pod }) => pod?.uid).values()) {
        const user = ofPod[0]?.pod && (await this.#userOf(ofPod[0].pod))
        for (const use of ofPod) this.#known.set(keyOf(use), user)
      }
      this.#hasFailed = false
    } catch (error) {
      if (!this.#hasFailed)
        this.#log.warn({ error: describeError(error) }, 'cannot record the namespaces that run an image')
      this.#hasFailed = true
    }
    return {
      uses: uses.map((use) => ({ user: this.#known.get(keyOf(use)), ...use })),
      isComplete: !this.#hasFailed,
    }
  }

  async #userOf(pod: NonNullable<ImageUse['pod']>): Promise<ImageUse['user']> {
    const found = (await this.#listPods(pod)).find(({ uid }) => uid === pod.uid)
    if (found === undefined) return undefined
    const names = found.images.flatMap(({ name }) => tryParseReference(name) ?? [])
    return {
      id: userIdOf(found),
      repositories: names.map(({ registry, repository }) => `${registry}/${repository}`),
    }
  }
}
