// The only rule for "may this node serve this blob for this request?". A client that is authorized for one repository may know
// digests of another.

import type { AccessSettings } from '../../../base/core/settings.ts'
import { imageAccess, isGuarded, type RepositoryName } from './image-access.ts'

export interface BlobAccessRequest {
  readonly registry: string
  readonly repository: string
  /** The repositories that the requested name may stand for after rewrites. */
  readonly originals: readonly string[]
  /** The client is pulling a private image, whose manifest lists the blob as an ordinary layer. */
  readonly isListedLayer: boolean
  /** The client presented no certificate. */
  readonly isAnonymous: boolean
}

/** A repository from which containerd has requested a blob. */
export interface DownloadSource extends Pick<BlobAccessRequest, 'registry' | 'repository' | 'originals'> {
  /** The registry has served the manifest of that pull anonymously. */
  readonly isPublicPull: boolean
}

/** This node's knowledge of a blob in the requested registry. */
export interface BlobFacts {
  readonly isStored: boolean
  /** The repositories from which this node has pulled the stored blob, or under which it holds an image with it. */
  readonly heldUnder: readonly string[]
  /** Any pod may pull one of those images. */
  readonly isInOpenImage: boolean
  /** This node's own manifests list the blob as a layer, and never as anything else. */
  readonly isLayer: boolean
  /** The repositories of any guarded registry from which containerd may be downloading the blob. */
  readonly requestedFrom: readonly DownloadSource[]
}

export type BlobDecision =
  | {
      readonly isAllowed: true
      readonly reason: 'unrestricted' | 'own-repository' | 'public-content' | 'common-layer' | 'own-download'
    }
  | { readonly isAllowed: false; readonly reason: 'other-repository' | 'unknown-source' }

/** Decides whether a stored or partly downloaded blob may be served. */
export function blobAccess(
  settings: AccessSettings,
  request: BlobAccessRequest,
  facts: BlobFacts,
): BlobDecision {
  const { registry } = request
  const repositories = [request.repository, ...request.originals]
  const isPublic = (name: RepositoryName) => imageAccess(settings, name).isOpen
  const isRequested = (name: RepositoryName) =>
    name.registry === registry && repositories.includes(name.repository)
  const heldUnder = facts.heldUnder.map((repository) => ({ registry, repository }))
  // The data may come from any of the requests, so a further request can only narrow the audience.
  const privateSources = facts.requestedFrom.filter((source) => !source.isPublicPull && !isPublic(source))

  if (!isGuarded(settings, registry) && (facts.isStored || privateSources.length === 0))
    return { isAllowed: true, reason: 'unrestricted' }
  if (heldUnder.some(isRequested)) return { isAllowed: true, reason: 'own-repository' }
  if (facts.isInOpenImage || heldUnder.some(isPublic)) return { isAllowed: true, reason: 'public-content' }
  const isOfOwner =
    heldUnder.length > 0
      ? facts.heldUnder.some((repository) => haveOneOwner(request.originals, [repository]))
      : privateSources.length > 0 &&
        privateSources.every(
          (one) => one.registry === registry && haveOneOwner(request.originals, one.originals),
        )
  if (isOfOwner && request.isListedLayer && facts.isLayer && mayShareLayers(settings, request))
    return { isAllowed: true, reason: 'common-layer' }
  if (heldUnder.length > 0 || !privateSources.every(isRequested))
    return { isAllowed: false, reason: 'other-repository' }
  return facts.requestedFrom.length > 0
    ? { isAllowed: true, reason: 'own-download' }
    : { isAllowed: false, reason: 'unknown-source' }
}

/**
 * Registries do not validate every manifest that they serve, so a user who can push can list any digest as a layer. Sharing therefore
 * stays within one owner: the repository's parent path, because registries such as GitLab give `org/team` and `org/dev` to different
 * tenants. All repositories with a single component have the same owner.
 */
function haveOneOwner(some: readonly string[], others: readonly string[]): boolean {
  const owners = [...some, ...others].map((repository) =>
    repository.slice(0, repository.lastIndexOf('/') + 1),
  )
  return some.length > 0 && others.length > 0 && new Set(owners).size === 1
}

/** Whether the settings let a pull get layers from other private repositories. */
export function mayShareLayers(
  settings: AccessSettings,
  { registry, repository, originals, isAnonymous }: Omit<BlobAccessRequest, 'isListedLayer'>,
): boolean {
  if (settings.mode !== 'credentials' || isAnonymous) return false
  return ![repository, ...originals].some(
    (name) => imageAccess(settings, { registry, repository: name }).isOpen,
  )
}
