import { hash } from 'node:crypto'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { parseManifest } from '../../base/core/manifest.ts'
import { isManifestMediaType, maxManifestSizeBytes, mediaTypes } from '../../base/core/media-types.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { type AnonymousRequest, type AnonymousSession, contentUrl } from './anonymous-session.ts'
import { denials, outcomeOf } from './classify.ts'
import { type HttpResponse, maxStepTimeoutMs } from './connections.ts'
import { errorResponse, type HostResponse, noResponse } from './host-response.ts'
import { withoutCertificate } from './obstruction-advice.ts'
import { isBareNotFound, lacksRegistry } from './root-request.ts'

/** A pull-through cache may have to query its own upstream first. */
const usualStepTimeoutMs = 10_000
const accept = Object.values(mediaTypes)
  .filter((type) => type !== mediaTypes.octetStream)
  .join(', ')

export interface ManifestRequest
  extends Pick<AnonymousRequest, 'needsNewToken' | 'onResponse' | 'onConnect' | 'isBackground'> {
  readonly repository: string
  /** A tag or a digest. */
  readonly reference: string
  /** Defaults to HEAD, because registries such as Docker Hub count only GET requests as pulls. */
  readonly method?: 'GET' | 'HEAD'
  /** Returns the manifest that a GET request downloads. */
  readonly keepsBody?: true
  /** Waits as long as containerd would. */
  readonly isPatient?: boolean | undefined
  /** Fetches no token, so that a challenge is the response. */
  readonly stopsAtLogin?: boolean | undefined
  /** Downloads a web page to report its digest. */
  readonly readsPages?: boolean
  /** Sends the request despite a known rate limit. Set it if an outdated response could select an old build. */
  readonly ignoresPause?: boolean | undefined
  /** A known rate limit replaces the response only if it was met within this time. Set it to explain a failure of containerd. */
  readonly maxAgeMs?: number | undefined
}

type Name = Pick<ManifestRequest, 'repository' | 'reference'>

function placeAt(host: UpstreamHost, name: Name) {
  const repository = host.rewrite?.(name.repository) ?? name.repository
  return { repository, path: `/${repository}/manifests/${name.reference}` }
}

export const manifestUrl = (host: UpstreamHost, name: Name): URL => contentUrl(host, placeAt(host, name).path)

/** Requests a manifest from one host. The status is 200 only for the requested manifest, and 401 for anything else in its place. */
export function requestManifest(
  session: AnonymousSession,
  host: UpstreamHost,
  request: ManifestRequest,
): Promise<HostResponse> {
  const { repository, reference, method = 'HEAD', stopsAtLogin, ignoresPause, maxAgeMs } = request
  const repeated = { repository, reference, method, needsNewToken: true, isBackground: true }
  return session.limits.send(host, {
    quota: method === 'GET' ? 'downloads' : 'lookups',
    repository,
    isForTag: !isDigest(reference),
    stopsAtLogin,
    ignoresPause,
    maxAgeMs,
    send: () => sendRequest(session, host, request),
    repeat: () => sendRequest(session, host, repeated),
  })
}

async function sendRequest(
  session: AnonymousSession,
  host: UpstreamHost,
  request: ManifestRequest,
): Promise<HostResponse> {
  const { reference, method = 'HEAD' } = request
  const stepTimeoutMs = request.isPatient ? maxStepTimeoutMs : usualStepTimeoutMs
  const { repository, path } = placeAt(host, request)
  let finalPath = path
  const onRequest = (target: URL) => {
    finalPath = target.pathname.replaceAll(/%3a/gi, ':')
  }
  const refused = { host, status: 401 }
  // After a redirect to a login service, even its failure means that the registry requires credentials.
  const unlessLogin = (failed: HostResponse) =>
    failed.failure === 'diverted' || /manifests\/|[0-9a-f]{64}/.test(finalPath) ? failed : refused
  const download = () => sendRequest(session, host, { ...request, method: 'GET', needsNewToken: false })
  try {
    const options = { ...request, repository, method, headers: { accept }, stepTimeoutMs, onRequest }
    const response = await session.request(host, contentUrl(host, path), {
      ...options,
      ...(request.stopsAtLogin && { repository: undefined }),
      maxBodySizeBytes: maxManifestSizeBytes,
    })
    const { status, headers, body } = response
    const type = headers['content-type']?.replace(/\s*;.*/, '').toLowerCase() ?? ''
    const declared = String(headers['docker-content-digest'])
    if (method === 'HEAD' && status === 405) return await download()
    if (isBareNotFound(response) && (await lacksRegistry(session, host)))
      return unlessLogin({ ...errorResponse(host, response), isUnrouted: true })
    // A token service that is not found has lost its route.
    const isTokenOutage = denials[response.denial?.status ?? ''] === 'deleted'
    const isExplicit =
      !request.stopsAtLogin && !isTokenOutage && isRegistryRefusal(response.denial ?? response)
    // Harbor sends its block without a registry's header, so only the body tells it from a gateway's error.
    const mayBeBlock = denials[status] === 'blocked' && type === 'application/json' && !request.stopsAtLogin
    if (method === 'HEAD' && mayBeBlock && !isExplicit) return await download()
    if (host.hasClientCertificate && isProxyRefusal(response.denial ?? response)) {
      const failed = errorResponse(host, response)
      return { ...failed, problem: `${failed.problem} ${withoutCertificate}`, lacksCertificate: true }
    }
    if (status >= 400) {
      const isDenied = !request.stopsAtLogin && deniesAccess(response.denial ?? response)
      return unlessLogin({
        ...errorResponse(host, response),
        ...(isExplicit && { isExplicit }),
        ...(isDenied && { isDenied }),
      })
    }
    const page = request.readsPages && { page: hashOf(body ?? Buffer.alloc(0)) }
    // Containerd accepts any successful status.
    if (status !== 200) return { ...refused, ...(status < 300 && page) }
    if (type === 'text/html' && !request.readsPages) return refused
    if (method === 'HEAD' && !(isManifestMediaType(type) && isDigest(declared))) return await download()
    const digest = method === 'HEAD' ? declared : digestOf(body)
    if (!isDigest(digest)) return { ...refused, ...page }
    if (isDigest(reference) && digest !== reference) return refused
    const sizeBytes = Number(headers['content-length'])
    const hasHead = method === 'HEAD' && sizeBytes > 0 && sizeBytes <= maxManifestSizeBytes
    const head = hasHead && !headers['content-encoding'] && { head: { mediaType: type, sizeBytes } }
    return {
      host,
      status,
      digest,
      isRenamed: !finalPath.endsWith(path),
      ...head,
      ...(request.keepsBody && { body }),
    }
  } catch (error) {
    const failed = noResponse(host, error)
    // No later check could notice that the image has become private, so it must not stay public.
    const isDenied = failed.failure === 'diverted' && !request.stopsAtLogin
    return unlessLogin({ ...failed, ...(isDenied && { isDenied }) })
  }
}

const deniesAccess = ({ status, headers }: HttpResponse) =>
  denials[status] === 'refused' && !/html/i.test(headers['content-type'] ?? '')

/** Firewalls, gateways and maintenance pages use the same statuses, but have neither a registry's header nor its list of errors. */
function isRegistryRefusal({ status, headers, body }: HttpResponse): boolean {
  if (denials[status] === undefined) return false
  const type = headers['content-type']?.toLowerCase() ?? ''
  const isJson = type.startsWith('application/json')
  // A reverse proxy may add that header to its own pages too.
  if ('docker-distribution-api-version' in headers) return isJson || type === ''
  if (!isJson) return false
  // A response to HEAD has no body. A gateway's 404 also affects the API root, which the caller has checked.
  return status === 404 || /"errors"\s*:\s*\[/.test(String(body))
}

/** A refusal that is neither a challenge nor a registry's own. */
const isProxyRefusal = (response: HttpResponse) =>
  response.status >= 400 &&
  outcomeOf(response) === 'refused' &&
  !('www-authenticate' in response.headers) &&
  !isRegistryRefusal(response)

/** Returns an empty string unless the body is a manifest or an index. */
function digestOf(body: Buffer | undefined): string {
  if (body === undefined) return ''
  // JSON may start with white space, which `parseManifest` does not expect.
  const isManifest = parseManifest(body.subarray(body.findIndex((byte) => byte > 0x20))) !== undefined
  return isManifest ? hashOf(body) : ''
}

const hashOf = (body: Buffer) => `sha256:${hash('sha256', body, 'hex')}` as Digest
