import type { Digest } from '../../base/core/digest.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { Reference } from '../../base/core/reference.ts'
import { type ImagePuller, UnresolvedImageError } from '../../base/core/spread.ts'

/** Access to the upstream registry. Starling sends it no credentials; only containerd does. */
export interface SpreadUpstream {
  /** Whether the local mirror could resolve the tag from the catalog. */
  mirrorResolves(reference: Reference): boolean
  /** Makes the local mirror leave this tag to the registry until the result is disposed. */
  bypassMirror(reference: Reference): Disposable
  isReachable(registry: string): Promise<boolean>
  /** The HTTP statuses of anonymous manifest requests to the registry's endpoints. Endpoints that do not respond are omitted. */
  manifestStatuses(reference: Reference): Promise<readonly number[]>
}

export interface PulledImage {
  readonly digest: Digest
  readonly warning?: string
}

/**
 * Pulls the image that a tag points to at the registry, since peers may hold an older one. If the registry cannot resolve the tag,
 * falls back to the cluster's digest and returns a warning.
 */
export async function pullCurrentTag(
  reference: Reference,
  puller: ImagePuller,
  upstream: SpreadUpstream,
  signal: AbortSignal,
): Promise<PulledImage> {
  const { registry } = reference
  const fallBack = async (cause: string): Promise<PulledImage> => ({
    digest: await puller.pull(reference, signal),
    warning: `used the cluster's digest, which may be outdated, because ${cause}`,
  })
  if (!puller.usesRegistry) return fallBack('a node without CRI pulls only from peers')
  const canFallBack = upstream.mirrorResolves(reference)
  if (canFallBack && !(await upstream.isReachable(registry))) return fallBack(`${registry} is unreachable`)
  try {
    using _bypass = upstream.bypassMirror(reference)
    return { digest: await puller.pull(reference, signal) }
  } catch (error) {
    // Once the registry has resolved the tag, the cluster's digest is no substitute.
    if (!canFallBack || !(error instanceof UnresolvedImageError) || signal.aborted) throw error
  }
  const statuses = await upstream.manifestStatuses(reference)
  return fallBack(describeStatuses(registry, statuses) ?? `${registry} did not resolve the tag`)
}

/** Adds the registry's own response to a pull error, because containerd 2.x reports only the mirror's 404. */
export async function explainPullError(
  error: unknown,
  reference: Reference,
  upstream: SpreadUpstream,
): Promise<string> {
  const message = describeError(error)
  if (/denied|authori[sz]|no basic auth/i.test(message) && error instanceof UnresolvedImageError) {
    return `${reference.registry} denied access; ${credentialsHint} (${message})`
  }
  const mayHideCause =
    (error instanceof StarlingError && error.code === 'NOT_FOUND') ||
    (/not found/i.test(message) && !message.includes('no match for platform'))
  if (!mayHideCause) return message
  const statuses = await upstream.manifestStatuses(reference)
  if (statuses.length === 0) return `${message}; Starling cannot reach ${reference.registry}`
  return describeStatuses(reference.registry, statuses) ?? message
}

const credentialsHint =
  "check the name, then supply credentials: use --as-pods for imagePullSecrets, or add auth to one node's registries.yaml"

/** Returns undefined if the registry serves the image or simply does not have it. */
function describeStatuses(registry: string, statuses: readonly number[]): string | undefined {
  const status = statuses.includes(200) ? undefined : statuses.findLast((code) => code !== 404)
  if (status === undefined) return undefined
  if (status === 401 || status === 403)
    return `${registry} lacks the image, or requires credentials (HTTP ${status}); ${credentialsHint}`
  if (status === 429) return `${registry} is rate limiting requests (HTTP 429); retry later`
  return `${registry} responded with HTTP ${status}`
}
