// The only record of rate limits. All of Starling's own requests for manifests, blobs and API roots pass through it, and pause here.

import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { limitExpiryMs, type RateLimit } from '../../base/core/rate-limit.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { outcomeOf } from './classify.ts'
import { type HostResponse, hostId, type LimitDetails } from './host-response.ts'

/** The time until a recheck is as long as the limit has lasted, within `min` and `max`. `Retry-After` can extend it to `asked`. */
export const recheckMs = { min: 15_000, max: 60_000, asked: 120_000 }
const maxHosts = 1_024
const maxRepositories = 256

/** Registries count these apart. `lookups` are the requests that any pull begins with: a token, and HEAD for a manifest. */
const quotas = ['lookups', 'downloads', 'blobs'] as const
type Quota = (typeof quotas)[number]

export interface LimitedRequest {
  readonly quota: Quota
  /** Undefined for the API root. */
  readonly repository?: string
  readonly isForTag?: boolean
  /** The request fetches no token. */
  readonly stopsAtLogin?: boolean | undefined
  /** See `ManifestRequest`. */
  readonly ignoresPause?: boolean | undefined
  readonly maxAgeMs?: number | undefined
  send(): Promise<HostResponse>
  /** Sends the request through all its steps, with a new token and without a caller. */
  repeat(): Promise<HostResponse>
}

interface HostLimit {
  /** The last limited response, which a paused request gets. */
  response: HostResponse & { readonly limit: RateLimit }
  details: LimitDetails
  request: LimitedRequest
  seenMs: number
  /** The repositories that have met the limit. */
  readonly repositories: Set<string | undefined>
  /** False while only other requests have met the limit, which may be one on downloads by digest. */
  stopsTags: boolean
  /** False after any other response, until the limit is met again. */
  isPaused: boolean
  /** The last paused request. The recheck repeats it, because the limit may not apply to its repository. */
  paused?: LimitedRequest | undefined
  dueMs: number
}

interface HostRecord {
  readonly limits: Map<Quota, HostLimit>
  /** Its last request has failed for another reason than a limit. */
  isFailing: boolean
}

/** A cache may be limited by only one of the registries behind it. */
const keyOf = ({ url, namespace = '' }: UpstreamHost) => `${url} ${namespace}`

/** Whether a request would get the response that is known. */
function pauses(known: HostLimit, quota: Quota, request: LimitedRequest, nowMs: number): boolean {
  const isBlobWithToken = request.quota === 'blobs' && known.response.limit.stage === 'token'
  const isCovered =
    quota === request.quota || (quota === 'lookups' && (request.quota === 'downloads' || isBlobWithToken))
  // Another repository may be withdrawn, or require a login, and only a limited token service hides that from every request.
  const mayStandIn =
    known.response.limit.stage === 'token' || quota !== 'lookups' || request.repository === undefined
  // The limit may not apply to another repository at all, so a request for one serves as the recheck.
  const isAlike = known.repositories.has(request.repository) || (mayStandIn && nowMs < known.dueMs)
  const isTagCheck = request.quota === 'lookups' && request.isForTag
  return known.isPaused && isCovered && isAlike && (known.stopsTags || !isTagCheck)
}

/** A registry may refuse a private repository before it counts the request, and send a challenge while the next step is limited. */
function showsEnd(known: HostLimit, request: LimitedRequest, response: HostResponse): boolean {
  const outcome = outcomeOf(response)
  if (outcome === 'served' && request.repository !== undefined) return true
  const isAsDeep = !request.stopsAtLogin || !known.details.hasLogin
  return outcome !== 'outage' && isAsDeep && request.repository === known.request.repository
}

export class RateLimits {
  readonly #clock: Clock
  readonly #records = createLru<string, HostRecord>(maxHosts)

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The limit that stops a pull at its earliest step. */
  of(hosts: readonly UpstreamHost[]): RateLimit | undefined {
    return this.#deciding(hosts)?.response.limit
  }

  /** The hosts after the one whose limit `of` returns, except its other scheme. They fail for Starling. Undefined without a limit. */
  hostsBehind(hosts: readonly UpstreamHost[]): UpstreamHost[] | undefined {
    const limited = this.#deciding(hosts)?.response.host
    if (limited === undefined) return undefined
    const later = hosts.slice(hosts.findLastIndex((host) => keyOf(host) === keyOf(limited)) + 1)
    return later.filter((host) => hostId(host) !== hostId(limited))
  }

  /** Whether `recheck` would send a request. */
  isDue(hosts: readonly UpstreamHost[]): boolean {
    return hosts.some((host) => this.#dueAt(host).length > 0)
  }

  /** Sends a request and records its response, or returns the known response while its step is limited. */
  async send(host: UpstreamHost, request: LimitedRequest): Promise<HostResponse> {
    const record = this.#recordOf(host)
    const nowMs = this.#clock.monotonicMs()
    const [quota, known] = [...record.limits].find(([at, one]) => pauses(one, at, request, nowMs)) ?? []
    if (known === undefined || request.ignoresPause || nowMs - known.seenMs >= (request.maxAgeMs ?? Infinity))
      return this.#observe(host, request, request.send)
    if (quota === request.quota && request.repository !== undefined) known.paused = request
    return { ...known.response, host }
  }

  /** Ends the pause of lookups until their limit is met again. */
  resume(hosts: readonly UpstreamHost[]): void {
    for (const host of hosts) {
      const known = this.#recordOf(host).limits.get('lookups')
      if (known !== undefined) known.isPaused = false
    }
  }

  /** Repeats one request for each limit that is due. Never rejects. */
  async recheck(hosts: readonly UpstreamHost[]): Promise<void> {
    const recheckAt = (host: UpstreamHost) =>
      this.#dueAt(host).map((known) => {
        const request = { ...(known.paused ?? known.request), stopsAtLogin: false }
        Object.assign(known, { paused: undefined, dueMs: this.#clock.monotonicMs() + recheckMs.max })
        return this.#observe(host, request, request.repeat)
      })
    await Promise.allSettled(hosts.flatMap(recheckAt))
  }

  #dueAt(host: UpstreamHost): HostLimit[] {
    const nowMs = this.#clock.monotonicMs()
    return [...this.#recordOf(host).limits.values()].filter(
      ({ isPaused, dueMs }) => isPaused && nowMs >= dueMs,
    )
  }

  /** Containerd passes on from a limited host, so only the last host counts that does not fail altogether. */
  #deciding(hosts: readonly UpstreamHost[]): HostLimit | undefined {
    const last = hosts.findLast((host) => !this.#recordOf(host).isFailing)
    const limits = last && this.#recordOf(last).limits
    return quotas.map((quota) => limits?.get(quota)).find(Boolean)
  }

  async #observe(host: UpstreamHost, request: LimitedRequest, send: () => Promise<HostResponse>) {
    const startedMs = this.#clock.monotonicMs()
    const { limited, ...response } = await send()
    const record = this.#recordOf(host)
    record.isFailing = outcomeOf(response) === 'outage' && limited === undefined
    if (limited !== undefined) return this.#met(record, request, response, limited)
    const known = record.limits.get(request.quota)
    if (known === undefined || startedMs < known.seenMs) return response
    if (showsEnd(known, request, response)) record.limits.delete(request.quota)
    else if (record.isFailing || (request.repository && !request.stopsAtLogin)) known.isPaused = false
    return response
  }

  #met({ limits }: HostRecord, request: LimitedRequest, limited: HostResponse, details: LimitDetails) {
    const quota = details.isOfToken ? 'lookups' : request.quota
    const [known, seenMs] = [limits.get(quota), this.#clock.monotonicMs()]
    const limit: RateLimit = {
      stage: details.isOfToken ? 'token' : quota === 'blobs' ? quota : 'manifests',
      sinceMs: known?.response.limit.sinceMs ?? seenMs,
      ...(quota !== 'lookups' && { isDownloadsOnly: true }),
    }
    const response = { ...limited, limit, ...(details.hasLogin && { wasChallenged: true as const }) }
    const repositories = known?.repositories ?? new Set()
    if (repositories.size >= maxRepositories) repositories.clear()
    repositories.add(request.repository)
    const waitMs = Math.max(
      recheckMs.min,
      Math.min(seenMs - limit.sinceMs, recheckMs.max),
      Math.min(details.retryAfterMs, recheckMs.asked),
    )
    const seen = { response, details, request, seenMs, repositories, isPaused: true, dueMs: seenMs + waitMs }
    const stopsTags = known?.stopsTags === true || request.isForTag === true || limit.stage === 'token'
    limits.set(quota, { ...known, ...seen, stopsTags })
    return response
  }

  /** Creates the record if necessary, and expires its limits. */
  #recordOf(host: UpstreamHost): HostRecord {
    const record = this.#records.get(keyOf(host)) ?? { limits: new Map(), isFailing: false }
    this.#records.set(keyOf(host), record)
    for (const [quota, { seenMs }] of record.limits)
      if (this.#clock.monotonicMs() - seenMs >= limitExpiryMs) record.limits.delete(quota)
    return record
  }
}
