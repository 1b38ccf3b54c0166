import { type ContainerdRelease, hasChange, parseRelease } from './versions.ts'

/**
 * Whether the client is containerd 2.1 or later. Those versions honour `dial_timeout`, queue each request for a
 * download slot, and can fetch one blob as parallel ranges.
 */
export function isContainerd21OrLater(userAgent: string | undefined): boolean {
  return hasChange(releaseOf(userAgent), [2, 1, 0])
}

/**
 * Whether the client reads a response without `Content-Length` as one stream, instead of as parallel ranges. With
 * `concurrent_layer_fetch_buffer`, containerd 2.1.0 to 2.1.2 read such a response as empty.
 */
export function streamsWithoutLength(userAgent: string | undefined): boolean {
  return hasChange(releaseOf(userAgent), [2, 1, 3])
}

/** Whether the client ranks the errors of its hosts when it resolves a name. */
export function isContainerd2OrLater(userAgent: string | undefined): boolean {
  return hasChange(releaseOf(userAgent), [2, 0, 0])
}

/** Whether the client restricts the address classes of redirects. The series 2.1 and 2.2 ended before that policy. */
export function hasDestinationPolicy(userAgent: string | undefined): boolean {
  return hasChange(releaseOf(userAgent), [2, 4, 4], [2, 3, 9], [2, 0, 15])
}

/** The release of a client that is containerd. Any other client counts as older than all releases. */
function releaseOf(userAgent = ''): ContainerdRelease {
  return (/^containerd\/v?\d{1,4}\.\d{1,4}\b/.test(userAgent) && parseRelease(userAgent)) || [0, 0]
}

export function isContainerd(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('containerd/') === true
}
