import { StarlingError } from '../core/errors.ts'
import { parseReference, type Reference } from '../core/reference.ts'
import { parseImageList, readListFile, referencesInUse } from '../export/image-list.ts'
import type { OpsClient } from '../ops/client.ts'
import { parseManifests } from '../spread/manifest-files.ts'
import { manifestImages } from '../spread/manifest-images.ts'
import type { CliContext } from './context.ts'
import { fetchImagePages } from './lists.ts'
import { printable } from './output.ts'

/** Reads a list of images, or finds them in Kubernetes manifests. @throws StarlingError USAGE */
export async function listedImages(path: string, context: CliContext): Promise<Reference[]> {
  const { file, text } = await readListFile(path)
  const references = parseImageList(text, file) ?? imagesOfManifests(text, file, context)
  if (references.length > 0) return references
  throw new StarlingError('USAGE', 'the file names no image', {
    hint: 'pass one image per line, or Kubernetes manifests',
    position: { file },
  })
}

function imagesOfManifests(text: string, file: string, context: CliContext): Reference[] {
  const { images, skipped } = manifestImages(parseManifests(text, file))
  for (const { image, source, reason } of skipped)
    context.note(printable(`warning: ${source}: skipped ${JSON.stringify(image)}: ${reason}`))
  return images.map(({ image }) => parseReference(image))
}

/** @throws StarlingError NOT_FOUND, OPS_UNAVAILABLE */
export async function imagesInUse(node: OpsClient): Promise<Reference[]> {
  const references = referencesInUse((await fetchImagePages(node)).items)
  if (references.length > 0) return references
  throw new StarlingError('NOT_FOUND', 'no image is known to be in use', {
    hint: 'enable keepUsed, or pass a list or manifests with --filename',
  })
}
