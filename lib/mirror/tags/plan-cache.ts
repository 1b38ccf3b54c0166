import { LRUCache } from 'lru-cache'
import { type ManifestFields, manifestFields } from '../../base/archive/manifest-fields.ts'
import { type ConfigFields, configFields, type PullPlan, planPull } from '../../base/archive/pull-plan.ts'
import type { Digest } from '../../base/core/digest.ts'
import { treeBounds } from '../../base/core/image-tree.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import type { Platform } from '../../base/core/platform.ts'

type Repository = Omit<BlobName, 'digest'>

/** Reads a verified manifest or config. Returns undefined if no holder serves it in time. */
export type ReadPart = (
  place: BlobName & { readonly kind: 'manifests' | 'blobs' },
) => Promise<Uint8Array | undefined>

const maxDescriptors = 32_768
const descriptorBytes = 256
const maxConfigs = 8192

/** Plans pulls from cached manifests and configurations, so that a plan that has been read once needs no wait. */
export class PlanCache {
  readonly #known: {
    readonly manifests: LRUCache<Digest, ManifestFields, Repository>
    readonly blobs: LRUCache<Digest, ConfigFields, Repository>
  }

  constructor(read: ReadPart) {
    const fetching =
      <T>(kind: 'manifests' | 'blobs', parse: (bytes: Uint8Array) => T) =>
      async (digest: Digest, _: unknown, { context: { registry, repository } }: { context: Repository }) => {
        const bytes = await read({ registry, repository, digest, kind })
        return bytes && parse(bytes)
      }
    this.#known = {
      manifests: new LRUCache({
        maxSize: maxDescriptors,
        sizeCalculation: ({ entries = [], blobs, embedded, sizeBytes }) =>
          1 + entries.length + blobs.length + (embedded ? Math.ceil(sizeBytes / descriptorBytes) : 0),
        fetchMethod: fetching('manifests', manifestFields),
      }),
      blobs: new LRUCache({
        maxSize: maxConfigs,
        sizeCalculation: () => 1,
        fetchMethod: fetching('blobs', configFields),
      }),
    }
  }

  known(digest: Digest, platform: Platform): PullPlan {
    return planPull({ digest }, platform, this.#known)
  }

  /** Reads documents until the plan is sufficient or complete, or no holder serves the next one. Never rejects. */
  async read(
    context: Repository,
    digest: Digest,
    platform: Platform,
    isSufficient: (plan: PullPlan) => boolean,
  ): Promise<PullPlan> {
    // One read for each level of indexes, the manifest and its configuration.
    for (let left = treeBounds.maxDepth + 2; ; left--) {
      const plan = this.known(digest, platform)
      if (plan.unread === undefined || left === 0 || isSufficient(plan)) return plan
      const { kind, entry } = plan.unread
      const { manifests, blobs } = this.#known
      const reading: Promise<unknown> =
        kind === 'manifests'
          ? manifests.fetch(entry.digest, { context })
          : blobs.fetch(entry.digest, { context })
      if (!(await reading.catch(() => undefined))) return plan
    }
  }
}
