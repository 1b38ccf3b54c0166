// Reads containerd's error from a pod's status. It is the only sign of the registry's response to the pod's secret.

import { type PodFacts, userIdOf } from '../../../base/core/pods.ts'
import { isSameName, mentions, type PulledName } from './pulling-pods.ts'

const maxMessageLength = 4_096
/** Any 5xx except 509, a rate limit that a pod's author could exhaust on purpose. */
export const serverErrors = '(?!509)5\\d\\d'

const backOff = '(?:Back-off pulling image "[^"\\s]+": ErrImagePull: )?'
const rpcError = '(?:rpc error: code = \\w+ desc = )?'
const failedPull = `${rpcError}failed to pull and unpack image "(?<image>[^"\\s]+)": ${rpcError}`

/**
 * A pod's author controls the image's name, and the responses of any other registry that the pod has named before. So the pattern
 * covers the message from its start, and no free text precedes the status. Only the registry's own reason phrase follows it.
 * The last alternative is that of containerd 1.6.
 */
const failedResolution = new RegExp(
  [
    `^${backOff}${failedPull}`,
    'failed to resolve (?:image|reference "[^"\\s]+"): ',
    '(?:unexpected status from HEAD request to (?<url>\\S+)|pulling from host (?<host>\\S+) failed with status code \\[manifests \\S+\\])',
    `: ${serverErrors}(?: [^\\n]*)?$`,
  ].join(''),
)

/** @param manifestUrl the image's manifest at a host whose error shows an outage. See `decidingUrls`. */
export function isServerError(message: string, name: PulledName, manifestUrl: URL): boolean {
  const parts = message.length > maxMessageLength ? undefined : failedResolution.exec(message)?.groups
  if (parts === undefined) return false
  const url = URL.parse(parts.url ?? `${manifestUrl.protocol}//${parts.host}${manifestUrl.pathname}`)
  const isRegistry = url?.host === manifestUrl.host && url.pathname === manifestUrl.pathname
  return isRegistry && isSameName(parts.image ?? '', name) === true
}

/** The kubelet lists the errors of a pod's different secrets in brackets. All of them concern the image of the first. */
const failedPulls = new RegExp(`^${backOff}\\[?${failedPull}`)
/** Containerd's own words for a response of a host or a token service. The mirror's reason phrase can contain the status too. */
const limitedRequest = /(?:request to \S+|unexpected status|status code \[manifests \S+\]): 429\b/

/** Whether the pod's status shows that the registry has limited one of its credentials. */
export const reportsRateLimit = ({ pullErrors }: PodFacts, name: PulledName): boolean =>
  pullErrors.some(
    (message) =>
      message.length <= maxMessageLength &&
      isSameName(failedPulls.exec(message)?.groups?.image ?? '', name) === true &&
      limitedRequest.test(message),
  )

/**
 * The waiting pods for which the registry is not known to fail, although it does for another. A pod without an error counts like its
 * siblings, which have the same secrets. Undefined if no pod reports a server error.
 */
export function podsWithoutServerError(
  waiting: readonly PodFacts[],
  name: PulledName,
  manifestUrls: readonly URL[],
): PodFacts[] | undefined {
  const failing = waiting.filter((pod) =>
    pod.pullErrors.some((text) => manifestUrls.some((url) => isServerError(text, name, url))),
  )
  const users = new Set(failing.map(userIdOf))
  const isCovered = (pod: PodFacts) =>
    failing.includes(pod) ||
    (users.has(userIdOf(pod)) && !pod.pullErrors.some((text) => mentions(text, name)))
  return failing.length === 0 ? undefined : waiting.filter((pod) => !isCovered(pod))
}
