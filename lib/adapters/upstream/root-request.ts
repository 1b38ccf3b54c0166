// Requests for a host's API root, `/v2/`. They name no repository and count toward no quota of pulls.

import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { within } from '../../base/system/within.ts'
import { type AnonymousResponse, type AnonymousSession, tokenUrl } from './anonymous-session.ts'
import { DestinationPolicy } from './destination-policy.ts'
import { errorResponse, type HostResponse, isFromRegistry, noResponse } from './host-response.ts'

const request = { method: 'GET', stepTimeoutMs: 3_000, maxBodySizeBytes: 16 * 2 ** 10 } as const
/** Short, so that a slow API root cannot turn a registry's 404 into a timeout. */
const routeCheckMs = 1_000

function rootOf({ url }: UpstreamHost): URL {
  const { origin, pathname } = new URL(url)
  return new URL(pathname.replace(/\/*$/, '/'), origin)
}

/** An endpoint may have a longer path, such as `/v2/project`, where a healthy registry responds 404. Undefined if it has no `/v2/`. */
function registryRootOf(host: UpstreamHost): URL | undefined {
  const root = rootOf(host)
  const [path] = /^.*?\/v2\//.exec(root.pathname) ?? []
  return path === undefined ? undefined : new URL(root.origin + path)
}

/** Whether a response is a 404 without the header by which registries identify themselves. */
export function isBareNotFound({ status, headers }: AnonymousResponse): boolean {
  return status === 404 && !('docker-distribution-api-version' in headers)
}

/** Whether the host responds 404 even for `/v2/`, which every registry implements (OCI distribution specification, end-1). */
export async function lacksRegistry(session: AnonymousSession, host: UpstreamHost): Promise<boolean> {
  const root = registryRootOf(host)
  if (root === undefined) return false
  return within(routeCheckMs, session.request(host, root, request)).then(isBareNotFound, () => false)
}

/** The returned function's requests share one policy, so that the host's own address class covers its token service. */
function requester(session: AnonymousSession, host: UpstreamHost) {
  const policy = new DestinationPolicy(host.url)
  return (url: URL) => session.request(host, url, request, policy)
}

/** The status of the API root, unless its token realm is a diversion. The certificate is verified, and a login page counts as 401. */
export async function requestRoot(session: AnonymousSession, host: UpstreamHost): Promise<HostResponse> {
  try {
    const get = requester(session, host)
    const [own, shared = own] = [rootOf(host), registryRootOf(host)]
    let response = await get(own)
    if (response.status === 404 && shared.href !== own.href) response = await get(shared)
    const tokenServer = tokenUrl(response)
    const grant = tokenServer && (await get(tokenServer).catch((error: unknown) => noResponse(host, error)))
    if (grant && 'failure' in grant && grant.failure === 'diverted') return grant
    const { status, headers } = response
    const isPage =
      /^text\/html/i.test(headers['content-type'] ?? '') && !('docker-distribution-api-version' in headers)
    return { host, status: status === 200 && isPage ? 401 : status }
  } catch (error) {
    return noResponse(host, error)
  }
}

/**
 * Tests whether a host and its token server are up. The response has a `problem` only if they are not. The request contains no
 * secret, so the certificate is not verified, and a demand for a client certificate or a diversion counts as a response.
 */
export async function probeRoot(session: AnonymousSession, host: UpstreamHost): Promise<HostResponse> {
  const send = () => requestRootAndToken(session, host)
  const response = await session.limits.send(host, { quota: 'lookups', send, repeat: send })
  return isFromRegistry(response.status) || response.limit ? { host, status: response.status } : response
}

async function requestRootAndToken(session: AnonymousSession, host: UpstreamHost): Promise<HostResponse> {
  let problemPrefix = ''
  const failed = (response: HostResponse) => ({ ...response, problem: `${problemPrefix}${response.problem}` })
  const get = requester(session, { ...host, skipVerify: true })
  try {
    let response: AnonymousResponse = await get(rootOf(host))
    const tokenServer = tokenUrl(response)
    if (tokenServer !== undefined) {
      problemPrefix = 'its token server '
      response = { ...(await get(tokenServer)), login: 'failed' }
    }
    return failed(errorResponse(host, response))
  } catch (error) {
    const response = noResponse(host, error)
    return response.failure === 'tls' || response.failure === 'diverted'
      ? { host, status: response.status }
      : failed(response)
  }
}

/** The host's `WWW-Authenticate` header for an anonymous client, or undefined if it sends none or does not respond. */
export async function requestChallenge(
  session: AnonymousSession,
  host: UpstreamHost,
): Promise<string | undefined> {
  const response = await session
    .request({ ...host, skipVerify: true }, rootOf(host), request)
    .catch(() => undefined)
  return response?.headers['www-authenticate']
}
