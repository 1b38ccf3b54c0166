import type { OpsClient } from '../../adapters/ops-client/client.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { unlistedReasons } from '../../base/core/outage-readiness.ts'
import { parseReference, type Reference, tryParseReference } from '../../base/core/reference.ts'
import { parseImageList, readListFile, referencesInUse } from '../../images/export/image-list.ts'
import { parseManifests } from '../../images/spread/manifest-files.ts'
import { manifestImages } from '../../images/spread/manifest-images.ts'
import type { CliContext } from './context.ts'
import { fetchImagePages, fetchOutageReadiness } from './lists.ts'
import { printable } from './output.ts'

/** Reads a list of images, or finds them in Kubernetes manifests. @throws StarlingError USAGE */
export async function listedImages(
  path: string,
  context: CliContext,
  input?: AsyncIterable<Uint8Array>,
): Promise<Reference[]> {
  const { file, text } = await readListFile(path, input)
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

/**
 * Includes the images without a holder, so that the export reports them as missing. Warns about those that are not shared.
 * @throws StarlingError NOT_FOUND, OPS_UNAVAILABLE
 */
export async function imagesInUse(node: OpsClient, context: Pick<CliContext, 'note'>): Promise<Reference[]> {
  const references = referencesInUse((await fetchImagePages(node)).items)
  const outage = await fetchOutageReadiness(node)
  for (const { reference, reason, fix } of outage?.notReady ?? []) {
    const lost = reason === 'no-holder' ? tryParseReference(reference) : undefined
    if (lost !== undefined) references.push(lost)
    else if (unlistedReasons.some((unlisted) => unlisted === reason))
      context.note(printable(`warning: --in-use omits ${reference}, which is not shared; ${fix}`))
  }
  if (outage === undefined || outage.unreportedNodes)
    context.note('warning: --in-use may omit the images of older or unresponsive nodes')
  if (references.length > 0) return references
  throw new StarlingError('NOT_FOUND', 'no image is known to be in use', {
    hint: 'enable keepUsed, or pass a list or manifests with --filename',
  })
}
