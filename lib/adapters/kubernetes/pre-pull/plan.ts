import { hash } from 'node:crypto'
import { StarlingError } from '../../../base/core/errors.ts'
import { type PrePullOptions, prePullManifest } from './manifest.ts'
import { isWindowsPod, placingResource } from './placement.ts'
import { type Fields, imagesOf, type Workload } from './workloads.ts'

/** Each workload costs one pod per node, and a node runs at most 110 pods by default. */
const maxWorkloads = 100
/** With its suffix, the name must fit into a label value of 63 characters. */
const maxBaseLength = 50
const hashLength = 8

export interface PrePullPlan {
  readonly manifests: readonly Fields[]
  /** The images that the manifests pull. */
  readonly images: ReadonlySet<string>
  readonly warnings: readonly string[]
}

/**
 * Plans one DaemonSet or Deployment per workload. Names do not depend on the images, so applying the plan for the next
 * release replaces the previous one.
 * @param wanted the images to pull; other values, such as placeholders, are omitted
 * @throws StarlingError USAGE if there are too many workloads
 */
export function planPrePull(
  workloads: readonly Workload[],
  wanted: ReadonlySet<string>,
  options: PrePullOptions,
): PrePullPlan {
  if (workloads.length > maxWorkloads) {
    throw new StarlingError(
      'USAGE',
      `found ${workloads.length} workloads, but the limit of --as-pods is ${maxWorkloads}`,
      {
        hint: 'each one needs a pod on every node, so pass only the workloads with large images',
      },
    )
  }
  const manifests: Fields[] = []
  const pulled = new Set<string>()
  const warnings: string[] = []
  const nameCounts = new Map<string, number>()
  for (const workload of workloads) {
    const images = imagesOf(workload.pod).filter(
      ({ image, pullPolicy }) => wanted.has(image) && pullPolicy !== 'Never',
    )
    if (images.length === 0 || isWindowsPod(workload.pod)) continue
    const base = baseName(workload.name)
    const key = `${workload.namespace ?? ''}/${base}`
    const count = (nameCounts.get(key) ?? 0) + 1
    nameCounts.set(key, count)
    const name = count === 1 ? `${base}-images` : `${base}-images-${count}`
    manifests.push(prePullManifest(name, workload, images, options))
    for (const { image } of images) pulled.add(image)
    const resource = placingResource(workload.pod, options)
    if (resource !== undefined) {
      warnings.push(`${name} will also run on nodes without ${resource}; add a nodeSelector to the workload`)
    }
  }
  return { manifests, images: pulled, warnings }
}

/** Converts a name to a DNS label. A shortened name ends in a hash, so that it stays distinct. */
function baseName(name: string): string {
  const label =
    name
      .toLowerCase()
      .match(/[a-z0-9]+/g)
      ?.join('-') ?? 'workload'
  if (label.length <= maxBaseLength) return label
  return `${label.slice(0, maxBaseLength - hashLength - 1)}-${hash('sha256', name).slice(0, hashLength)}`
}
