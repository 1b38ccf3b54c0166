import type { Agent } from 'node:http'
import { Agent as HttpsAgent } from 'node:https'
import { connectionProblem, systemErrorCode } from '../core/errors.ts'
import { Agent as HttpAgent } from '../system/http.ts'
import { httpRequest } from '../system/http-request.ts'
import { TimeoutError } from '../system/within.ts'
import { proxyFor } from './proxy-for.ts'

/** The timeout for a probe, including the TLS handshake. */
const timeoutMs = 3_000

/** The reason for a failure, or the response's `WWW-Authenticate` header. */
interface Answer {
  readonly problem?: string
  readonly challenge?: string | undefined
}

/**
 * Returns why a registry is unreachable, or undefined if it responds. The probe requests the API root, which does not
 * count toward rate limits. It sends no secrets, so it does not verify the certificate. A 5xx status or an unavailable
 * token server counts as unreachable.
 */
export async function probeUpstream(url: string): Promise<string | undefined> {
  const { origin, pathname } = new URL(url)
  const api = new URL(`${pathname.replace(/\/*$/, '')}/`, origin)
  const { problem, challenge = '' } = await ask(api, api.host)
  const tokens = /^bearer\b/i.test(challenge) ? URL.parse(challengeParameter(challenge, 'realm')) : null
  if (tokens === null || !/^https?:$/.test(tokens.protocol)) return problem
  tokens.searchParams.set('service', challengeParameter(challenge, 'service'))
  return (await ask(tokens, `its token server ${tokens.host}`)).problem
}

/** Returns the registry's challenge to an anonymous request, or undefined without a response. */
export async function challengeOf(host: string): Promise<string | undefined> {
  const url = URL.parse(`https://${host}/v2/`)
  return url === null ? undefined : (await ask(url, host)).challenge
}

/** Extracts a quoted parameter from a challenge (RFC 9110 §11.2). */
export function challengeParameter(challenge: string, name: string): string {
  return new RegExp(`\\b${name}="([^"]*)"`, 'i').exec(challenge)?.[1] ?? ''
}

async function ask(target: URL, name: string): Promise<Answer> {
  const proxy = proxyFor(target, process.env)
  const agent = await agentFor(target, proxy)
  const through = proxy === undefined ? name : `${name} through the proxy ${proxy.host}`
  try {
    const limits = { timeout: timeoutMs, headTimeoutMs: timeoutMs }
    const response = await httpRequest(target, { agent, ...limits, rejectUnauthorized: false })
    const { statusCode = 0, headers } = response.destroy()
    // A 407 comes from the proxy, not from the registry.
    const isAnswer = statusCode < 500 && (proxy === undefined || statusCode !== 407)
    return isAnswer
      ? { challenge: headers['www-authenticate'] }
      : { problem: `${through} responded ${statusCode}` }
  } catch (error) {
    if (error instanceof TimeoutError) return { problem: `${through} does not respond` }
    return answerOf(error as Error, name, proxy)
  } finally {
    agent.destroy()
  }
}

/** A TLS error, such as a demand for a client certificate, still proves that the registry is reachable. */
export function isTlsRefusal(code = ''): boolean {
  return /^(?:ERR_SSL_|EPROTO$|HPE_)/.test(code)
}

function answerOf(error: Error, name: string, proxy: URL | undefined): Answer {
  const code = systemErrorCode(error) ?? ''
  if (isTlsRefusal(code)) return {}
  if (proxy === undefined) {
    const advice = 'if containerd reaches it through a proxy, set the same HTTPS_PROXY for Starling'
    return { problem: `${name} ${connectionProblem(error)}; ${advice}` }
  }
  const answered =
    code === 'ERR_PROXY_TUNNEL' && 'statusCode' in error ? `responded ${error.statusCode}` : undefined
  return { problem: `the proxy ${proxy.host} ${answered ?? connectionProblem(error)}` }
}

/** Creates an agent for one target. The caller must destroy it. */
export async function agentFor(
  target: URL,
  proxy: URL | undefined,
  more: { keepAlive?: boolean } = {},
): Promise<Agent> {
  if (proxy?.protocol.startsWith('socks')) {
    const { SocksProxyAgent } = await import('socks-proxy-agent')
    // The proxy resolves the host name, as it does for containerd.
    return new SocksProxyAgent(proxy.href.replace(/^socks5:/, 'socks5h:'), { timeout: timeoutMs, ...more })
  }
  const options =
    proxy === undefined ? more : { ...more, proxyEnv: { HTTP_PROXY: proxy.href, HTTPS_PROXY: proxy.href } }
  return target.protocol === 'http:' ? new HttpAgent(options) : new HttpsAgent(options)
}
