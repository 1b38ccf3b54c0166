import { type CatalogService, isInCluster } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { RequestAccess } from '../access/request-access.ts'

export interface RegistryOfDigestOptions {
  readonly catalog: Pick<
    CatalogService,
    'registries' | 'hasLocal' | 'findHolders' | 'localAncestors' | 'localRepositories' | 'tags'
  >
  readonly access: Pick<RequestAccess, 'guards' | 'isPrivate'>
  /** The original repositories that a rewritten name may stand for. */
  readonly originalsOf: (registry: string, asked: string) => readonly string[]
}

/**
 * Chooses the registry for a request by digest without `?ns=`, such as a snapshotter's read of a mounted layer. The repository's name
 * cannot decide, because any node may pull the same name from a second registry while the container runs.
 *
 * A private repository is chosen only if this node has pulled an image with that digest from it. Otherwise, a pod could read its layers
 * through a public image of the same name that lists their digests.
 *
 * @returns undefined if only the repository's name can identify the registry
 */
export function registryOfDigest(
  asked: string,
  digest: Digest,
  { catalog, access, originalsOf }: RegistryOfDigestOptions,
): string | undefined {
  const registries = catalog.registries()
  const ancestors = catalog.localAncestors(digest)
  const pulledHere = registries.filter((registry) => {
    const owners = ancestors.flatMap((ancestor) => catalog.localRepositories(registry, ancestor))
    return owners.length > 0 && [asked, ...originalsOf(registry, asked)].some((name) => owners.includes(name))
  })
  const held = [...new Set([...pulledHere, ...registries])].filter((registry) =>
    isInCluster(catalog, registry, digest),
  )
  // In a registry with private images, the holder may have the digest only under another, private repository.
  const isPublic = (registry: string) => !access.isPrivate(registry, asked)
  const hasRepository = (registry: string) =>
    pulledHere.includes(registry) || catalog.tags(registry, asked).length > 0
  return (
    held.find((registry) => !access.guards(registry)) ??
    held.find((registry) => hasRepository(registry) && isPublic(registry)) ??
    pulledHere[0] ??
    held.find(isPublic)
  )
}
