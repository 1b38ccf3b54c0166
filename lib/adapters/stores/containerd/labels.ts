import type { StoreBlob, StoreImage } from '../../../base/core/content-store.ts'
import { imageLabels, isFromArchive, sourcePrefix } from '../../../base/core/image-labels.ts'
import { importEndedLabel } from '../../../base/core/import-record.ts'
import { canonicalRegistry, isRegistryHost, type OfferFilter } from '../../../base/core/reference.ts'
import { sharedList } from '../../../base/core/shared-list.ts'
import { dockerNamespace } from '../../../base/core/store-view.ts'
import { nameAnnotations } from '../oci-layout/layout.ts'
import type { ImageMessage } from './protocol.ts'

const maxSources = 64

/**
 * Returns the sorted source registries from a blob's labels, which omit ports. Skips a registry if all its listed
 * repositories are excluded.
 */
function sourcesOf(labels: Readonly<Record<string, string>>, filter?: OfferFilter): string[] {
  const sources = new Set<string>()
  for (const [key, repositories] of Object.entries(labels)) {
    const host = key.startsWith(sourcePrefix) ? key.slice(sourcePrefix.length) : ''
    if (sources.size >= maxSources || !isRegistryHost(host)) continue
    const registry = canonicalRegistry(host)
    const isExcluded =
      filter?.excludesAny === true &&
      repositories.split(',').every((repository) => filter.excludes(registry, repository))
    if (!isExcluded) sources.add(registry)
  }
  return [...sources].sort()
}

/** Returns the sorted `registry/repository` names from a blob's labels, without ports. */
function repositoriesOf(labels: Readonly<Record<string, string>>): readonly string[] {
  const named = Object.entries(labels).filter(([key]) => key.startsWith(sourcePrefix))
  if (named.length === 0) return []
  const repositories = named.flatMap(([key, names]) => {
    // Containerd omits the brackets of an IPv6 address.
    const host = key.slice(sourcePrefix.length).replace(/^[^[]*:.*:.*/, '[$&]')
    return isRegistryHost(host) ? names.split(',').map((name) => `${canonicalRegistry(host)}/${name}`) : []
  })
  return [...new Set(repositories)].sort()
}

export type BlobLabels = Pick<StoreBlob, 'sources' | 'repositories' | 'isUnsourcedInDocker'>

/** Merges the sources in one namespace's labels with those already found in other namespaces. */
export function originOf(
  namespace: string,
  labels: Readonly<Record<string, string>>,
  others: BlobLabels | undefined,
  filter?: OfferFilter,
): BlobLabels {
  const own = repositoriesOf(labels)
  const repositories = mergeSources(own, others?.repositories ?? [])
  const isUnsourcedInDocker = namespace === dockerNamespace ? own.length === 0 : others?.isUnsourcedInDocker
  return {
    sources: sharedList(mergeSources(sourcesOf(labels, filter), others?.sources ?? [])),
    ...(repositories.length === 0 ? {} : { repositories: sharedList(repositories) }),
    ...(isUnsourcedInDocker && { isUnsourcedInDocker }),
  }
}

/** Returns the sorted union of two sorted lists. */
export function mergeSources(a: readonly string[], b: readonly string[]): readonly string[] {
  if (b.length === 0) return a
  return a.length === 0 ? b : [...new Set([...a, ...b])].sort()
}

/**
 * Tells imports from pinned pulls. A reference list is no import, because it copies images that other nodes pulled. K3s and RKE2 pin
 * the images of archives and of lists alike, and drop the pin with the file. Only an archive's index puts a name annotation on the target.
 */
export function provenanceOf(
  namespace: string,
  { name, labels, target }: ImageMessage,
): Pick<StoreImage, 'imported' | 'pulled' | 'isImportEnded' | 'importer'> {
  const file = labels[imageLabels.importedFrom]
  // `repository@digest` outlasts a removed import if another tag names the image, so only its pin shows that it is one itself.
  const isAlias = /\/[^:]+@/.test(name) && !(imageLabels.ownPin in labels)
  if (file !== undefined && file !== '')
    return isFromArchive(labels) && !isAlias ? { imported: true, importer: 'starling' } : {}
  if (importEndedLabel in labels) return { pulled: true, isImportEnded: true }
  // Docker keeps the annotation when it pushes the image, so only the source labels can tell.
  if (namespace === dockerNamespace) return {}
  const isPinnedByK3s = ['k3s', 'rke2'].some((name) => labels[`io.cattle.${name}.pinned`] === 'pinned')
  if (Object.values(nameAnnotations).some((key) => target?.annotations?.[key] !== undefined))
    return { imported: true, ...(isPinnedByK3s && { importer: 'k3s' }) }
  return isPinnedByK3s ? { pulled: true } : {}
}
