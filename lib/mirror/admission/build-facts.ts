import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { tagCheckMs } from '../../adapters/upstream/tag-check.ts'
import { type CatalogService, isInCluster, type TagName } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { isUnderPrefix } from '../../base/core/prefixes.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import { within } from '../../base/system/within.ts'
import type { OpenImages } from '../access/open-images.ts'
import { imageAccess } from '../access/rules/image-access.ts'
import { byDigest } from '../access/verdict.ts'
import type { RequestedPart } from '../tags/pull-records.ts'
import type { PublicBasis } from './facts.ts'

export interface BuildSources {
  readonly catalog: CatalogService
  readonly client: Pick<RegistryClient, 'requestManifest' | 'blobAccess'>
  readonly images: Pick<OpenImages, 'accessOf'>
  readonly rules: () => AccessSettings
}

/** The facts about a tag's builds that come from the access rules and the registry. `TagFactsOptions` defines them. */
export function buildFacts({ catalog, client, images, rules }: BuildSources) {
  const isUnrestricted = (name: TagName) => imageAccess(rules(), name).reason === 'unrestricted'

  function publicBy(name: TagName, digest: Digest): PublicBasis | undefined {
    const { reason } = images.accessOf(byDigest(name, digest))
    if (reason === 'public-import') return 'import'
    if (isUnderPrefix(rules().publicRepositories, name.registry, name.repository)) return 'setting'
    return reason === 'public' ? 'served' : undefined
  }

  /** A manifest needs GET, because Docker Hub's quota spares HEAD. A slow registry counts as available. */
  async function isUnavailable(part: RequestedPart, ignoresPause: boolean): Promise<boolean> {
    const { registry, repository, digest } = part
    if (isInCluster(catalog, registry, digest)) return false
    const request = part.isManifest
      ? client
          .requestManifest(registry, { repository, reference: digest, method: 'GET', ignoresPause })
          .then((responses) => responses.at(-1)?.status !== 200)
      : client.blobAccess(part, { ignoresPause }).then(({ access }) => access !== 'serves')
    return within(tagCheckMs, request).catch(() => false)
  }

  return { isUnrestricted, publicBy, isUnavailable }
}
