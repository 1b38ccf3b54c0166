import type { IncomingMessage } from 'node:http'
import { addAbortSignal, type Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import type { Digest } from '../../base/core/digest.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { type AnonymousRequest, type AnonymousSession, contentUrl } from './anonymous-session.ts'
import type { BodyConsumer } from './connections.ts'
import {
  errorResponse,
  type HostResponse,
  isServedOrWithheld,
  noResponse,
  tryInOrder,
} from './host-response.ts'
import type { LimitedRequest } from './rate-limits.ts'
import type { UpstreamEvents } from './upstream-events.ts'

const request = {
  method: 'GET',
  headers: { range: 'bytes=0-0' },
  stepTimeoutMs: 5_000,
  maxBodySizeBytes: 1_024,
} as const

type RequestedBlob = { readonly repository: string; readonly digest: Digest }
type BlobRequestOptions = Pick<AnonymousRequest, 'onRequest' | 'headers' | 'consume' | 'needsNewToken'> &
  Pick<LimitedRequest, 'ignoresPause'>

/**
 * Requests the first byte of a blob from one host. The status is 200 if the host serves it, and 401 for a login page.
 * @param options `headers` replaces the range
 */
export function requestBlob(
  session: AnonymousSession,
  host: UpstreamHost,
  blob: RequestedBlob,
  options: BlobRequestOptions,
): Promise<HostResponse> {
  return session.limits.send(host, {
    quota: 'blobs',
    repository: blob.repository,
    ignoresPause: options.ignoresPause,
    send: () => sendRequest(session, host, blob, options),
    repeat: () => sendRequest(session, host, blob, { needsNewToken: true }),
  })
}

/** Requests a blob from each host in turn, until one serves or withholds it. */
export function requestAtHosts(
  session: AnonymousSession,
  hosts: readonly UpstreamHost[],
  blob: RequestedBlob,
  options: BlobRequestOptions = {},
): Promise<HostResponse[]> {
  // After the mirror has resolved a name, containerd has no token yet.
  const send = (host: UpstreamHost) => requestBlob(session, host, blob, { ...options, needsNewToken: true })
  return tryInOrder(hosts, send, isServedOrWithheld)
}

async function sendRequest(
  session: AnonymousSession,
  host: UpstreamHost,
  blob: RequestedBlob,
  options: BlobRequestOptions,
): Promise<HostResponse> {
  const repository = host.rewrite?.(blob.repository) ?? blob.repository
  try {
    const target = contentUrl(host, `/${repository}/blobs/${blob.digest}`)
    const response = await session.request(host, target, {
      ...request,
      repository,
      ...options,
    })
    const { status, headers } = response
    if (status >= 400) return errorResponse(host, response)
    const isBlob = (status === 200 || status === 206) && !/^text\/html/i.test(headers['content-type'] ?? '')
    return { host, status: isBlob ? 200 : 401 }
  } catch (error) {
    return noResponse(host, error)
  }
}

export interface SampleLimits {
  readonly maxBytes: number
  readonly maxMs: number
}

export interface BlobSample {
  readonly bytes: number
  /** Measured from the response headers. */
  readonly durationMs: number
}

/** Discards a body until it ends or reaches a limit, and then closes it. */
export function measureBody(body: Readable, { maxBytes, maxMs }: SampleLimits): Promise<BlobSample> {
  const startedMs = performance.now()
  let bytes = 0
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer)
      resolve({ bytes: Math.min(bytes, maxBytes), durationMs: performance.now() - startedMs })
      body.destroy()
    }
    const timer = setTimeout(finish, maxMs)
    body.on('error', finish).once('end', finish)
    body.on('data', (chunk: Buffer) => {
      bytes += chunk.length
      // A host may ignore the range.
      if (bytes > maxBytes) finish()
    })
  })
}

const idleTimeoutMs = 60_000

/** Returns the first body that `send` receives, and keeps its request open until the body ends, stalls or is destroyed. */
export function lendBody(
  send: (consume: BodyConsumer) => Promise<unknown>,
  signal: AbortSignal | undefined,
  events: UpstreamEvents,
): Promise<IncomingMessage | undefined> {
  return new Promise((resolve) => {
    let isLent = false
    void send(async (body) => {
      if (isLent) return void body.destroy()
      isLent = true
      body.setTimeout(idleTimeoutMs, () => body.destroy())
      // Without the pause, the listener would consume the body before the caller reads it.
      body.pause().on('data', (chunk: Buffer) => events.emit('downloaded', chunk.length))
      resolve(signal ? addAbortSignal(signal, body) : body)
      await finished(body).catch(() => {})
    }).then(() => resolve(undefined))
  })
}
