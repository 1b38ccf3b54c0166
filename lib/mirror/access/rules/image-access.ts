// The only rule for "may any pod pull this image without its registry's consent?". Serving, `images`, `explain`, `check` and `spread` all call it.

import { isUnderPrefix } from '../../../base/core/prefixes.ts'
import type { AccessSettings } from '../../../base/core/settings.ts'

export interface RepositoryName {
  readonly registry: string
  readonly repository: string
}

/**
 * From the strongest to the weakest. `built`: a node holds a build that it has not pushed. `presumed`: an earlier release recorded the
 * import, and may have mistaken a pulled or pushed image for one.
 */
export const importProofs = ['confirmed', 'built', 'presumed'] as const
export type ImportProof = (typeof importProofs)[number]

/** The known facts about one manifest under one repository. An absent fact never opens an image. */
export interface ImageFacts {
  readonly importProof?: ImportProof | undefined
  /** A live holder has recorded that the registry served the manifest anonymously. */
  readonly wasServed?: boolean
  /** The registry has since refused or blocked it, and no outage is declared. */
  readonly withdrawal?: 'refused' | 'blocked' | undefined
  /** The registry's latest response to an anonymous request. */
  readonly verdict?: { readonly isPublic: boolean; readonly isVerified: boolean } | undefined
  /** Containerd has no host for the registry, or Starling cannot read the hosts. */
  readonly hosts?: 'none' | 'unknown' | undefined
  readonly hasNeverResponded?: boolean
}

/** Only a prediction for an outage has the reason `public-during-outage` or `namespaces`. */
export type ImageReason =
  | 'unrestricted'
  | 'public-repository'
  | 'public-import'
  | 'public'
  | 'air-gapped'
  | 'public-during-outage'
  | 'namespaces'
  | 'private'
  | 'blocked'
  | 'import-not-shared'
  | 'unverified'
  | 'hosts-unknown'

export interface ImageAccess {
  /** Any pod may pull the image. Otherwise the registry must authorize the pull, or `admit` must find an outage. */
  readonly isOpen: boolean
  readonly reason: ImageReason
}

/** Whether a registry can have private images. One that has withheld an image keeps them, even if all its endpoints are removed. */
export function isGuarded(settings: AccessSettings, registry: string): boolean {
  const { mode, listed, hasNoUpstream, hasWithheld } = settings
  if (mode !== 'list') return hasNoUpstream?.(registry) !== true || hasWithheld?.(registry) === true
  return listed.some((name) => `${name}/`.startsWith(`${registry}/`))
}

const open = (reason: ImageReason): ImageAccess => ({ isOpen: true, reason })
const closed = (reason: ImageReason): ImageAccess => ({ isOpen: false, reason })

/** Decides whether any pod may pull an image. Without facts, the result holds for every image of the repository. */
export function imageAccess(
  settings: AccessSettings,
  { registry, repository }: RepositoryName,
  facts: ImageFacts = {},
): ImageAccess {
  const { mode, listed, publicRepositories, sharesImports } = settings
  const isDeclared = isUnderPrefix(publicRepositories, registry, repository)
  if (mode === 'list') {
    if (isDeclared || !isUnderPrefix(listed, registry, repository)) return open('unrestricted')
    return closed('private')
  }
  if (!isGuarded(settings, registry)) return open('unrestricted')
  if (isDeclared) return open('public-repository')
  const isImport = facts.importProof === 'confirmed' || facts.importProof === 'built'
  if (isImport && sharesImports) return open('public-import')
  if (facts.withdrawal === 'blocked') return closed('blocked')
  if (facts.withdrawal === 'refused') return closed('private')
  const isAirGap = facts.hosts === 'none' && settings.hasWithheld?.(registry) !== true
  const proven = byGrant(facts, isAirGap, sharesImports)
  if (proven !== undefined) return proven
  if (facts.importProof !== undefined && !sharesImports) return closed('import-not-shared')
  return closed(facts.verdict === undefined ? 'unverified' : 'private')
}

/** Whether the operator's list makes a repository private. Under `credentials`, the registry's responses decide. */
export function isListedPrivate(settings: AccessSettings, name: RepositoryName): boolean {
  return settings.mode === 'list' && !imageAccess(settings, name).isOpen
}

/** The kubelet's rule (KEP-2535). An outage of the registry makes no difference. */
function byGrant(facts: ImageFacts, isAirGap: boolean, sharesImports: boolean): ImageAccess | undefined {
  if (facts.wasServed) return open('public')
  if (isAirGap || (sharesImports && isAirGappedImport(facts))) return open('air-gapped')
  return facts.hosts === 'unknown' ? closed('hosts-unknown') : undefined
}

function isAirGappedImport({ importProof, verdict, hasNeverResponded = false }: ImageFacts): boolean {
  return importProof !== undefined && verdict === undefined && hasNeverResponded
}
