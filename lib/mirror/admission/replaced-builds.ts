import { advice } from '../../base/core/advice.ts'
import type { TagName } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { ListPods, PodFacts } from '../../base/core/pods.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'
import { within } from '../../base/system/within.ts'
import { isSameName, listingMs, type PulledName, pullingPods } from '../access/rules/pulling-pods.ts'
import { pulledNameOf } from '../tags/pull-records.ts'
import { nameOf } from '../tags/tag-pulls.ts'
import type { RecordedTag } from './tag-facts.ts'

const maxTags = 256

export interface ReplacedBuildsOptions {
  /** Undefined unless Starling may list this node's pods. */
  readonly listPods: ListPods | undefined
  /** Whether this node has the build under the tag. */
  readonly isOwn: (name: TagName, digest: Digest) => boolean
}

/**
 * A registry may name a tag's new build and fail to serve it, as after Docker Hub's quota. The cluster's build is then known to be
 * replaced. This class finds out whether the pulling pod accepts such a build, and reports the tags under which the node has got one.
 */
export class ReplacedBuilds {
  readonly #options: ReplacedBuildsOptions
  readonly #served = createLru<string, { readonly name: TagName; readonly digest: Digest }>(maxTags)

  constructor(options: ReplacedBuildsOptions) {
    this.#options = options
  }

  /** False if the pull's policy is unknown. Never rejects. */
  async isAccepted(name: TagName): Promise<boolean> {
    const { listPods } = this.#options
    const pods = listPods ? await within(listingMs, listPods()).catch(() => []) : []
    return acceptAnyBuild(pods, pulledNameOf(name))
  }

  decided(name: TagName, decision: RecordedTag): void {
    const digest = decision.build?.digest
    if (decision.basis === 'unchecked' && decision.isReplaced && digest !== undefined)
      this.#served.set(nameOf(name), { name, digest })
    else if (decision.basis === 'unchanged' && decision.digest === this.#served.peek(nameOf(name))?.digest)
      this.#served.delete(nameOf(name))
  }

  problems(): Problem[] {
    const names = [...this.#served].flatMap(([text, { name, digest }]) =>
      this.#options.isOwn(name, digest) ? text : [],
    )
    if (names.length === 0) return []
    const finding = `this node has got an old build of ${someOf(names.sort(), 3)}, because the registry has named a new build without serving it`
    const update = advice.command(`spread ${names.slice(0, 3).join(' ')}`)
    return [
      problem(
        'OLD_BUILD_SERVED',
        finding,
        `once the registry serves it, run ${update}, and restart the pods`,
      ),
    ]
  }
}

/** Containerd's request names no pod, and a pod's status lags. So a pod must be waiting, and no container on the node may demand the current build. */
function acceptAnyBuild(pods: readonly PodFacts[], name: PulledName): boolean {
  const { naming, waiting } = pullingPods(pods, name)
  const policies = (some: readonly PodFacts[]) =>
    some.flatMap(({ images }) =>
      images.filter((image) => isSameName(image.name, name) !== false).map(({ pullPolicy }) => pullPolicy),
    )
  return (
    policies(waiting).includes('IfNotPresent') &&
    policies(naming).every((policy) => policy === 'IfNotPresent' || policy === 'Never')
  )
}
