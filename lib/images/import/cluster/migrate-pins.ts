// Converts the imports of version 0.6.0, which recorded no size in a pin, pinned the tag too, and let a pull move that tag.

import { type Build, buildFor } from '../../../base/archive/import-entries.ts'
import { targetOf } from '../../../base/archive/plan-images.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { diskLimits } from '../../../base/core/disk-space.ts'
import { imageLabels } from '../../../base/core/image-labels.ts'
import type { ImageWriter, LabelledImage } from '../../../base/core/image-writer.ts'
import { pluginSource } from '../../../base/core/import-record.ts'
import { bestFor, formatPlatform, type Platform } from '../../../base/core/platform.ts'
import { formatReference, parseReference } from '../../../base/core/reference.ts'
import { inTransaction } from '../../copies/writer.ts'
import { recordOf } from '../name-plan.ts'
import { unpinning } from '../plan.ts'
import { contentOf, pinOf, pinsOf, unpinBuild } from './pins.ts'
import { sizeOfContent } from './stage.ts'

const sizelessPins = (images: readonly LabelledImage[]) =>
  images.flatMap((image) =>
    recordOf(image)?.sizeBytes === undefined
      ? (pinOf(image, { sizeBytes: 0, maxDiskPercent: diskLimits().admit }) ?? [])
      : [],
  )

/** A later import of the same name has converted only the pin, so the tags are searched separately. */
function pinnedTags(images: readonly LabelledImage[]): LabelledImage[] {
  const imported = new Set(images.map((image) => recordOf(image)?.name))
  return images.filter(
    ({ name, labels }) =>
      imported.has(name) && imageLabels.ownPin in labels && labels[imageLabels.importedFrom] === pluginSource,
  )
}

export const needsMigration = (images: readonly LabelledImage[]): boolean =>
  sizelessPins(images).length + pinnedTags(images).length > 0

/**
 * Needs the import lock, and can resume after an interruption. A build whose tag has moved on stays pinned by its digest, because an import
 * of the tag would take it back.
 * @param isDeclared whether the node has an entry for a name, which then decides on its tag
 */
export async function migratePins(
  writer: ImageWriter,
  host: Platform,
  isDeclared: (name: string) => boolean,
): Promise<void> {
  const images = await writer.images()
  for (const old of sizelessPins(images)) {
    const tagged = images.find(({ name }) => name === old.name)?.target
    const isSuperseded = !isDeclared(old.name) && (await hasMoved(old, tagged, writer, host))
    const byDigest = formatReference({ ...parseReference(old.name), tag: undefined, digest: old.digest })
    const content = await contentOf(old, writer, host)
    const sizeBytes = content === undefined ? 0 : await sizeOfContent(content, writer)
    const pin = { ...old, sizeBytes, name: isSuperseded ? byDigest : old.name }
    const target = await targetOf(old.digest, writer)
    if (target !== undefined)
      await inTransaction(writer, (transaction) => transaction.publish(new Map(), pinsOf(pin, target)))
    if (isSuperseded || target === undefined) await unpinBuild(writer, old)
  }
  const converted = await writer.images()
  for (const { name } of pinnedTags(converted)) await writer.labelImage(name, unpinning(name, converted))
}

/** Whether a tag no longer gives this node's pods the build. The tag may be an index that joins the name's platforms. */
async function hasMoved(build: Build, tagged: Digest | undefined, writer: ImageWriter, host: Platform) {
  const isTag = parseReference(build.name).tag !== undefined
  if (!isTag || tagged === build.digest || !buildFor([build], formatPlatform(host))) return false
  // The kubelet deletes the tag only after it has left the pinned build.
  if (tagged === undefined) return true
  const idOf = async (digest: Digest) =>
    bestFor((await contentOf({ digest }, writer, host))?.images ?? [], host)?.config ?? digest
  return (await idOf(tagged)) !== (await idOf(build.digest))
}
