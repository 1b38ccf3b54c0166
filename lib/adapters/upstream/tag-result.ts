// Combines the responses of a registry's hosts to one request for a tag. It performs no I/O.

import type { TagCheck } from '../../base/core/tag-check.ts'
import { classify } from './classify.ts'
import { type HostResponse, isRefusal, mayServeContainerd } from './host-response.ts'

/** Containerd would end at this host, or may do so with the node's credentials or its own TLS settings. */
export function isFinal(response: HostResponse): boolean {
  return (
    response.status === 200 ||
    response.failure === 'tls' ||
    (isRefusal(response) && mayServeContainerd(response))
  )
}

/** Containerd sends a pod's credentials only after a challenge. Some caches respond 403 for every image that they lack. */
const needsCredentials = (response: HostResponse) => isRefusal(response) && response.status !== 403

/** Whether the host may serve containerd, so that the silence of another one is no outage. */
export const mayServe = (response: HostResponse): boolean =>
  isFinal(response) || needsCredentials(response) || response.status === 429

/** @param responses in containerd's order */
export function resultOf(responses: readonly HostResponse[]): TagCheck {
  const final = responses.find(isFinal)
  const hasCredentials = responses.some(mayServeContainerd)
  const page = responses.find((response) => response.page)?.page
  const refused = { state: 'refused', hasCredentials, ...(page && { page }) } as const
  if (final?.failure === 'tls')
    return { state: 'undecided', problem: final.problem ?? 'the TLS handshake failed' }
  if (final?.digest !== undefined) {
    if (responses.some(isRefusal)) return { ...refused, isServedLater: true }
    return { state: 'served', digest: final.digest, head: final.head }
  }
  // A cache that lacks the tag is no sign of the registry behind it.
  const isLast = (response: HostResponse) => response === responses.at(-1)
  const found = classify(
    responses.filter((response) => isLast(response) || !isRefusal(response) || needsCredentials(response)),
    isLast,
  )
  if (found.outcome === 'outage') return { state: 'down', problem: found.by?.problem ?? 'no host responds' }
  return found.outcome === 'missing' ? { state: 'missing', hasCredentials } : refused
}
