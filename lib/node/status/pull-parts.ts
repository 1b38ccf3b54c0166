import { LRUCache } from 'lru-cache'
import { hasCompleteHolder } from '../../base/core/cluster.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import type { Clock } from '../../base/core/ports.ts'
import { type HeldImage, keyOf } from '../../mirror/access/verdict.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { servableBuild } from '../../mirror/wiring/servable-build.ts'

const maxDigests = 65_536
/** Manifests that no holder has served are requested again after this time. */
const retryMs = 2_000

export const nameOf = (image: HeldImage) => `${keyOf(image)} ${image.digest}`

/** The blobs that a pull on this node would need. The catalog does not record them, so they are read from the holders' manifests. */
export class PullParts {
  /** The list is empty if the mirror cannot serve the manifests. */
  readonly #known = new LRUCache<string, { parts: readonly Digest[]; atMs: number }>({
    maxSize: maxDigests,
    sizeCalculation: ({ parts }) => parts.length + 1,
  })
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Whether one live node holds every part. Undefined until `read` has finished. */
  isComplete(image: HeldImage, { catalog }: PeerNetwork): boolean | undefined {
    const parts = this.#known.get(nameOf(image))?.parts
    if (parts === undefined || parts.length === 0) return parts && false
    return hasCompleteHolder(catalog, image, parts)
  }

  /** Whether the mirror has no manifest of the image for this platform. */
  isUnserved(image: HeldImage): boolean {
    return this.#known.get(nameOf(image))?.parts.length === 0
  }

  forget(image: HeldImage): void {
    this.#known.delete(nameOf(image))
  }

  async read(image: HeldImage, network: PeerNetwork): Promise<void> {
    const { registry, repository, reference } = image
    const known = this.#known.get(nameOf(image))
    if (known !== undefined && (known.parts.length > 0 || this.#clock.monotonicMs() - known.atMs < retryMs))
      return
    const { parts, obstacle } = await servableBuild(image, network)
    const isForeign = async () =>
      !isDigest(reference) &&
      (await network.tags.builds.choose({ registry, repository, tag: reference })).found.state === 'foreign'
    const isServed = (obstacle === undefined || obstacle.code === 'incomplete') && !(await isForeign())
    this.#known.set(nameOf(image), {
      parts: isServed ? parts.flatMap(({ digest, isEmbedded }) => (isEmbedded ? [] : digest)) : [],
      atMs: this.#clock.monotonicMs(),
    })
  }
}
