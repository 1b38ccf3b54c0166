// The second phase of a cluster import, which moves a tag on one node.

import { parseDescriptor, parseEntries, parseJson } from '../../archive/documents.ts'
import { planImages, targetOf } from '../../archive/plan-images.ts'
import type { Digest } from '../../core/digest.ts'
import { StarlingError } from '../../core/errors.ts'
import { imageLabels, pinnedLabels } from '../../core/image-labels.ts'
import type { ImageTarget, ImageWriter, NewImage } from '../../core/image-writer.ts'
import type { ImportRecord } from '../../core/import-record.ts'
import { readPlatform } from '../../core/platform.ts'
import { formatReference, parseReference } from '../../core/reference.ts'
import { recordOf } from '../name-plan.ts'
import { unpinning } from '../plan.ts'
import { hostPlatform } from '../platform.ts'
import { relatedNames, releaseReplaced } from '../stored-names.ts'
import { overlaps } from './placement.ts'
import { inTransaction, platformsOf, pluginSource } from './stage.ts'

/**
 * A holder pins its staged copy under the real name. Any other node drops an outdated tag, so that its next pod pulls the new
 * build. Builds of the same name for other platforms stay. The caller must hold the import lock.
 * @throws StarlingError USAGE if a later import has reached this node, ARCHIVE_INVALID, STORE_UNAVAILABLE
 */
export async function commitBuild(
  writer: ImageWriter,
  target: ImageTarget,
  record: ImportRecord,
  isHolder: boolean,
): Promise<void> {
  const { name, platforms } = record
  const before = await relatedNames(writer, [name])
  const pins = before.filter((image) => recordOf(image)?.name === name)
  const replaced = pins.filter((image) => overlaps(recordOf(image)?.platforms ?? [], platforms))
  if (replaced.some((image) => (recordOf(image)?.importedMs ?? 0) > record.importedMs))
    throw new StarlingError('USAGE', `a later import of ${name} has already reached this node`)
  const kept = pins
    .filter((image) => !replaced.includes(image))
    .map((image) => ({ name, digest: image.target }))
  const publish = (root: ImageTarget, ...more: NewImage[]) =>
    inTransaction(writer, async (transaction) => {
      const options = {
        path: pluginSource,
        writer,
        hostPlatform: hostPlatform(),
        others: { older: kept, newer: [] },
      }
      const plan = await planImages([{ name, target: root }], transaction, { ...options, platform: 'all' })
      await transaction.publish(plan.blobs, [...more, ...plan.images])
    })

  const obsolete = new Set(replaced.map((image) => image.name))
  const tagged = before.find((image) => image.name === name)
  if (isHolder) {
    const pin = pinOf(target, record)
    await publish(target, pin)
    obsolete.delete(pin.name)
  } else if (tagged?.target === target.digest) {
    if (replaced.length > 0) await writer.labelImage(name, unpinning(name, before))
  } else if (tagged !== undefined && overlaps(await listedPlatforms(writer, tagged.target), platforms)) {
    // An import for other platforms would otherwise carry the outdated build over.
    await writer.removeImages([name])
    const other = kept[0] && (await targetOf(kept[0].digest, writer))
    if (other !== undefined) await publish(other)
  }
  await writer.removeImages([...obsolete])
  await releaseReplaced(writer, name, before)
}

function pinOf(target: ImageTarget, record: ImportRecord): NewImage {
  const reference = parseReference(record.name)
  const name = formatReference({
    ...reference,
    tag: reference.tag ?? 'starling-pinned',
    digest: target.digest,
  })
  return {
    name,
    target,
    labels: { ...pinnedLabels(pluginSource), [imageLabels.importRecord]: JSON.stringify(record) },
  }
}

/** The platforms for which peers would resolve a tag to this target, even if this node lacks their layers. */
async function listedPlatforms(writer: ImageWriter, digest: Digest): Promise<string[]> {
  const read = async (of: Digest | undefined) => {
    const bytes = of && (await writer.readSmall(of))
    return ((bytes && parseJson(bytes)) ?? {}) as Record<string, unknown>
  }
  const { manifests, config } = await read(digest)
  if (Array.isArray(manifests)) return platformsOf(parseEntries(manifests))
  return platformsOf([{ platform: readPlatform(await read(parseDescriptor(config)?.digest)) }])
}
