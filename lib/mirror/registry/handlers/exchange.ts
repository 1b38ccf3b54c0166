import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http'
import type { NextHost } from '../../../base/core/boot-entry.ts'
import { parseRange, wholeBody } from '../../../base/core/byte-range.ts'
import { type ClientRights, rightsOf } from '../../../base/core/client.ts'
import { challengeHeader, parseToken } from '../../../base/core/credential-test.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type {
  BlobName,
  Found,
  FoundDownload,
  FoundSpool,
  LookupTarget,
  PeerShare,
  RequestSource,
} from '../../../base/core/lookup.ts'
import { isPageType } from '../../../base/core/media-types.ts'
import type { GeneratedContent } from '../../../base/core/repair.ts'
import type { RequestReason } from '../../../base/core/request-reason.ts'
import { isContainerd, isContainerd21OrLater, streamsWithoutLength } from '../../../base/core/user-agent.ts'
import { forNewNode } from '../http/boot-failure.ts'
import type { ClientResponse } from '../http/client-response.ts'
import { etagOf } from '../http/conditional.ts'
import {
  askAgain,
  errorBody,
  failedPull,
  type MissSubject,
  missFailure,
  type OciFailure,
  reasonHeader,
} from '../http/oci-error.ts'
import type { RegistryRequest } from '../http/request.ts'
import type { Reserve, ResponseMemory } from '../response-memory.ts'
import type { TransferAttempt } from '../transfer/transfer-attempt.ts'
import type { Needs } from './services.ts'
import { untilOnline } from './until-online.ts'

/** How a request was handled, as a code and as one line for users. */
export interface Reason {
  readonly code: RequestReason
  readonly text: string
}

const commonHeaders = { 'docker-distribution-api-version': 'registry/2.0' } as const

/** One request, its response, and the fields for its log line. */
export class Exchange {
  readonly request: RegistryRequest
  readonly rights: ClientRights
  readonly headers: IncomingHttpHeaders
  readonly out: ClientResponse
  readonly reserve: Reserve
  source: RequestSource = 'none'
  /** The latest decision about the request. */
  reason: Reason = { code: 'pending', text: '' }
  registry: string | undefined
  peers: readonly string[] = []
  shares: readonly PeerShare[] = []
  /** The peer requests of the running transfer. */
  attempts: readonly TransferAttempt[] = []
  /** Whether the lookup found the content locally. Undefined before the lookup. */
  local: boolean | undefined
  /** `requeue` has sent the response. */
  isRequeued = false
  /** The response only makes containerd repeat the request with a token. */
  isChallenged = false
  /** Set for a new node's request: see `BootGate.admit`. */
  admit: ((exchange: Exchange, blob: BlobName) => Promise<boolean>) | undefined

  constructor(
    request: RegistryRequest,
    headers: IncomingHttpHeaders,
    out: ClientResponse,
    memory: ResponseMemory,
  ) {
    this.request = request
    this.rights = rightsOf(request)
    this.headers = headers
    this.out = out
    this.registry = request.registry
    this.reserve = memory.reserverFor(out, this.rights.role === 'new-node')
  }

  /** Looks up the content on the main thread. Returns undefined if a response has been sent instead. */
  async lookup(
    services: Needs<'cache' | 'control'>,
    target: LookupTarget,
    subject: MissSubject,
  ): Promise<Found | FoundDownload | FoundSpool | undefined> {
    const { registry, from, head, platform, isListedLayer, entry } = this.request
    const wanted = !head && this.rights.downloadsForNode && target.kind === 'digest'
    const token = parseToken(this.headers.authorization)
    const answer = await services.control.lookup({
      registry,
      target,
      from,
      ...(entry && { entry }),
      ...(head ? { head } : {}),
      ...(token && { token }),
      ...(isListedLayer && { isListedLayer }),
      ...(subject === 'blob' && !head && this.request.isUnfinished && { isUnfinished: true }),
      ...(platform === undefined ? {} : { platform }),
      ...(wanted
        ? {
            claim: {
              lost: [],
              sizeBytes: services.cache.likelySize(target.digest),
              offset: this.offset,
              canRequeue: this.canRequeue,
              ...(subject === 'manifest' && { isManifest: true }),
              ...(isPageType(this.headers.accept ?? '') && { isPage: true }),
            },
          }
        : {}),
    })
    this.registry = answer.registry
    this.local = answer.found && answer.source === 'store'
    if (answer.found && answer.source !== 'requeue') return answer
    if (!answer.found && answer.challenge !== undefined) return void this.#challenge(answer.challenge)
    if (!answer.found && answer.generated && this.out.isToThisHost) return void this.#send(answer.generated)
    if (wanted && subject === 'blob' && answer.registry !== undefined)
      await untilOnline(services.control, answer.registry, this.out.signal)
    if (answer.found) return void this.requeue()
    if (head && answer.resolved !== undefined) {
      const { digest, mediaType, sizeBytes } = answer.resolved
      this.source = 'memory'
      this.reason = { code: 'tag-moved', text: answer.detail }
      this.contentHead(digest, mediaType, sizeBytes)
      return void this.out.finish()
    }
    const failure = missFailure(answer, subject)
    // Containerd also resolves a digest as a blob, but only after a 404 for the manifest.
    if (answer.failure !== undefined && (!head || target.kind === 'tag' || subject === 'blob'))
      return void this.fail({ ...failure, ...failedPull(answer.failure) })
    const canRetry = answer.miss === 'still-listing' && this.rights.role === 'peer'
    this.fail(canRetry ? { ...failure, ...askAgain } : failure, answer.nextHost)
    return undefined
  }

  #challenge(challenge: string): void {
    this.isChallenged = true
    const header = challengeHeader(this.headers.host ?? '', challenge)
    this.out.head(401, { ...commonHeaders, 'www-authenticate': header, 'content-length': 0 }, 0)
    this.out.finish()
  }

  #send({ digest, mediaType, bytes }: GeneratedContent): void {
    this.source = 'memory'
    this.reason = { code: 'cached', text: 'the carrier of a repair' }
    this.contentHead(digest, mediaType, bytes.length)
    this.out.finishWith(bytes)
  }

  /** The offset of the first requested byte, or 0 if the request states none. */
  get offset(): number {
    const range = parseRange(this.headers.range)
    return range !== 'unsatisfiable' && range.kind === 'span' ? range.start : 0
  }

  get canRequeue(): boolean {
    return (
      !this.out.headSent &&
      this.rights.role !== 'new-node' &&
      isContainerd21OrLater(this.headers['user-agent'])
    )
  }

  /** Makes containerd free its download slot and repeat the request; lib/mirror/flights/planner/download-queue.ts has the reason. */
  requeue(): void {
    this.isRequeued = true
    const text = 'requeued: another download needs its slot first'
    this.reason = { code: 'requeued', text }
    const range = parseRange(this.headers.range)
    // The announced byte never arrives, so the body counts as truncated with or without a length.
    const length = streamsWithoutLength(this.headers['user-agent']) ? {} : { 'content-length': 1 }
    const headers = { ...commonHeaders, ...length }
    if (range === wholeBody || range === 'unsatisfiable' || range.kind !== 'span')
      this.out.head(200, headers, 0)
    else this.out.head(206, { ...headers, 'content-range': `bytes ${range.start}-${range.start}/*` }, 0)
    this.out.truncate()
  }

  /** Records why the body is incomplete. */
  endedEarly({ code, text }: Reason): void {
    this.reason = { code, text: [this.reason.text, `ended early: ${text}`].filter(Boolean).join('; ') }
  }

  /** Sends an error response. For an aborted request, the reason for the abort replaces it. */
  fail(failure: OciFailure, nextHost?: NextHost): void {
    const { signal } = this.out
    const answer = signal.aborted ? unavailable(abortReason(signal)) : failure
    this.reason = { code: answer.reason, text: answer.message }
    const { seesReasons } = this.rights
    // Containerd does not read the body of a 404. It closes the connection instead, which costs a TLS handshake.
    const isEmpty = answer.status === 404 && isContainerd(this.headers['user-agent'])
    sendFailure(
      this.out,
      seesReasons ? answer : forNewNode(answer, this.request, this.headers['user-agent'], nextHost),
      this.request.head,
      isEmpty || !seesReasons,
    )
  }

  /** Sends the headers of a 200 or 206 response. */
  contentHead(digest: Digest, mediaType: string, length: number, more: OutgoingHttpHeaders = {}): void {
    const isRange = more['content-range'] !== undefined
    // Given a length, containerd may request the rest as parallel ranges. It sends those to this host only, and fails
    // the pull on any error. Without a length it reads one stream, which it can resume at the registry.
    const isChunked = isRange && streamsWithoutLength(this.headers['user-agent'])
    this.out.head(
      isRange ? 206 : 200,
      {
        ...contentHeaders(digest),
        'content-type': mediaType,
        ...(isChunked ? {} : { 'content-length': length }),
        ...more,
      },
      this.request.head ? 0 : length,
    )
  }

  /** Responds 304 (RFC 9110 §15.4.5). */
  notModified(digest: Digest): void {
    this.reason = { code: 'not-modified', text: 'the client has it already' }
    this.source = 'memory'
    this.out.head(304, contentHeaders(digest), 0)
    this.out.finish()
  }

  json(value: unknown, more: OutgoingHttpHeaders = {}): void {
    const body = Buffer.from(JSON.stringify(value))
    this.out.head(
      200,
      { ...commonHeaders, 'content-type': 'application/json', 'content-length': body.length, ...more },
      this.request.head ? 0 : body.length,
    )
    this.out.finishWith(body)
  }
}

/** Describes why a request was aborted. */
export function abortReason(signal: AbortSignal): Reason {
  if (signal.reason === 'shutdown') return { code: 'shutdown', text: 'this node is shutting down' }
  if (signal.reason === 'released')
    return { code: 'busy', text: 'this node is too busy or slow, so the new node uses the registry' }
  return { code: 'disconnected', text: 'the client disconnected' }
}

export function unavailable({ code, text }: Reason): OciFailure {
  return { status: 503, code: 'UNAVAILABLE', reason: code, message: text }
}

function contentHeaders(digest: Digest): OutgoingHttpHeaders {
  return { ...commonHeaders, 'docker-content-digest': digest, etag: etagOf(digest) }
}

/** Sends an OCI error. The message and its code are also in headers, for responses without a body. */
export function sendFailure(
  out: ClientResponse,
  failure: OciFailure,
  headOnly: boolean,
  isEmpty = false,
): void {
  const body = Buffer.from(isEmpty ? '' : errorBody(failure))
  const headers = {
    ...commonHeaders,
    ...failure.headers,
    'content-type': 'application/json',
    'content-length': body.length,
    'starling-reason': reasonHeader(failure.message),
    'starling-reason-code': failure.reason,
  }
  out.head(failure.status, headers, headOnly ? 0 : body.length, failure.phrase)
  out.finishWith(body)
}
