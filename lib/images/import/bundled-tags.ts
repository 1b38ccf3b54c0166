/**
 * K0s, K3s and RKE2 load the bundles in their images directories at each start, before the kubelet. That resets the tags, and pods start
 * before Starling can move them back. The directories are not mounted, so the labels of those programs are the only source.
 */

import { parseJson } from '../../base/archive/documents.ts'
import { imageIdOf } from '../../base/archive/image-parts.ts'
import { imageLabels } from '../../base/core/image-labels.ts'
import type { ImageWriter, LabelledImage } from '../../base/core/image-writer.ts'
import { isObject } from '../../base/core/is-object.ts'
import type { Platform } from '../../base/core/platform.ts'
import { canonicalName } from '../../base/core/reference.ts'
import type { BundledTag } from './desired/bundles.ts'

/** A JSON object whose keys are the bundles. K0s removes it, with its pin, seconds after the last of them has changed or gone. */
const k0sLabel = 'io.k0sproject.ocibundle-paths'

/** Lists the tags among `names` that the node's distribution would restore. */
export async function bundledTags(
  writer: Pick<ImageWriter, 'images' | 'readSmall'>,
  names: readonly string[],
  host: Platform,
): Promise<BundledTag[]> {
  const images = await writer.images()
  const byName = Map.groupBy(images, ({ name }) => canonicalName(name))
  const byArchiveName = Map.groupBy(images, ({ archiveName = '' }) => canonicalName(archiveName))
  const found: BundledTag[] = []
  for (const name of names) {
    const tags = byName.get(name) ?? []
    // Once an import or a pull has moved the tag, only the aliases of the bundle's build show its origin.
    const aliases = tags.some(isFromArchive) ? [] : (byArchiveName.get(name) ?? [])
    const records = [...tags, ...aliases]
    const source = sourceOf(tags, records.filter(isFromArchive))
    if (source === undefined) continue
    const ids = await Array.fromAsync(records, ({ target }) => imageIdOf(target, host, writer.readSmall))
    found.push({ name, ...source, imageIds: [...new Set(ids.filter((id) => id !== undefined))] })
  }
  return found
}

const isFromArchive = ({ archiveName }: LabelledImage) => archiveName !== undefined

/** K3s and RKE2 also pin the images of a list, but do not pull a tag that exists. They clear their labels only when they start. */
function sourceOf(
  tags: readonly LabelledImage[],
  loaded: readonly LabelledImage[],
): Pick<BundledTag, 'distribution' | 'paths'> | undefined {
  const paths = tags.flatMap(({ labels }) => {
    const bundles = parseJson(Buffer.from(labels[k0sLabel] ?? ''))
    return labels[imageLabels.pinned] === 'pinned' && isObject(bundles) ? Object.keys(bundles) : []
  })
  if (paths.length > 0) return { distribution: 'k0s', paths }
  const distribution = (['k3s', 'rke2'] as const).find((one) =>
    loaded.some(({ labels }) => labels[`io.cattle.${one}.pinned`] === 'pinned'),
  )
  return distribution && { distribution, paths: [] }
}
