import type { RegistryHealth } from '../../adapters/upstream/registry-health.ts'
import { type CatalogService, isInCluster, type TagName } from '../../base/core/cluster.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { addedBy, imageKey } from '../../base/core/store-view.ts'
import type { OpenImages } from '../access/open-images.ts'
import { byDigest } from '../access/verdict.ts'
import { type PullRecords, pulledNameOf } from './pull-records.ts'

/** Why the cluster has resolved a name: by `public.duringOutage`, because the registry has failed, or as it always would. */
export type ServedBy = 'record' | 'fallback' | 'rule'

export interface ServedPullsOptions {
  readonly records: PullRecords
  readonly catalog: Pick<CatalogService, 'hasLocal' | 'findHolders'>
  readonly images: Pick<OpenImages, 'withdrawalOf'>
  readonly health: Pick<RegistryHealth, 'resolved'>
}

/** Reports each resolved pull to its registry's health, and counts it once the node has the image. */
export class ServedPulls {
  readonly #options: ServedPullsOptions
  /** The builds of the node's images, except kept copies, by `imageKey`. */
  readonly #stored = new Map<string, Digest>()

  constructor(options: ServedPullsOptions) {
    this.#options = options
  }

  resolved(name: TagName, digest: Digest, by: ServedBy): void {
    const { catalog, images, health } = this.#options
    if (!isInCluster(catalog, name.registry, digest)) return
    const image = byDigest(name, digest)
    // A working registry refuses a withdrawn image too, so its pull shows as little about the registry as that of a deleted tag.
    const isPrivate = by === 'record' && images.withdrawalOf(image) === undefined
    const counting = health.resolved(name, { isPrivate, isFallback: isPrivate || by !== 'rule' })
    const complete = () => void counting.then((count) => count?.())
    // The store reports no change for a pull of an image that the node has.
    if (this.#stored.values().some((stored) => stored === digest)) complete()
    else this.#options.records.touch(pulledNameOf(name)).served = { digest, complete }
  }

  /** Call when a pull is left to the registry, so that its image does not complete an earlier attempt. */
  declined(name: TagName): void {
    const record = this.#options.records.peek(pulledNameOf(name))
    if (record) record.served = undefined
  }

  storeChanged(change: StoreChange): void {
    if (change.type === 'snapshot') this.#stored.clear()
    if (change.type === 'image-deleted') this.#stored.delete(imageKey(change.namespace, change.name))
    const targets = new Set<Digest>()
    for (const { namespace, name, target, kept } of addedBy(change).images) {
      if (kept) continue
      this.#stored.set(imageKey(namespace, name), target)
      targets.add(target)
    }
    if (targets.size === 0) return
    for (const record of this.#options.records.list()) {
      const { served } = record
      if (served === undefined || !targets.has(served.digest)) continue
      record.served = undefined
      served.complete()
    }
  }
}
