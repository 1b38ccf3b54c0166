// The public `NodeConfig` spreads some decisions over several fields, because its released fields cannot change their types. Only this
// module interprets those fields, which spec/architecture checks.

import type { NodeConfig, ResolveTags } from './config.ts'
import { type DiskLimits, diskLimits } from './disk-space.ts'

export type AccessMode = 'list' | 'credentials'

/** The keys `private` and `public`. */
export interface AccessPolicy {
  readonly mode: AccessMode
  /** The private registries and repository prefixes. Empty in any mode but `list`. */
  readonly listed: readonly string[]
  readonly publicRepositories: readonly string[]
  /** Any pod may pull an imported image. A list ignores this. */
  readonly sharesImports: boolean
  /** The clients that get a private image while its registry is down. A list has no exception for `hosts`. */
  readonly outageAudience: 'none' | 'hosts' | 'namespaces' | 'all'
}

/** One field for each such decision. */
export interface ResolvedConfig {
  readonly access: AccessPolicy
  /** `resolveTags` by registry, as far as it is configured. `*` covers the rest. */
  readonly tagModes: ReadonlyMap<string, ResolveTags>
  /** They apply to every feature, whichever ones are enabled. */
  readonly diskLimits: DiskLimits
}

/** The policy without `private`. */
export const unrestrictedAccess: AccessPolicy = {
  mode: 'list',
  listed: [],
  publicRepositories: [],
  sharesImports: false,
  outageAudience: 'none',
}

const results = new WeakMap<NodeConfig, ResolvedConfig>()

/** A configuration is immutable, so each one is resolved only once. */
export function resolveConfig(config: NodeConfig): ResolvedConfig {
  let result = results.get(config)
  if (result === undefined) {
    result = { access: accessOf(config), tagModes: tagModesOf(config), diskLimits: diskLimitsOf(config) }
    results.set(config, result)
  }
  return result
}

function accessOf({ private: names = [], public: exceptions }: NodeConfig): AccessPolicy {
  const { repositories = [], imports = false, duringOutage, outageNamespaces } = exceptions ?? {}
  const limitedAudience = outageNamespaces
    ? 'namespaces'
    : exceptions?.outageHosts && names === 'auto'
      ? 'hosts'
      : 'none'
  return {
    mode: names === 'auto' ? 'credentials' : 'list',
    listed: names === 'auto' ? [] : names,
    publicRepositories: repositories,
    sharesImports: imports,
    outageAudience: duringOutage ? 'all' : limitedAudience,
  }
}

function tagModesOf({ resolveTags = {}, currentTags = [] }: NodeConfig) {
  const modes = new Map<string, ResolveTags>(Object.entries(resolveTags))
  for (const key of currentTags) if (key === '*' || modes.has(key)) modes.set(key, 'current')
  return modes
}

/** A parsed configuration has the same value in all three places. A program that builds its own may set any of them. */
function diskLimitsOf({ keepUsed, prefetch, transfer }: NodeConfig): DiskLimits {
  return diskLimits(keepUsed?.evictionPercent ?? prefetch?.evictionPercent ?? transfer?.evictionPercent)
}

export const hasPrivateImages = ({ mode, listed }: AccessPolicy): boolean =>
  mode !== 'list' || listed.length > 0

/** Whether `public.duringOutage` opens private images to any pod or to their namespaces. */
export const hasOutageException = ({ outageAudience }: AccessPolicy): boolean =>
  outageAudience === 'namespaces' || outageAudience === 'all'
