import { isMirrored } from '../base/core/cluster.ts'
import { complete } from '../base/core/compose.ts'
import type { PeerRpc } from '../base/core/messaging.ts'
import type { TagRules } from '../base/core/settings.ts'
import { hostPlatform } from '../base/system/host-platform.ts'
import { createImageAccess } from '../mirror/access/service.ts'
import { MachineTags } from '../mirror/tags/machine-tags.ts'
import { originalNamesIn } from '../mirror/tags/original-names.ts'
import { TagSource } from '../mirror/tags/tag-source.ts'
import type { ManifestReader } from '../mirror/wiring/manifest-reader.ts'
import type { PeerNetwork, PeerNetworkOptions } from '../mirror/wiring/peer-network-parts.ts'
import { createTags, mayBeInUse } from './tags.ts'

interface Parts extends Pick<PeerNetwork, 'catalog' | 'membership' | 'quarantine' | 'store'> {
  readonly rpc: PeerRpc
  readonly manifests: ManifestReader
}

/** Creates the services behind a pull's first request, which decide on access to the image and resolve its tag. */
export function createImageNames(options: PeerNetworkOptions, parts: Parts) {
  const { config, settings, registryClient: client, upstream, clock, rng, log } = options
  const { catalog, membership, manifests, quarantine, rpc, store } = parts
  const tagRules = (registry: string): TagRules =>
    settings.current().tagRules?.(registry) ?? { resolve: true, disputed: 'refuse' }
  const machineTags = new MachineTags({ catalog, membership, read: manifests.read, machine: hostPlatform() })
  const tagSource = new TagSource({
    catalog,
    machineTags,
    quarantine,
    clock,
    probe: ({ registry, repository, tag }) => client.probeAccess(registry, repository, tag),
  })
  const rules = () => settings.current().access ?? config.access
  const imageAccess = createImageAccess(
    complete({
      isDeclared: (registry): boolean => tags.declarations.has(registry),
      isInUse: (image) => mayBeInUse(catalog, rules(), image),
      config,
      rpc,
      membership,
      catalog,
      clock,
      rng,
      client,
      upstream,
      settings: rules,
      mirrors: () => settings.current().mirrors,
      originalsOf: originalNamesIn(catalog, tagRules),
      readLocal: manifests.readLocal,
      parentsOf: async (digest) => store.manifestParents?.(digest) ?? [],
      log: log.child({ part: 'registry' }),
    }),
  )
  const tags = createTags(
    options,
    complete(parts, {
      machineTags,
      tagRules,
      imageAccess,
      isMirrored: (registry) => isMirrored(settings.current().mirrors, registry),
    }),
  )
  return { tagRules, machineTags, tagSource, imageAccess, tags }
}
