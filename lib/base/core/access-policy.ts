export type AccessMode = 'list' | 'credentials'

/** The keys `private` and `public`. */
export interface AccessPolicy {
  readonly mode: AccessMode
  /** The private registries and repository prefixes. Empty in any mode but `list`. */
  readonly listed: readonly string[]
  readonly publicRepositories: readonly string[]
  /** Any pod may pull an imported image. A list ignores this. */
  readonly sharesImports: boolean
  /** The clients that get a private image while its registry is down. */
  readonly outageAudience: 'none' | 'namespaces' | 'all'
}

/** The policy of `private: []`. */
export const unrestrictedAccess: AccessPolicy = {
  mode: 'list',
  listed: [],
  publicRepositories: [],
  sharesImports: false,
  outageAudience: 'none',
}

export const hasPrivateImages = ({ mode, listed }: AccessPolicy): boolean =>
  mode !== 'list' || listed.length > 0

/** Whether `public.duringOutage` opens private images to any pod or to their namespaces. */
export const hasOutageException = ({ outageAudience }: AccessPolicy): boolean =>
  outageAudience === 'namespaces' || outageAudience === 'all'
