// Images that are named by digest or as `latest` have no tag that peers may resolve. Their names travel as tag pairs with
// a reserved tag, so they are replicated, signed and withdrawn like tags. Lookups by tag never return these pairs.

import type { GrantKind } from '../../../base/core/cluster.ts'
import type { Reference } from '../../../base/core/reference.ts'

export const reservedTags = { digest: '_starling.digest', latest: '_starling.latest' } as const

/** Grants travel in the same way. */
export const grantTags: Readonly<Record<Exclude<GrantKind, 'built'>, string>> = {
  served: '_starling.served',
  confirmed: '_starling.import',
  presumed: '_starling.presumed-import',
}

/** A build has both import tags. A peer would list a new reserved tag as an image. */
export function tagsOfGrant(kind: GrantKind): string[] {
  return kind === 'built' ? [grantTags.confirmed, grantTags.presumed] : [grantTags[kind]]
}

export function isGrantTag(tag: string): boolean {
  return tag === grantTags.served || tag === grantTags.confirmed || tag === grantTags.presumed
}

export function isReserved(tag: string): boolean {
  return tag === reservedTags.digest || tag === reservedTags.latest || isGrantTag(tag)
}

/** The tag that users see: `latest`, or an empty string for a name by digest. */
export function shownTag(tag: string): string {
  if (!isReserved(tag)) return tag
  return tag === reservedTags.latest ? 'latest' : ''
}

/** The reserved tag that lists an image name, or undefined for an ordinary tag. */
export function reservedTagOf({ tag, digest }: Reference): string | undefined {
  if (digest !== undefined || (tag !== undefined && isReserved(tag))) return reservedTags.digest
  return tag === 'latest' ? reservedTags.latest : undefined
}
