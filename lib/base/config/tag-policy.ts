import { hasPrivateImages } from '../core/access-policy.ts'
import { advice } from '../core/advice.ts'
import type { ByRegistry, NodeConfig, ResolveTags } from '../core/config.ts'
import { type HostsSnapshot, unknownHosts } from '../core/hosts-snapshot.ts'
import { OfferFilter } from '../core/reference.ts'
import type { AccessSettings, TagRules } from '../core/settings.ts'
import { someOf } from '../core/some-of.ts'
import { mirrorUrl } from './mirror-url.ts'
import { compileReferencePattern } from './reference-pattern.ts'
import type { RegistriesPlan } from './registries-file.ts'
import type { Rewrite } from './rewrite.ts'
import { originalNames, rewritesOfMirror } from './rewritten-names.ts'

/** Decides which images are shared: others are neither announced nor served. */
export function offerFilter({ excludeReferences, shareLatest }: NodeConfig): OfferFilter {
  return new OfferFilter({ excluded: excludeReferences.map(compileReferencePattern), shareLatest })
}

/** A host may have the name of an inherited property, such as `constructor`. */
function valueFor<T>(values: ByRegistry<T>, registry: string): T {
  return Object.hasOwn(values, registry) ? (values[registry] as T) : values['*']
}

/** `resolveTags` for a registry. */
export function resolveTagsOf(config: NodeConfig, registry: string): ResolveTags {
  return valueFor(config.tagModes, registry)
}

/** Returns the rules for resolving each registry's tags. */
export function tagRules(
  config: NodeConfig,
  plan: RegistriesPlan,
  hosts: () => HostsSnapshot,
): (registry: string) => TagRules {
  const { disputedTags } = config
  const own = mirrorUrl(config.registry.listen)
  const hasNoFallback = (registry: string) =>
    resolveTagsOf(config, registry) === 'current' || hosts().hasNoUpstream(registry)
  return (registry) => ({
    ...originalsOf(rewritesOfMirror(plan, registry, own)),
    resolve: resolveTagsOf(config, registry),
    disputed:
      disputedTags === 'majority' || (disputedTags === 'auto' && hasNoFallback(registry))
        ? 'majority'
        : 'refuse',
  })
}

function originalsOf(rewrites: readonly Rewrite[] | undefined): Pick<TagRules, 'originals'> {
  return rewrites === undefined ? {} : { originals: (...names) => originalNames(rewrites, ...names) }
}

export function accessSettings(config: NodeConfig, hosts: () => HostsSnapshot): AccessSettings {
  return {
    ...config.access,
    ...(config.keepUsed && { keepUsed: config.keepUsed }),
    hasNoUpstream: (registry) => hosts().hasNoUpstream(registry),
    hasSecondEntry: (registry) => hosts().hasSecondEntry(registry),
    hasEmbeddedMirror: (registry) => hosts().hasEmbeddedMirror(registry),
  }
}

/** Warns of `public.duringOutage: true` without `resolveTags: current`, whose second entry shows that containerd has failed. */
export function outageWarnings(
  config: NodeConfig,
  { mirrors }: RegistriesPlan,
  hosts = unknownHosts,
): string[] {
  if (config.access.outageAudience !== 'all' || !hasPrivateImages(config.access)) return []
  const registries = new Set([...mirrors.names, ...(mirrors.wildcard ? Object.keys(config.tagModes) : [])])
  const affected = [...registries].filter(
    (registry) => resolveTagsOf(config, registry) !== 'current' && !hosts.hasNoUpstream(registry),
  )
  if (affected.length === 0) return []
  return [
    `public.duringOutage: true has no effect for ${someOf(affected)}, because resolveTags is not current; unless containerd has no endpoint for such a registry, ${advice.set({ resolveTags: 'current' })}`,
  ]
}

/** Returns whether shared downloads are enabled for each registry. */
export function flightRules({ flights }: NodeConfig): (registry: string) => boolean {
  return (registry) => valueFor(flights, registry)
}
