import { affects, type Changed } from '../../base/core/changes.ts'
import type { Digest } from '../../base/core/digest.ts'
import { type KeptImage, keptName, mergeKept } from '../../base/core/kept-image.ts'
import { type BlobName, isSameBlob } from '../../base/core/lookup.ts'
import type { Clock } from '../../base/core/ports.ts'
import { visitInSlices } from '../../base/system/slices.ts'
import type { KeepFacts } from './plan/image-plan.ts'
import type { LocalBuild, LocalImages } from './plan/local-images.ts'
import { ruleFor } from './plan/policy.ts'

export interface WantedImagesOptions {
  readonly local: LocalImages
  /** Selects a build's platform. Undefined if this node may not serve the build under that name. */
  readonly describe: (build: LocalBuild) => Promise<KeptImage | undefined>
  readonly clock: Clock
}

/** The images of this node that need copies, as its containers and names show them. */
export class WantedImages {
  readonly #options: WantedImagesOptions
  readonly #images = new Map<string, KeptImage>()
  /** The builds that `#images` lacks. */
  #others: readonly LocalBuild[] = []

  constructor(options: WantedImagesOptions) {
    this.#options = options
  }

  /** By `keptName`. */
  get images(): ReadonlyMap<string, KeptImage> {
    return this.#images
  }

  /** The used builds that get no copy. */
  get unshared(): LocalBuild[] {
    return this.#others.filter(({ lastUsedMs }) => lastUsedMs > 0)
  }

  /** A user's last use of a build on this node. A pod that merely names a repository has not used its build. */
  lastUseMs(build: BlobName, userId: string): number | undefined {
    const user = this.#options.local.usersOf(build).find(({ id }) => id === userId)
    const isBuild = (image: KeptImage) => isSameBlob(image, build)
    return user && this.#images.values().some(isBuild) ? user.lastUsedMs : undefined
  }

  /** Describes the builds again whose digest or repository has changed. */
  async update(changed: Changed, { policy, cluster, wallMs }: KeepFacts): Promise<void> {
    const { local, describe, clock } = this.#options
    const outdated = changed && new Set(changed)
    for (const { digest, repository } of [...this.#images.values(), ...this.#others])
      if (changed?.has(repository)) outdated?.add(digest)
    const isOutdated = (digest: Digest) => affects(outdated, [digest])
    const others = this.#others.filter(({ digest }) => !isOutdated(digest))
    const described = new Set<string>()
    await visitInSlices(
      local.builds(policy.rules ? 'all' : 'used', wallMs, isOutdated),
      clock,
      async (build) => {
        const isCovered = (policy.used && build.lastUsedMs > 0) || ruleFor(policy, build)
        const image = isCovered ? await describe(build) : undefined
        if (image === undefined) return void others.push(build)
        const tags = image.tags.map(({ tag, atMs }) => ({ tag, atMs: cluster.notedMs(image, tag) ?? atMs }))
        // Like a copy, the record keeps a tag that has moved on to another build.
        const all = [...tags, ...cluster.formerTags(image)]
        this.#images.set(keptName(image), mergeKept({ ...image, tags: all }))
        described.add(keptName(image))
      },
    )
    for (const [name, { digest }] of this.#images)
      if (isOutdated(digest) && !described.has(name)) this.#images.delete(name)
    this.#others = others
  }
}
