import { hash } from 'node:crypto'
import { readAtMost } from '../core/bounded.ts'
import { type Digest, isDigest } from '../core/digest.ts'
import { systemErrorCode } from '../core/errors.ts'
import { parseManifest } from '../core/manifest.ts'
import { isManifestMediaType, maxManifestSizeBytes, mediaTypes } from '../core/media-types.ts'
import { type AskedHost, requestAnonymously } from './anonymous-request.ts'

/** The timeout for all requests of one probe. */
const timeoutMs = 3_000
/** The most digests of a disputed tag that one probe verifies. */
const maxHeld = 4
const accept = Object.values(mediaTypes)
  .filter((type) => type !== mediaTypes.octetStream)
  .join(', ')

/**
 * The result of an anonymous request: `given` (the requested manifest), `refused` (401, 403, or something else in place of the
 * manifest, such as a login page), `missing` (404), `unknown` (another error, or no response) or `no-upstream` (containerd has no host
 * to query).
 */
export type AnonymousProbeResult = 'given' | 'refused' | 'missing' | 'unknown' | 'no-upstream'

/** `replaced`: the tag is public, but the host lacks the manifest that the cluster holds for it. */
type HostResult = AnonymousProbeResult | 'replaced'

interface ManifestResponse {
  /** The HTTP status, or the reason why there was no response. Anything in place of the requested manifest counts as 401. */
  readonly status: number | string
  /** Set if the status is 200. */
  readonly digest?: Digest
  /** Whether a redirect led to another repository or reference. */
  readonly isRenamed?: boolean
}

/**
 * Probes every upstream host. An image is public if any of them serves it anonymously.
 * @param held the digests that the cluster would serve for the reference
 */
export async function probeAnyAnonymously(
  hosts: readonly AskedHost[],
  repository: string,
  reference: string,
  held: readonly Digest[] = [],
): Promise<AnonymousProbeResult> {
  const results = await Promise.all(hosts.map((host) => probeHost(host, repository, reference, held)))
  // A replaced manifest may have come from another host, which has a private repository of the same name.
  const order = ['given', 'refused', 'unknown', 'replaced', 'missing'] as const
  const result = order.find((candidate) => results.includes(candidate)) ?? 'no-upstream'
  return result === 'replaced' ? 'given' : result
}

async function probeHost(
  host: AskedHost,
  repository: string,
  reference: string,
  held: readonly Digest[],
): Promise<HostResult> {
  const signal = AbortSignal.timeout(timeoutMs)
  const { status, digest, isRenamed } = await requestManifest(host, repository, reference, 'HEAD', signal)
  if (status !== 200) return resultOf(status)
  // A tag is only a name. If it leads to another manifest than the cluster holds, it proves nothing about the cluster's.
  const others = held.filter((other) => other !== digest)
  if (others.length > maxHeld) return 'refused'
  const results = await Promise.all(
    others.map(async (other) =>
      resultOf((await requestManifest(host, repository, other, 'HEAD', signal)).status),
    ),
  )
  const worst = (['refused', 'unknown', 'missing'] as const).find((result) => results.includes(result))
  return worst === 'missing' && !isRenamed ? 'replaced' : (worst ?? 'given')
}

/**
 * The HTTP status of an anonymous manifest request, or the reason why there was no response. It is 200 only for the requested
 * manifest, and 401 for a login page or anything else in its place.
 */
export async function manifestStatus(
  host: AskedHost,
  repository: string,
  reference: string,
  method: 'GET' | 'HEAD' = 'HEAD',
): Promise<number | string> {
  return (await requestManifest(host, repository, reference, method, AbortSignal.timeout(timeoutMs))).status
}

/** Prefers the headers of a HEAD response, because registries such as Docker Hub count only GET requests as pulls. */
async function requestManifest(
  host: AskedHost,
  repository: string,
  reference: string,
  method: 'GET' | 'HEAD',
  signal: AbortSignal,
): Promise<ManifestResponse> {
  const path = `manifests/${reference}`
  let finalPath = path
  const onRequest = (url: URL) => {
    finalPath = url.pathname.replaceAll(/%3a/gi, ':')
  }
  // After a redirect to a login service, even its failure means that the registry requires credentials.
  const failed = (status: number | string) => ({
    status: /manifests\/|[0-9a-f]{64}/.test(finalPath) ? status : 401,
  })
  try {
    const request = { repository, method, path, headers: { accept }, signal, onRequest }
    const response = await requestAnonymously(host, request)
    using _connection = { [Symbol.dispose]: () => void response.destroy() }
    const { statusCode = 0, headers } = response
    const type = headers['content-type']?.replace(/\s*;.*/, '').toLowerCase() ?? ''
    const declared = String(headers['docker-content-digest'])
    if (method === 'HEAD' && statusCode === 405)
      return await requestManifest(host, repository, reference, 'GET', signal)
    if (statusCode >= 400) return failed(statusCode)
    if (statusCode !== 200 || type === 'text/html') return { status: 401 }
    if (method === 'HEAD' && !(isManifestMediaType(type) && isDigest(declared)))
      return await requestManifest(host, repository, reference, 'GET', signal)
    const digest = method === 'HEAD' ? declared : digestOf(await readAtMost(response, maxManifestSizeBytes))
    if (!isDigest(digest) || (isDigest(reference) && digest !== reference)) return { status: 401 }
    const isRenamed = !finalPath.endsWith(`/${host.rewrite?.(repository) ?? repository}/${path}`)
    return { status: 200, digest, isRenamed }
  } catch (error) {
    return failed(failureOf(error))
  }
}

/** Returns an empty string unless the body is a manifest or an index. */
function digestOf(body: Buffer | undefined): string {
  if (body === undefined) return ''
  // JSON may start with white space, which `parseManifest` does not expect.
  const isManifest = parseManifest(body.subarray(body.findIndex((byte) => byte > 0x20))) !== undefined
  return isManifest ? `sha256:${hash('sha256', body, 'hex')}` : ''
}

/**
 * The status of an anonymous request for the API root, or the reason why it failed. The certificate is verified. A login page counts
 * as 401.
 */
export async function pingRegistry(host: AskedHost): Promise<number | string> {
  try {
    const signal = AbortSignal.timeout(timeoutMs)
    const response = await requestAnonymously(host, { method: 'GET', path: '', signal })
    response.destroy()
    const { statusCode = 0, headers } = response
    const isPage =
      /^text\/html/i.test(headers['content-type'] ?? '') && !('docker-distribution-api-version' in headers)
    return statusCode === 200 && isPage ? 401 : statusCode
  } catch (error) {
    return failureOf(error)
  }
}

function failureOf(error: unknown): string {
  const code = systemErrorCode(error) ?? 'connection failed'
  return code === 'ABORT_ERR' ? 'timeout' : code
}

function resultOf(status: number | string): AnonymousProbeResult {
  if (status === 200) return 'given'
  if (status === 404) return 'missing'
  return status === 401 || status === 403 ? 'refused' : 'unknown'
}
