import type { OpsClient } from '../../adapters/ops-client/client.ts'
import { advice } from '../../base/core/advice.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { ImageView } from '../../base/core/ops-view.ts'
import { isOutranked, unlistedReasons } from '../../base/core/outage-readiness.ts'
import { parseReference, type Reference, tryParseReference } from '../../base/core/reference.ts'
import { readManifests } from '../../images/spread/manifest-files.ts'
import { manifestImages, type ScanOptions } from '../../images/spread/manifest-images.ts'
import type { CliContext } from './context.ts'
import { fetchImagePages, fetchOutageReadiness } from './lists.ts'
import { warnOnce } from './output.ts'
import { warnOfSkipped } from './spread-images.ts'

/** The field of `ImageView` that selects an image. */
type Use = 'inUse' | 'running'

/** Reads lists of images, or finds them in Kubernetes manifests. @throws StarlingError USAGE */
export async function listedImages(
  paths: readonly string[],
  context: CliContext,
  { stdin, ...options }: ScanOptions & { readonly stdin?: AsyncIterable<Uint8Array> | undefined } = {},
): Promise<Reference[]> {
  const found = manifestImages(await readManifests(paths, { stdin, recursive: true }), options)
  warnOfSkipped(found, context)
  if (found.images.length > 0) return found.images.map(({ image }) => parseReference(image))
  throw new StarlingError('USAGE', '--filename names no image', {
    hint: 'pass one image per line, or Kubernetes manifests',
  })
}

/**
 * Warns about the images that are not shared. `inUse` includes those without a holder, so that the export reports them as missing.
 * Whether they still run is unknown.
 * @throws StarlingError NOT_FOUND, OPS_UNAVAILABLE
 */
export async function imagesInUse(
  node: OpsClient,
  context: Pick<CliContext, 'note'>,
  use: Use = 'inUse',
): Promise<Reference[]> {
  const references = referencesInUse((await fetchImagePages(node)).items, use)
  const outage = await fetchOutageReadiness(node)
  const omitted: string[] = []
  for (const { reference, reason, fix } of outage?.notReady ?? []) {
    const lost = reason === 'no-holder' && use === 'inUse' ? tryParseReference(reference) : undefined
    if (lost !== undefined) references.push(lost)
    else if (unlistedReasons.some((unlisted) => unlisted === reason)) omitted.push(`${reference}; ${fix}`)
  }
  warnOnce(context, 'omitted, because no node shares them', omitted)
  if (outage === undefined || outage.unreportedNodes)
    context.note('warning: the export may omit the images of unresponsive nodes')
  if (references.length > 0) return references.flatMap(withHubSpellings)
  throw new StarlingError('NOT_FOUND', 'no image is known to be in use', {
    hint: `pass a list or manifests with --filename, or ${advice.set({ 'keepUsed.enabled': true })}`,
  })
}

/** Neither the catalog nor a kept copy records which name of Docker Hub a pod has used, and CRI distinguishes these two. */
function withHubSpellings(reference: Reference): Reference[] {
  if (reference.registry !== 'docker.io') return [reference]
  return [reference, { ...reference, spelling: `registry-1.docker.io/${reference.repository}` }]
}

/**
 * Names each build in use by its tag and its digest, because a pod may use either. The first build of a tag is the one that a pull
 * would get without the registry, or else the one that was used last.
 */
export function referencesInUse(images: readonly ImageView[], use: Use = 'inUse'): Reference[] {
  const isOutdated = ({ withoutRegistry }: ImageView) => Number(isOutranked(withoutRegistry))
  const lastUse = ({ kept }: ImageView) => kept?.lastUsedAt ?? ''
  return images
    .filter((image) => image[use])
    .sort(
      (a, b) =>
        a.reference.localeCompare(b.reference) ||
        isOutdated(a) - isOutdated(b) ||
        lastUse(b).localeCompare(lastUse(a)),
    )
    .map(({ registry, repository, tag, digest }) =>
      parseReference(`${registry}/${repository}${tag && `:${tag}`}@${digest}`),
    )
}
