// A repair handles builds (digests), but `status` counts image names. This file converts a repair's builds into those names, so that
// all commands report the same number of images.

import type { ImageView } from '../../../../base/core/ops-view.ts'
import { type ImageOutlook, outageReadiness } from '../../../../base/core/outage-readiness.ts'
import { nameOf } from './pod-images.ts'
import type { IncompleteImage } from './queue.ts'

export interface ImageCount {
  /** The names that `status` counts as images in use. */
  readonly names: readonly string[]
  /** The builds that it does not count: those that a new node needs before Starling runs, and earlier builds of a complete tag. */
  readonly otherBuilds: readonly string[]
}

/**
 * Marks an image that the repair's survey has found incomplete. The survey overrides the node's own report, because a node that has
 * just started does not know yet which images are in use or lack layers.
 */
const asIncomplete = ({ reference, withoutRegistry }: ImageOutlook): ImageOutlook => ({
  reference,
  inUse: true,
  withoutRegistry: { ...withoutRegistry, pullable: false, reason: 'incomplete', detail: '' },
})

/** @param listed a node's list of the cluster's images. A build that it lacks counts under its pod's name for it. */
export function countImages(builds: readonly IncompleteImage[], listed: readonly ImageView[]): ImageCount {
  const rowsByBuild = Map.groupBy(listed, (row) => `${row.registry}/${row.repository}@${row.digest}`)
  const surveyed = builds.map((image) => ({
    image,
    rows: rowsByBuild.get(image.build) ?? [{ reference: nameOf(image) }],
  }))
  const replaced = new Set<ImageOutlook>(surveyed.flatMap(({ rows }) => rows))
  const outlooks = [...[...replaced].map(asIncomplete), ...listed.filter((row) => !replaced.has(row))]
  const notReady = new Set(outageReadiness(outlooks).notReady.map(({ reference }) => reference))
  const isCounted = ({ reference }: ImageOutlook) => notReady.has(reference)
  return {
    names: [...new Set([...replaced].filter(isCounted).map(({ reference }) => reference))],
    otherBuilds: surveyed.flatMap(({ image, rows }) => (rows.some(isCounted) ? [] : nameOf(image))),
  }
}
