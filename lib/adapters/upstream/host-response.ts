import { hash } from 'node:crypto'
import type { Digest } from '../../base/core/digest.ts'
import type { ManifestHead } from '../../base/core/lookup.ts'
import type { RateLimit } from '../../base/core/rate-limit.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { type Denial, denials, type HostStatus, isRateLimit, outcomeOf } from './classify.ts'
import { type FinalResponse, RequestFailure, routeTo } from './connections.ts'

export interface LimitDetails {
  /** The token service has sent the response. */
  readonly isOfToken: boolean
  /** The host has demanded a token before it. */
  readonly hasLogin: boolean
  /** Zero without the header. */
  readonly retryAfterMs: number
}

/** The outcome of an anonymous request to one host. */
export interface HostResponse extends HostStatus {
  readonly host: UpstreamHost
  /** Describes an error status or a failure for the user. */
  readonly problem?: string
  /** The manifest's digest, if the status is 200. */
  readonly digest?: Digest
  /** Set with `digest`, if the response to a HEAD request states the manifest's size. */
  readonly head?: ManifestHead
  /** The manifest, if the request has `keepsBody`. */
  readonly body?: Buffer | undefined
  /** Whether a redirect led to another repository or reference. */
  readonly isRenamed?: boolean
  /** See `TagCheck`. It counts as a refusal, because it may be a login page. */
  readonly page?: Digest
  /** The status is one of the `denials`, and comes from a registry or its token service. */
  readonly isExplicit?: true
  /** The host or its token service has responded 401 or 403, and not with a web page. Registries agree on no other format. A diversion counts too. */
  readonly isDenied?: true
  /** The host has requested credentials on the way to this response. Containerd sends none otherwise. */
  readonly wasChallenged?: true
  /**
   * The refusal may show only that Starling lacks containerd's client certificate, as nginx's 400, 495 and 496 do. It keeps an image
   * private, but shows nothing about the registry behind the proxy.
   */
  readonly lacksCertificate?: true
  /** A slow 5xx, with which a gateway reports that the registry behind it has not responded. */
  readonly isTimeout?: boolean
  /** The details of a rate limit's response. `RateLimits` replaces them with `limit`. */
  readonly limited?: LimitDetails
  readonly limit?: RateLimit
}

export function errorResponse(
  host: UpstreamHost,
  { status, headers, url, login }: FinalResponse,
): HostResponse {
  const response = { host, status, problem: `${routeTo(url)} responded ${status}` }
  if (!isRateLimit(status)) return response
  const limited = {
    isOfToken: login === 'failed',
    hasLogin: login !== undefined,
    retryAfterMs: retryAfterMs(headers),
  }
  return { ...response, problem: `${response.problem}, a rate limit`, limited }
}

/** The header has seconds or a date (RFC 9110 §10.2.3). A date counts from the server's own, because the clocks may differ. */
function retryAfterMs({ 'retry-after': value = '', date = '' }: FinalResponse['headers']): number {
  return (/^\d+$/.test(value) ? 1000 * Number(value) : Date.parse(value) - Date.parse(date)) || 0
}

/** @throws `error`, unless it is a RequestFailure */
export function noResponse(host: UpstreamHost, error: unknown): HostResponse {
  if (!(error instanceof RequestFailure)) throw error
  return { host, status: error.code, failure: error.kind, problem: error.message }
}

export function isRefusal(response: HostResponse): boolean {
  return outcomeOf(response) === 'refused'
}

/**
 * The denial of the last host, if that blocks or lacks the image. No outage looks like a block, so a cache's block counts too. A deletion
 * must be the registry's own, and needs every earlier host to work, because the image may exist only there.
 */
export function denialOf(all: readonly HostResponse[]): Exclude<Denial, 'refused'> | undefined {
  const responses = withoutFailedSchemes(all)
  const last = responses.at(-1)
  const denial = last?.isExplicit && denials[last.status]
  if (denial === 'blocked') return denial
  const isCertain =
    last?.host.namespace === undefined && !responses.some((one) => outcomeOf(one) === 'outage')
  return denial === 'deleted' && isCertain ? denial : undefined
}

/** A plain-HTTP registry is usually followed by its own HTTPS address, whose failure shows nothing about the registry. */
export function withoutFailedSchemes(responses: readonly HostResponse[]): HostResponse[] {
  const responding = new Set(responses.flatMap(({ host, failure }) => (failure ? [] : hostId(host))))
  return responses.filter(({ host, failure }) => !failure || !responding.has(hostId(host)))
}

/** Names the host of a response, unless it is the registry itself. */
export function mirrorOf(response: HostResponse | undefined): { readonly mirror?: string } {
  const host = response?.host
  return host?.namespace === undefined ? {} : { mirror: `the endpoint ${URL.parse(host.url)?.host}` }
}

/** Whether containerd may succeed at this host with the node's credentials or TLS settings, which Starling lacks. */
export function mayServeContainerd(response: HostResponse): boolean {
  // Some registries hide private repositories behind 404.
  const isWithheld = isRefusal(response) || outcomeOf(response) === 'missing'
  // No credentials lift a block.
  const isBlocked = response.isExplicit && denials[response.status] === 'blocked'
  return response.failure === 'tls' || (isWithheld && !isBlocked && response.host.hasCredentials === true)
}

/** Whether a status shows that a registry is up. A 407 comes from a proxy, and so may a 5xx. */
export function isFromRegistry(status: number | string): boolean {
  return typeof status === 'number' && status < 500 && status !== 407
}

/**
 * Sends the request to each host in turn, as containerd's resolver does, and stops at the first that serves it. It also
 * stops if containerd might succeed where Starling did not: with a longer timeout, another CA or the node's credentials.
 * @param isServed defaults to a status of 200
 */
export async function tryInOrder(
  hosts: readonly UpstreamHost[],
  request: (host: UpstreamHost) => Promise<HostResponse>,
  isServed = (response: HostResponse) => response.status === 200,
): Promise<HostResponse[]> {
  const responses: HostResponse[] = []
  for (const host of hosts) {
    const response = await request(host)
    responses.push(response)
    if (isServed(response) || mayServeContainerd(response) || response.failure === 'unresponsive') break
  }
  return responses
}

/** Identifies a host in evidence, without the credentials that its URL may contain. */
export function hostId({ url }: UpstreamHost): string {
  const { host, pathname } = new URL(url)
  return hash('sha256', host + pathname, 'hex').slice(0, 8)
}

/** Whether the host works, and has served the content or may serve it to containerd. */
export function isServedOrWithheld(response: HostResponse): boolean {
  return response.status === 200 || isRefusal(response) || response.failure === 'diverted'
}

/** Describes the first redirect or token realm that Starling has not followed. */
export const diversionIn = (responses: readonly HostResponse[]): string | undefined =>
  responses.find(({ failure }) => failure === 'diverted')?.problem

/** Whether containerd can get a response from a registry's hosts. */
export type Availability =
  | { readonly state: 'up' | 'no-upstream' | 'hosts-unknown' }
  | { readonly state: 'down'; readonly problem: string }

export function availabilityOf(responses: readonly HostResponse[]): Availability {
  if (responses.length === 0) return { state: 'no-upstream' }
  const problem = responses.every(({ problem }) => problem !== undefined) ? responses[0]?.problem : undefined
  return problem === undefined ? { state: 'up' } : { state: 'down', problem }
}
