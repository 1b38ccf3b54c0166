// The routes from Starling and from containerd to the registries, in memory.

import { STATUS_CODES } from 'node:http'
import { RequestFailure, UpstreamConnections } from '../../../../../lib/adapters/upstream/connections.ts'
import { type EndpointProbe, impossibleDigest } from '../../../../../lib/base/core/tag-check.ts'
import { elapse } from '../../../../support/elapse.ts'
import type { Upstreams } from './upstreams.ts'

/** The timeouts of a connection attempt. */
export const dialMs = { starling: 3000, containerd: 30_000 }

/** Replaces a method until the disposal. */
export function replace<T extends object, K extends keyof T>(target: T, key: K, value: T[K]): Disposable {
  const original = target[key]
  target[key] = value
  return { [Symbol.dispose]: () => void Object.assign(target, { [key]: original }) }
}

/** Passes Starling's requests to the registries without a socket, so that they take only virtual time. */
export const connectInMemory = (upstreams: Upstreams) =>
  replace(UpstreamConnections.prototype, 'send', async (url, { method, headers, policy, onConnect }) => {
    if (!policy.allows(url, url.hostname))
      throw new RequestFailure('diverted', 'destination policy', `${url.host} is forbidden`)
    const host = upstreams.hostAt(url.href)
    const request = {
      method,
      url: url.pathname + url.search,
      headers: { 'user-agent': 'starling', ...(headers as object) },
    }
    if (upstreams.dropsPackets(host)) {
      await elapse(dialMs.starling, 'a connection attempt')
      throw new RequestFailure('unreachable', 'timeout', `${url.host} accepts no connection`)
    }
    onConnect?.()
    const response = host && (await upstreams.handle(host, request))
    if (response === undefined)
      throw new RequestFailure('unreachable', 'ECONNRESET', `${url.host} closes connections`)
    return method === 'HEAD' ? { ...response, body: Buffer.alloc(0) } : response
  })

/** Containerd's pull of a digest that cannot exist. */
export const probeOf =
  (upstreams: Upstreams): EndpointProbe =>
  async ({ repository }, { url }, signal, connectTimeoutMs) => {
    const host = upstreams.hostAt(url)
    if (upstreams.dropsPackets(host)) {
      const outcome = connectTimeoutMs === undefined ? 'timeout' : 'unconnected'
      const attempt = elapse(connectTimeoutMs ?? dialMs.containerd, 'a connection attempt', { signal })
      return attempt.then(
        () => outcome,
        () => 'unknown',
      )
    }
    const request = { method: 'HEAD', url: `/v2/${repository}/manifests/${impossibleDigest}`, headers: {} }
    const { status = 503 } = (host && (await upstreams.handle(host, request))) ?? {}
    if (status === 200) return 'page'
    return status === 429 || status >= 500 ? 'failed' : 'responded'
  }

/** The words in which containerd reports a host's response to a HEAD request. */
export function errorOf(status: number, url: string): string {
  if (status === 401) return 'pull access denied, repository does not exist or may require authorization'
  if (status === 404) return 'not found'
  return `unexpected status from HEAD request to ${url}: ${status} ${STATUS_CODES[status]}`
}
