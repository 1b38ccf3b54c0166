import type { IncomingHttpHeaders } from 'node:http'
import { listedLayerParameter, unfinishedParameter } from '../../../base/core/candidate.ts'
import { type ClientKind, type ClientRole, clientKind } from '../../../base/core/client.ts'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import type { ContentRequest, MirrorEntry } from '../../../base/core/lookup.ts'
import {
  fromStarlingHeader,
  registryHeader,
  secondEntryHeader,
  secondEntryPath,
} from '../../../base/core/mirror-header.ts'
import { type Platform, parsePlatform } from '../../../base/core/platform.ts'
import { canonicalRegistry, isRegistryHost, isRepository, isTag } from '../../../base/core/reference.ts'
import type { OciFailure } from './oci-error.ts'

/** Pagination parameters (OCI distribution specification, "Listing Tags"). */
export interface PageQuery {
  /** The requested page size, if any. */
  readonly limit: number | undefined
  /** The list begins after this name. */
  readonly after: string | undefined
}

export type RegistryRoute =
  | { readonly kind: 'base' }
  | { readonly kind: 'manifest'; readonly name: string; readonly tag: string }
  | { readonly kind: 'manifest'; readonly name: string; readonly digest: Digest }
  | { readonly kind: 'blob'; readonly name: string; readonly digest: Digest }
  | {
      readonly kind: 'chunk-map'
      readonly name: string
      readonly digest: Digest
      readonly needsPieces: boolean
      readonly mayHash: boolean
    }
  | { readonly kind: 'tags'; readonly name: string; readonly page: PageQuery }
  | { readonly kind: 'catalog'; readonly page: PageQuery }

/** A well-formed request. The content that it names may not exist. */
export interface RegistryRequest {
  readonly head: boolean
  readonly route: RegistryRoute
  /** Canonical registry of `ns`; undefined if the request had none. */
  readonly registry: string | undefined
  readonly from: ClientKind
  readonly entry?: MirrorEntry
  /** See `LookupQuery.isListedLayer`. */
  readonly isListedLayer?: true
  /** See `LookupQuery.isUnfinished`. */
  readonly isUnfinished?: true
  /** The platform to resolve a tag for. Defaults to this machine's. */
  readonly platform?: Platform
}

/** The header by which a proxying node marks its requests. */
export const hopHeader = 'starling-hop'

/** Starling's own commands set this header to pull for another platform, such as `linux/arm64`. */
const platformHeader = 'starling-platform'

/** A client's request ID, under which the ops API later reports the outcome. */
const requestIdHeader = 'starling-request'

const maxUrlLength = 4096
const maxLastLength = 512

/** Returns the request ID, or undefined if it is missing or malformed. */
export function requestIdOf(headers: IncomingHttpHeaders): string | undefined {
  const id = headers[requestIdHeader]
  return typeof id === 'string' && /^[A-Za-z0-9-]{1,64}$/.test(id) ? id : undefined
}

function failure(status: number, code: OciFailure['code'], message: string): { failure: OciFailure } {
  return { failure: { status, code, reason: 'invalid-request', message } }
}

function shown(text: string): string {
  return JSON.stringify(text.length > 100 ? `${text.slice(0, 100)}…` : text)
}

type Parsed<T> = { readonly value: T } | { readonly failure: OciFailure }

/**
 * Parses a request (OCI distribution specification, "Endpoints", plus containerd's `ns`). Never throws: an invalid
 * request yields its error response.
 */
export function parseRequest(
  method: string,
  url: string,
  headers: IncomingHttpHeaders,
  isAnonymous = false,
): Parsed<RegistryRequest> {
  if (url.length > maxUrlLength) {
    return failure(414, 'NAME_INVALID', `the request target is longer than ${maxUrlLength} characters`)
  }
  const target = url.replace(/^https?:\/\/[^/?#]*/i, '')
  const mark = target.indexOf('?')
  const asked = (mark === -1 ? target : target.slice(0, mark)).replace(/%3a/gi, ':')
  const isSecondEntry = asked.startsWith(`${secondEntryPath}/`)
  const path = isSecondEntry ? `/v2${asked.slice(secondEntryPath.length)}` : asked
  const query = new URLSearchParams(mark === -1 ? '' : target.slice(mark + 1))
  if (path !== '/v2' && !path.startsWith('/v2/')) {
    return failure(
      404,
      'UNSUPPORTED',
      `${shown(path)} is not a path of the registry API, which begins with /v2/`,
    )
  }
  if (method !== 'GET' && method !== 'HEAD') {
    return {
      failure: {
        status: 405,
        code: 'UNSUPPORTED',
        reason: 'invalid-request',
        message: `this mirror is read-only: ${method.slice(0, 20)} is not served`,
        headers: { allow: 'GET, HEAD' },
      },
    }
  }
  const role = roleOf(headers)
  if (role === 'starling' && registryHeader in headers) query.set('ns', String(headers[registryHeader]))
  const registry = parseRegistry(query)
  if ('failure' in registry) return registry
  const route = parseRoute(path, query)
  if ('failure' in route) return route
  const from = clientKind(role, isAnonymous)
  const entry = isSecondEntry ? 'second' : secondEntryHeader in headers && 'first'
  const head = method === 'HEAD'
  const platform = parsePlatform(String(headers[platformHeader] ?? ''))
  return {
    value: {
      head,
      route: route.value,
      registry: registry.value,
      from,
      ...(entry && role !== 'peer' && !isAnonymous && { entry }),
      ...(role === 'peer' && query.has(listedLayerParameter) && { isListedLayer: true }),
      ...(from === 'peer' && query.has(unfinishedParameter) && { isUnfinished: true }),
      ...(platform === undefined || platform === 'all' ? {} : { platform }),
    },
  }
}

function roleOf(headers: IncomingHttpHeaders): ClientRole {
  if (headers[hopHeader] === '1') return 'peer'
  return headers[fromStarlingHeader] === '1' ? 'starling' : 'containerd'
}

/** The content under which observers record a request. */
export function requestedContent({ route, entry }: RegistryRequest): ContentRequest | undefined {
  if (route.kind !== 'manifest' && route.kind !== 'blob') return undefined
  // The first entry of hosts.toml has already reported the miss of a digest.
  if (entry === 'second' && 'digest' in route) return undefined
  const kind = route.kind === 'blob' ? 'blobs' : 'manifests'
  return { repository: route.name, kind, target: 'tag' in route ? route.tag : route.digest }
}

function parseRegistry(query: URLSearchParams): Parsed<string | undefined> {
  const names = [...new Set(query.getAll('ns'))]
  if (names.length === 0 || (names.length === 1 && names[0] === '')) return { value: undefined }
  const [name = ''] = names
  if (names.length > 1) return failure(400, 'NAME_INVALID', 'the request names more than one registry in ns')
  if (!isRegistryHost(name)) {
    return failure(400, 'NAME_INVALID', `ns=${shown(name)} is not a registry host with an optional port`)
  }
  return { value: canonicalRegistry(name) }
}

function parseRoute(path: string, query: URLSearchParams): Parsed<RegistryRoute> {
  if (path === '/v2' || path === '/v2/') return { value: { kind: 'base' } }
  if (path === '/v2/_catalog') {
    const page = parsePage(query)
    return 'failure' in page ? page : { value: { kind: 'catalog', page: page.value } }
  }
  const match = /^\/v2\/(.+)\/(manifests|blobs|tags|referrers)\/([^/]*)$/s.exec(path)
  if (match === null) return failure(404, 'UNSUPPORTED', `${shown(path)} is not a path of the registry API`)
  const [, name = '', kind, last = ''] = match
  if (!isRepository(name)) return failure(400, 'NAME_INVALID', `${shown(name)} is not a repository name`)
  if (kind === 'manifests') return parseManifestRoute(name, last)
  if (kind === 'tags') {
    if (last !== 'list')
      return failure(404, 'UNSUPPORTED', `tags/${shown(last)} is not a path of the registry API`)
    const page = parsePage(query)
    return 'failure' in page ? page : { value: { kind: 'tags', name, page: page.value } }
  }
  if (!isDigest(last)) return notServed(last, 'BLOB_UNKNOWN')
  if (kind === 'blobs') {
    if (query.get('chunk-map') !== '1') return { value: { kind: 'blob', name, digest: last } }
    const [needsPieces, mayHash] = [query.get('pieces') !== '0', query.get('hash') !== '0']
    return { value: { kind: 'chunk-map', name, digest: last, needsPieces, mayHash } }
  }
  return failure(404, 'UNSUPPORTED', 'the referrers API is not served by this mirror; query the registry')
}

function parseManifestRoute(name: string, reference: string): Parsed<RegistryRoute> {
  if (isDigest(reference)) return { value: { kind: 'manifest', name, digest: reference } }
  if (reference.includes(':')) return notServed(reference, 'MANIFEST_UNKNOWN')
  if (isTag(reference)) return { value: { kind: 'manifest', name, tag: reference } }
  return failure(404, 'MANIFEST_UNKNOWN', `${shown(reference)} is neither a tag nor a digest`)
}

/**
 * A digest with another algorithm is well-formed (OCI image specification, "Digests"), so it is a miss rather than an
 * error.
 */
function notServed(text: string, unknown: OciFailure['code']): Parsed<never> {
  if (/^(?!sha256:)[a-z0-9]+(?:[+._-][a-z0-9]+)*:[A-Za-z0-9=_-]+$/.test(text)) {
    return failure(404, unknown, `${shown(text)} is not served: this mirror knows digests of sha256 only`)
  }
  return failure(
    400,
    'DIGEST_INVALID',
    `${shown(text)} is not a digest: expected sha256: and 64 lower-case hexadecimal digits`,
  )
}

function parsePage(query: URLSearchParams): Parsed<PageQuery> {
  const limit = query.get('n')
  const after = query.get('last')
  if (limit !== null && !/^\d{1,9}$/.test(limit)) {
    return failure(400, 'PAGINATION_NUMBER_INVALID', `n=${shown(limit)} is not a number of names`)
  }
  if (after !== null && after.length > maxLastLength) {
    return failure(400, 'NAME_INVALID', `last= is longer than ${maxLastLength} characters`)
  }
  return { value: { limit: limit === null ? undefined : Number(limit), after: after ?? undefined } }
}
