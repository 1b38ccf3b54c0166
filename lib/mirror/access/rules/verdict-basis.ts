// The only rule for "does this public verdict still have a basis?".

import type { AccessVerdict } from '../verdict.ts'

/**
 * What the host that served an image is to this node:
 *
 * - `shared`: an endpoint of the registry.
 * - `local`: an endpoint on this machine. On another node, its address belongs to another server.
 * - `peer-mirror`: another peer-to-peer mirror, which authorizes nothing.
 * - `absent`: unknown, removed, or an endpoint of other nodes only.
 */
export type SourceState = 'shared' | 'local' | 'peer-mirror' | 'absent'

export interface BasisFacts {
  readonly source: SourceState
  /** An endpoint of the registry has just been removed. */
  readonly hasLostEndpoint: boolean
}

/** Returns a public verdict with its present standing, or the same object if that is unchanged. */
export function reviewed(verdict: AccessVerdict, facts: BasisFacts): AccessVerdict {
  const standing = standingOf(verdict, facts)
  return standing === verdict.standing ? verdict : { ...verdict, standing }
}

function standingOf(
  verdict: AccessVerdict,
  { source, hasLostEndpoint }: BasisFacts,
): AccessVerdict['standing'] {
  if (source === 'shared') return undefined
  // A verdict of unknown origin outlasts an outage, but not an endpoint on which it may rest.
  if (isProvisional(verdict)) return hasLostEndpoint ? 'ended' : 'provisional'
  return source === 'local' ? verdict.standing : 'ended'
}

/** Whether a public verdict counts only until one of this node's endpoints responds about the image. */
export function isProvisional(verdict: AccessVerdict | undefined): boolean {
  if (verdict?.isPublic !== true || verdict.standing === 'ended') return false
  return verdict.standing !== undefined || verdict.source === undefined
}

export function isServed(verdict: AccessVerdict | undefined): boolean {
  return verdict?.isPublic === true && verdict.isVerified
}

/** Whether one of this node's present endpoints has served the image anonymously. */
export function isServedByEndpoint(verdict: AccessVerdict | undefined): boolean {
  return isServed(verdict) && !isProvisional(verdict)
}
