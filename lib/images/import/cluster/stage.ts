/**
 * The receiving node stores an archive under temporary names by digest. No tag changes before the import is accepted, so a refused or
 * cancelled one is undone by deleting those names.
 */

import type { ImageContent } from '../../../base/archive/image-content.ts'
import { platformsOf, sourceOf } from '../../../base/archive/import-entries.ts'
import { type planImages, usableContent } from '../../../base/archive/plan-images.ts'
import { readRegistries } from '../../../base/config/config-files.ts'
import { isShareable } from '../../../base/core/cluster.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { DiskUsage } from '../../../base/core/disk-space.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { expiring, expiryLabel, imageLabels, pinnedLabels } from '../../../base/core/image-labels.ts'
import type { ImageWriter, ImportTransaction, Labels, NewImage } from '../../../base/core/image-writer.ts'
import { pluginSource, stagedTagPrefix as tagPrefix } from '../../../base/core/import-record.ts'
import {
  canonicalName,
  formatReference,
  parseReference,
  parseStoredName,
} from '../../../base/core/reference.ts'
import { limitStreams } from '../../copies/disk-guard.ts'
import type { NewBuild } from '../desired/placement.ts'
import { stagedTag } from '../name-plan.ts'
import { notSharedError } from '../sharing.ts'

/**
 * Returns a replacement for `planImages` that stages an archive's images, and adds them to `builds`.
 * @param id identifies one run of the plugin
 */
export function stagingPlan(config: NodeConfig, id: string, builds: NewBuild[]): typeof planImages {
  return async (roots, transaction, planOptions) => {
    const blobs = new Map<Digest, Labels>()
    const images: NewImage[] = []
    for (const root of roots) {
      const [name, target] = [canonicalName(root.name), root.target]
      const content = await usableContent(root, transaction, planOptions)
      for (const [digest, labels] of content.blobs) blobs.set(digest, labels)
      const build = {
        name,
        digest: target.digest,
        platforms: platformsOf(content.images),
        sizeBytes: await sizeOfContent(content, transaction),
        ...(await carrierOf(name, config)),
        ...(name !== root.name && { spellings: [root.name] }),
      }
      const tag = stagedTag(name, id)
      builds.push(build)
      images.push({ name: formatReference({ ...sourceOf(build), tag }), target, labels: stagedLabels() })
    }
    return { blobs, images }
  }
}

/** Returns a writer that fails with DISK_FULL before its blobs raise the disk usage too far. A failed transaction removes them. */
export function withinDiskLimit(
  writer: ImageWriter,
  node: string,
  disk: () => Promise<DiskUsage | undefined>,
  maxDiskPercent: number,
): ImageWriter {
  const error = () =>
    new StarlingError(
      'DISK_FULL',
      `the archive would raise disk usage on ${node} above ${maxDiskPercent}%, so nothing was imported`,
      { hint: 'free disk space, select another node with --node, or raise --max-disk' },
    )
  const limited = limitStreams(disk, maxDiskPercent, error)
  return {
    ...writer,
    async begin() {
      const transaction = await writer.begin()
      return {
        addBlob: (source) => transaction.addBlob(limited(source)),
        sizeOf: (digest) => transaction.sizeOf(digest),
        readSmall: (digest) => transaction.readSmall(digest),
        publish: (blobs, images) => transaction.publish(blobs, images),
        close: () => transaction.close(),
      }
    },
  }
}

/** Deletes the names that this run has staged, and the expired ones of other runs. */
export async function discardStaged(writer: ImageWriter, id: string): Promise<void> {
  const obsolete = (await writer.images()).filter(({ name, labels }) => {
    const tag = parseStoredName(name)?.tag ?? ''
    const isExpired = Date.parse(labels[expiryLabel] ?? '') < Date.now()
    return tag.startsWith(isExpired ? tagPrefix : `${tagPrefix}${id}-`)
  })
  await writer.removeImages(obsolete.map(({ name }) => name))
}

function stagedLabels(): Labels {
  // Without Starling's own mark, this pin does not keep the aliases of the image pinned.
  const { [imageLabels.ownPin]: _, ...labels } = pinnedLabels(pluginSource)
  // If the plugin is killed, containerd 2 deletes the name. On 1.x, the next import does.
  return { ...labels, ...expiring(Date.now()) }
}

export async function sizeOfContent(
  { blobs }: ImageContent,
  store: Pick<ImportTransaction, 'sizeOf'>,
): Promise<number> {
  let sizeBytes = 0
  for (const digest of blobs.keys()) sizeBytes += (await store.sizeOf(digest)) ?? 0
  return sizeBytes
}

/**
 * No pod has to pull an image that every node holds, so a `localhost` image can travel under a mirrored registry's name.
 * @throws StarlingError USAGE if peers would not serve the image
 */
export async function carrierOf(name: string, config: NodeConfig): Promise<Pick<NewBuild, 'via'>> {
  const { mirrors } = await readRegistries(config)
  const isLocal = !isShareable(parseReference(name).registry)
  const via = `${mirrors.names[0] ?? 'docker.io'}/starling-import/localhost`
  const error = notSharedError(isLocal ? via : name, config, mirrors)
  if (error !== undefined) throw error
  return isLocal ? { via } : {}
}
