import { X509Certificate } from 'node:crypto'
import { Agent, type RequestOptions } from 'node:https'
import type { PeerCertificate, TLSSocket } from 'node:tls'
import { readAtMost } from '../../base/core/bounded.ts'
import type { KeyPair, Revocation } from '../../base/core/credentials.ts'
import { type ErrorCode, errorCodes, StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { httpRequest, jsonBody } from '../../base/system/http-request.ts'
import { isServerCertificate } from '../trust/certificate-role.ts'
import type { Identity } from '../trust/identity.ts'
import { type JoinRefusal, JoinRefusedError } from '../trust/join-refusal.ts'
import { bearerOf, isRevokedBearer } from '../trust/revocation-list.ts'
import { identityHeader, provedIdentity, proveIdentity } from './identity-proof.ts'

const maxBundleSizeBytes = 262_144
const maxAnswerSizeBytes = 64 * 2 ** 20
const defaultTimeoutMs = 15_000

export interface SupervisorTarget {
  /** Server URL, as `https://host:port`. */
  readonly url: string
  /** Trusted CA certificates (PEM). The server's chain must end at a self-signed one. */
  readonly anchors: readonly string[]
  /** Client certificate to present. Omitted when joining with a token. */
  readonly client?: KeyPair
  /** Revoked servers are rejected even if their certificates are otherwise valid. */
  readonly revocations?: readonly Revocation[]
  /** Identity to prove with each request (identity-proof.ts). */
  readonly identity?: Identity
  /** Identity that the server must prove. If undefined, a valid server certificate is sufficient. */
  readonly expected?: PeerId | undefined
}

export interface CallOptions {
  readonly body?: object
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

/** HTTPS client for one server. */
export interface SupervisorClient extends Disposable {
  /**
   * Sends a request and returns the parsed JSON response. The server's certificate is verified before any data is sent.
   * @throws StarlingError SERVER_UNTRUSTED, SERVER_UNREACHABLE; JoinRefusedError
   */
  call<T>(method: 'GET' | 'POST', path: string, options?: CallOptions): Promise<T>
  close(): void
}

interface Answer {
  readonly status: number
  readonly text: string
}

/**
 * Downloads a server's CA bundle without verifying the server or sending secrets. The caller must verify the bundle.
 * @throws StarlingError SERVER_UNREACHABLE
 */
export async function fetchCaBundle(url: string, signal?: AbortSignal): Promise<string> {
  const { status, text } = await send(url, '/cacerts', {
    method: 'GET',
    agent: false,
    rejectUnauthorized: false,
    maxSizeBytes: maxBundleSizeBytes,
    timeoutMs: defaultTimeoutMs,
    signal,
  })
  if (status === 200) return text
  throw unreachable(url, `unexpected HTTP status ${status}`)
}

/** Returns an error if a CA-signed certificate lacks the server role or is revoked. */
function serverFault({ raw }: PeerCertificate, revocations: readonly Revocation[]): Error | undefined {
  const fault = (message: string, code: string) => Object.assign(new Error(message), { code })
  if (!isServerCertificate(raw)) return fault('its certificate does not have the server role', 'CERT_ROLE')
  const bearer = bearerOf(new X509Certificate(raw))
  if (!isRevokedBearer(revocations, bearer)) return undefined
  return fault(`the server ${bearer.name} was revoked`, 'CERT_REVOKED')
}

export function createSupervisorClient({
  url,
  anchors,
  client,
  revocations = [],
  identity,
  expected,
}: SupervisorTarget): SupervisorClient {
  const agent = new Agent({
    keepAlive: true,
    maxSockets: 4,
    maxCachedSessions: 0,
    ca: [...anchors],
    ...(client === undefined ? {} : { cert: client.certPem, key: client.keyPem }),
    minVersion: 'TLSv1.2',
    // Every node has a certificate from this CA, so check the server role instead of the host name. The check is set on
    // the agent because a per-request option would disable connection reuse.
    checkServerIdentity: (_host, certificate) => serverFault(certificate, revocations),
  })
  return {
    async call<T>(method: 'GET' | 'POST', path: string, options: CallOptions = {}): Promise<T> {
      const { status, text } = await send(url, path, {
        agent,
        method,
        body: options.body,
        timeoutMs: options.timeoutMs ?? defaultTimeoutMs,
        signal: options.signal,
        maxSizeBytes: maxAnswerSizeBytes,
        identity,
        expected,
      })
      const value = parse(url, text)
      if (status === 200) return value as T
      throw failureOf(url, status, value)
    },
    close: () => agent.destroy(),
    [Symbol.dispose]: () => agent.destroy(),
  }
}

interface SendOptions extends Omit<RequestOptions, 'signal'> {
  readonly body?: object | undefined
  readonly timeoutMs: number
  readonly signal?: AbortSignal | undefined
  readonly maxSizeBytes: number
  readonly identity?: Identity | undefined
  readonly expected?: PeerId | undefined
}

async function send(url: string, path: string, options: SendOptions): Promise<Answer> {
  const { body, timeoutMs, signal, maxSizeBytes, identity, expected, ...http } = options
  const deadline = AbortSignal.timeout(timeoutMs)
  const fail = (error: unknown): never => {
    throw errorOf(url, error, deadline.aborted)
  }
  const incoming = await httpRequest(new URL(path, url), {
    ...http,
    ...jsonBody(body),
    signal: signal === undefined ? deadline : AbortSignal.any([signal, deadline]),
    sessionHeaders:
      identity && ((socket) => ({ [identityHeader]: proveIdentity(socket, 'dialer', identity) })),
  }).catch(fail)
  const shown = incoming.headers[identityHeader]
  const isChecked = expected !== undefined && incoming.statusCode === 200
  if (isChecked && provedIdentity(incoming.socket as TLSSocket, 'listener', shown) !== expected) {
    incoming.destroy()
    throw identityMismatchError(url, expected)
  }
  const bytes = await readAtMost(incoming, maxSizeBytes).catch(fail)
  if (bytes === undefined) throw unreachable(url, 'the response is too large')
  return { status: incoming.statusCode ?? 0, text: bytes.toString() }
}

function identityMismatchError(url: string, expected: PeerId): StarlingError {
  const message = `${url} did not prove the expected server identity ${expected}`
  return new StarlingError('SERVER_UNTRUSTED', message, {
    hint: 'if that server lost its trust directory, remove its server directory too and rejoin with a server token',
  })
}

function errorOf(url: string, error: unknown, timedOut: boolean): StarlingError {
  const code = systemErrorCode(error) ?? ''
  if (/CERT|SIGNATURE|ISSUER|ALTNAME|UNTRUSTED|PATH_LENGTH|INVALID_PURPOSE|INVALID_CA/.test(code)) {
    const why = error instanceof Error ? error.message : code
    return new StarlingError('SERVER_UNTRUSTED', `${url} is not a server of this cluster: ${why}`, {
      hint: 'no secret was sent; check the address, the token and the clock',
      cause: error,
    })
  }
  return unreachable(url, timedOut ? 'timed out' : code || String(error), error)
}

function unreachable(url: string, why: string, cause?: unknown): StarlingError {
  const hint = 'check that the server is running and that the firewall allows its port (9345 by default)'
  return new StarlingError('SERVER_UNREACHABLE', `request to ${url} failed: ${why}`, { hint, cause })
}

function parse(url: string, text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw unreachable(url, 'the response is not from a Starling server', cause)
  }
}

function failureOf(url: string, status: number, value: unknown): StarlingError {
  const { code, message, reason } = (value as { error?: Record<string, unknown> } | null)?.error ?? {}
  const text = typeof message === 'string' ? message.slice(0, 500) : `status ${status}`
  if (typeof reason === 'string') return new JoinRefusedError(reason as JoinRefusal, text)
  const known = typeof code === 'string' && Object.hasOwn(errorCodes, code) ? (code as ErrorCode) : undefined
  return status >= 500
    ? unreachable(url, text)
    : new StarlingError(known ?? 'SERVER_UNREACHABLE', `${url}: ${text}`)
}
