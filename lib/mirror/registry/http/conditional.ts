import type { Digest } from '../../../base/core/digest.ts'

/** The entity tag of content: its digest, which is a strong validator (RFC 9110 §8.8.3). */
export function etagOf(digest: Digest): string {
  return `"${digest}"`
}

/** Does `If-None-Match` name this content (RFC 9110 §13.1.2, weak comparison)? */
export function isUnchanged(ifNoneMatch: string | undefined, digest: Digest): boolean {
  if (ifNoneMatch === undefined) return false
  if (ifNoneMatch.trim() === '*') return true
  return ifNoneMatch.split(',').some((tag) => tag.trim().replace(/^W\//, '') === etagOf(digest))
}

/** The `Range` header, unless `If-Range` names different content (RFC 9110 §13.1.5). */
export function applicableRange(
  range: string | undefined,
  ifRange: string | undefined,
  digest: Digest,
): string | undefined {
  return ifRange === undefined || ifRange === etagOf(digest) ? range : undefined
}
