// A plan is repeated only for the images whose inputs have changed. An input is a build's digest, or a repository of the catalog.

import { affects, type Changed } from '../../../base/core/changes.ts'
import type { BlobName } from '../../../base/core/lookup.ts'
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
