import type { Digest } from '../core/digest.ts'
import type { UpstreamHost } from '../core/upstream-host.ts'
import { type AnonymousSession, contentUrl } from './anonymous-session.ts'
import { errorResponse, type HostResponse, noResponse } from './host-response.ts'

const request = {
  method: 'GET',
  headers: { range: 'bytes=0-0' },
  stepTimeoutMs: 5_000,
  maxBodySizeBytes: 1_024,
} as const

/**
 * Requests the first byte of a blob from one host. The status is 200 if the host serves it, and 401 for a login page.
 * @param onRequest called before each request for the blob, including those after a challenge or a redirect
 */
export async function requestBlob(
  session: AnonymousSession,
  host: UpstreamHost,
  blob: { readonly repository: string; readonly digest: Digest },
  onRequest: () => void,
): Promise<HostResponse> {
  const repository = host.rewrite?.(blob.repository) ?? blob.repository
  try {
    const target = contentUrl(host, `/${repository}/blobs/${blob.digest}`)
    const { status, headers, url } = await session.request(host, target, {
      ...request,
      repository,
      onRequest,
    })
    if (status >= 400) return errorResponse(host, status, url)
    const isBlob = (status === 200 || status === 206) && !/^text\/html/i.test(headers['content-type'] ?? '')
    return { host, status: isBlob ? 200 : 401 }
  } catch (error) {
    return noResponse(host, error)
  }
}
