// The responses to a new node in place of a failure. After each of them, containerd tries its next host. If that fails too, containerd
// reports only one host's error, which must be the registry's:
//
// | Step | Containerd | Reported error |
// |---|---|---|
// | Resolving a name | 1.x | The first one other than a 404 |
// | Resolving a name | 2.x | The first error status, or else a 404, or else the first error of DNS, TLS, a connection or a login |
// | Downloading | Any | The first one |
//
// In the last two rows, no response of the entry stays invisible. A redirect makes the registry's own error the first one. But containerd's
// destination policy would then apply the entry's address class to the registry. From loopback, it would block a registry in a private
// network, and let any registry lead to the node's own services. Such a containerd therefore gets only the entry's advice.

import type { NextHost } from '../../../base/core/boot-entry.ts'
import { hasDestinationPolicy, isContainerd, isContainerd2OrLater } from '../../../base/core/user-agent.ts'
import { failedPull, type OciFailure } from './oci-error.ts'
import type { RegistryRequest } from './request.ts'

const limited = 'the registry has failed, and responds 429 Too Many Requests to other nodes'
const unresolved =
  "the registry has failed without a status; check the image's name, the pod's imagePullSecrets, the registry's rate limit, and the node's DNS, CAs and proxy. Containerd's log has the error"
const unserved =
  'the registry has failed to serve this part of the image; check its rate limit, policies and storage'

/**
 * Only the log gets the message and the reason, because they may describe the cluster. The response depends on no image.
 * @param request undefined if it is malformed
 */
export function forNewNode(
  { status, code, reason }: OciFailure,
  request: Pick<RegistryRequest, 'head' | 'route'> | undefined,
  userAgent: string | undefined,
  { url, isLimited }: NextHost = {},
): OciFailure {
  const declined: OciFailure = {
    status: status >= 500 ? 503 : 404,
    code,
    // A test of the entry must recognize a refused key.
    reason: reason === 'denied' ? reason : 'upstream-decides',
    message: 'use the registry',
  }
  const route = request?.route
  if ((route?.kind !== 'manifest' && route?.kind !== 'blob') || !isContainerd(userAgent)) return declined
  const path = `${route.name}/${route.kind}s/${'tag' in route ? route.tag : route.digest}`
  const redirect = (location: string) => ({ ...declined, status: 307, headers: { location } })
  const direct = url === undefined || hasDestinationPolicy(userAgent) ? undefined : redirect(`${url}/${path}`)
  // After a redirect, containerd would repeat its attempts, and so feed the limit.
  const toRegistry = isLimited ? undefined : direct
  if (request?.head) {
    if (!isContainerd2OrLater(userAgent)) return { ...declined, status: 404 }
    // Containerd cannot parse this location, so no policy sees it. That error has the lowest rank, and quotes the text.
    return toRegistry ?? redirect(`:# starling: ${isLimited ? limited : unresolved}`)
  }
  // Containerd looks for referrers under a digest's tag, and expects a 404. It downloads another tag only if the response to a redirected
  // HEAD had no digest, and then tries no further host.
  if ('tag' in route) return (!/^sha\d+-[0-9a-f]{64}/.test(route.tag) && direct) || declined
  // Containerd may request a layer's further ranges from the same host, and fails the pull if the entry has gone by then.
  return (
    (route.kind === 'manifest' && toRegistry) || {
      ...declined,
      ...failedPull(isLimited ? limited : unserved),
    }
  )
}
