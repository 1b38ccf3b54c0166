import type { RequestReport } from '../../base/core/lookup.ts'

/** The parsed path of a manifest or blob request. */
export interface ContentRequest {
  readonly repository: string
  readonly kind: 'manifests' | 'blobs'
  /** Tag or digest. */
  readonly target: string
}

/** Returns undefined for other requests, such as listings, chunk maps and the API base. */
export function contentRequestOf({ path }: Pick<RequestReport, 'path'>): ContentRequest | undefined {
  const match = /^\/(?:v2|last|after)\/([^?]+)\/(manifests|blobs)\/([^/?]+)(\?|$)/.exec(path)
  if (match === null || path.includes('chunk-map=1', match[0].length)) return undefined
  const [, repository = '', kind, target = ''] = match
  // The first entry of hosts.toml has already recorded the miss of a digest.
  if (path.startsWith('/after/') && /:|%3a/i.test(target)) return undefined
  return { repository, kind: kind as ContentRequest['kind'], target: target.replace(/%3a/i, ':') }
}

/**
 * Whether a local client had to fall back to the upstream registry. Peer requests do not count: a peer tries another
 * holder.
 */
export function isMiss({ fromPeer, status }: Pick<RequestReport, 'fromPeer' | 'status'>): boolean {
  return !fromPeer && status >= 400
}
