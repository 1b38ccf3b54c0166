// A plan is repeated only for the images whose inputs have changed. An input is a build's digest, or a repository of the catalog.

import { affects, type Changed } from '../../../base/core/changes.ts'
import type { StoreChange } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { BlobName } from '../../../base/core/lookup.ts'
import { addedBy, imageKey, type StoreView } from '../../../base/core/store-view.ts'
import { statementsRepository } from '../../../mirror/access/statements.ts'
import { type KeepCluster, nodesRepository } from './cluster.ts'

/** The catalog does not report whose blobs have changed, so every change has this input. */
const holdersInput = ''

/** The inputs that a change of the catalog affects. A node's statements about itself concern every image. */
export function changedInputs(repositories: Changed): string[] | undefined {
  const isGeneral =
    repositories === undefined || affects(repositories, [nodesRepository, statementsRepository])
  return isGeneral ? undefined : [holdersInput, ...repositories]
}

/** The blobs whose state or names a change of the store affects. Call it before `view` has that change. */
export function changedBlobs(view: StoreView, change: StoreChange): Digest[] | undefined {
  if (change.type === 'snapshot') return undefined
  if (change.type === 'blob-deleted') return [change.digest]
  const { images, blobs } = addedBy(change)
  const named = change.type === 'image-deleted' ? [change] : images
  const former = named.flatMap(({ namespace, name }) => view.images.get(imageKey(namespace, name)) ?? [])
  return [
    ...[...former, ...images].map(({ target }) => target),
    ...blobs.flatMap((blob) => (view.has(blob) ? [] : blob.digest)),
  ]
}

/** Returns a view of the cluster that records the inputs of one image's plan. Its tags, notes and grants are in its own repository. */
export function recordInputs(cluster: KeepCluster, { digest, repository }: BlobName) {
  const inputs = new Set([digest, repository])
  const view: KeepCluster = {
    ...cluster,
    marked(mark) {
      inputs.add(mark.repository)
      return cluster.marked(mark)
    },
    holders(image, blobs) {
      inputs.add(holdersInput)
      return cluster.holders(image, blobs)
    },
  }
  return { view, inputs }
}
