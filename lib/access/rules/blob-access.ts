// The only rule for "may this node serve this blob for this request?". A client that is authorized for one repository may know
// digests of another.

import type { AccessSettings } from '../../core/settings.ts'
import { imageAccess, isGuarded, modeOf, type RepositoryName } from './image-access.ts'

export interface BlobAccessRequest {
  readonly registry: string
  /** The requested repository, and the originals that it may stand for after rewrites. */
  readonly repositories: readonly string[]
  /** The manifest of the client's own pull lists the blob as an ordinary layer. */
  readonly isListedLayer: boolean
  /** The client presented no certificate. */
  readonly isAnonymous: boolean
}

/** This node's knowledge of a blob in the requested registry. */
export interface BlobFacts {
  readonly isStored: boolean
  /** The repositories from which this node has pulled the stored blob, or under which it holds an image with it. */
  readonly owners: readonly string[]
  /** Any pod may pull one of those images. */
  readonly isInOpenImage: boolean
  /** This node's own manifests list the blob as a layer, and never as anything else. */
  readonly isLayer: boolean
  /** The repositories of any guarded registry from which containerd may be downloading the blob. */
  readonly requestedFrom: readonly RepositoryName[]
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
  const { registry, repositories } = request
  const isPublic = (name: RepositoryName) => imageAccess(settings, name).isOpen
  const isRequested = (name: RepositoryName) =>
    name.registry === registry && repositories.includes(name.repository)
  const owners = facts.owners.map((repository) => ({ registry, repository }))
  // The data may come from any of the requests, so a further request can only narrow the audience.
  const privateSources = facts.requestedFrom.filter((name) => !isPublic(name))

  if (!isGuarded(settings, registry) && (facts.isStored || privateSources.length === 0))
    return { isAllowed: true, reason: 'unrestricted' }
  if (owners.some(isRequested)) return { isAllowed: true, reason: 'own-repository' }
  if (facts.isInOpenImage || owners.some(isPublic)) return { isAllowed: true, reason: 'public-content' }
  const isOfRegistry = owners.length > 0 || privateSources.every((name) => name.registry === registry)
  if (facts.isLayer && isOfRegistry && request.isListedLayer && mayShareLayers(settings, request))
    return { isAllowed: true, reason: 'common-layer' }
  if (owners.length > 0 || !privateSources.every(isRequested))
    return { isAllowed: false, reason: 'other-repository' }
  return facts.requestedFrom.length > 0
    ? { isAllowed: true, reason: 'own-download' }
    : { isAllowed: false, reason: 'unknown-source' }
}

/**
 * Whether a pull may get its layers from other repositories. This relies on the registry having validated the pull's manifest, and
 * the registry never sees a pull from a repository in `public.repositories`.
 */
export function mayShareLayers(
  settings: AccessSettings,
  { registry, repositories, isAnonymous }: Omit<BlobAccessRequest, 'isListedLayer'>,
): boolean {
  if (modeOf(settings) !== 'credentials' || isAnonymous) return false
  return !repositories.some((repository) => imageAccess(settings, { registry, repository }).isOpen)
}
