import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer, text } from 'node:stream/consumers'
import type { HostEntry, RegistryHosts } from '../../../../../lib/adapters/hosts-toml/host-entry.ts'
import { withSecondEntry } from '../../../../../lib/adapters/hosts-toml/second-entry.ts'
import { tagCheckMs } from '../../../../../lib/adapters/upstream/tag-check.ts'
import type { Digest } from '../../../../../lib/base/core/digest.ts'
import { isProbeName } from '../../../../../lib/base/core/probe-name.ts'
import { elapse } from '../../../../support/elapse.ts'
import type { TestBlob, TestImage } from '../../../../support/oci-image.ts'
import { pullSecret } from '../../../../support/upstream-registry.ts'
import type { Endpoints, RegistryState } from './steps.ts'

const hostNames = ['registry', 'cache', 'mirror', 'lacking'] as const
export type Host = (typeof hostNames)[number]
const login = `Basic ${btoa(`${pullSecret.username}:${pullSecret.password}`)}`

const pageText = Buffer.from('<html>Back soon</html>')
export const page: TestBlob = {
  descriptor: {
    mediaType: 'text/html',
    digest: `sha256:${hash('sha256', pageText)}` as Digest,
    size: pageText.length,
  },
  async *bytes() {
    yield pageText
  },
}
/** An address for documentation, which the simulation never contacts. */
const divertedRealm = 'http://192.0.2.1'
/** Longer than Starling waits for a host that it takes for silent. */
const slowCacheMs = 600

/** Containerd's requests to the registry during one pull, and those that present a password. */
export interface PullCost {
  requests: number
  logins: number
  /** The requests of Starling's probes, which containerd sends on its behalf. */
  probeRequests: number
}

export interface UpstreamRequest {
  readonly repository: string
  readonly reference: string
  readonly role: 'resolve' | 'manifest' | 'blob'
  readonly hasCredentials: boolean
  /** The token service refuses the password. */
  readonly isRevoked?: boolean
  readonly isStarling?: boolean
}

interface Request {
  readonly method?: string | undefined
  /** The path and the query. */
  readonly url?: string | undefined
  readonly headers: IncomingHttpHeaders
  readonly body?: string
}

interface Response {
  readonly status: number
  readonly headers: Record<string, string>
  readonly body: Buffer
}

const responseOf = (status: number, headers = {}, body: Buffer = Buffer.alloc(0)): Response => ({
  status,
  headers: { 'content-length': `${body.length}`, ...headers },
  body,
})

/** The hosts that containerd tries after Starling, in order. */
export function hostsOf(endpoints: Endpoints): Host[] {
  return endpoints === 'none' ? [] : [...new Set([endpoints, 'registry'] as const)]
}

/**
 * A registry with bearer tokens, a pull-through cache that has its credentials, and a peer-to-peer mirror. Like Spegel, the
 * mirror serves what nodes have pulled to any client, and ignores the repository of a digest.
 */
export async function startUpstreams(slowMs = 3 * tagCheckMs) {
  const cleanup = new AsyncDisposableStack()
  /** By `repository reference`. The mirror has its digests under the empty repository. */
  const [published, mirrored] = [new Map<string, TestBlob>(), new Map<string, TestBlob>()]
  /** `repository digest` of each manifest that the registry has refused to Starling. */
  const refused = new Set<string>()
  const restricted = new Set<string | undefined>()
  const state = { registry: 'up' as RegistryState }
  let hasHiccuped = false
  let cost: PullCost = { requests: 0, logins: 0, probeRequests: 0 }
  const showsPage = (host: Host, isStarling = false) =>
    host === 'registry' &&
    (state.registry === 'maintenance' || (state.registry === 'hidden-page' && isStarling))

  /** The response after any token has been fetched. */
  function respond(host: Host, request: UpstreamRequest): TestBlob | number {
    const { repository, reference, role, hasCredentials, isStarling } = request
    const now = state.registry
    if (showsPage(host, isStarling)) return page
    if (host === 'lacking') return 403
    if (host === 'mirror')
      return mirrored.get(`${reference.includes(':') ? '' : repository} ${reference}`) ?? 404
    if (now === 'failing' || now === 'unreachable' || now === 'silent') return 503
    if (now === 'limit') return 429
    if (now === 'hiccup' && (isStarling || !hasHiccuped)) {
      hasHiccuped ||= !isStarling
      return 503
    }
    if (now === 'broken-tokens' || now === 'forbidden') return now === 'forbidden' ? 403 : 401
    if (now === 'refusing' || request.isRevoked) return 401
    const isLimited = now === (hasCredentials ? 'account-limit' : 'anonymous-limit')
    if (isLimited || (now === 'quota' && role === 'manifest')) return 429
    if (now === 'failing-download' && role === 'manifest') return 503
    const found = published.get(`${repository} ${reference}`)
    const isPrivate =
      now === 'locked' ||
      now === 'diverted' ||
      !repository.startsWith('open/') ||
      restricted.has(found?.descriptor.digest)
    if (host === 'registry' && !hasCredentials && isPrivate) return 401
    if (now === 'broken-storage') return 503
    if (now === 'hanging-download' && role === 'manifest') return 408
    if (now === 'blocked-download' && role === 'manifest') return 412
    return now === 'blocked' && found !== undefined && role !== 'blob' ? 412 : (found ?? 404)
  }

  function issueToken({ headers, body }: Request): Response {
    const form = new URLSearchParams(body)
    const isUser = headers.authorization === login || form.get('password') === pullSecret.password
    const hasLogin = headers.authorization !== undefined || form.has('password')
    if (hasLogin) cost.logins += 1
    if (state.registry === 'broken-tokens' || (hasLogin && !isUser)) return responseOf(401)
    return responseOf(200, {}, Buffer.from(JSON.stringify({ access_token: isUser ? 'user' : 'anonymous' })))
  }

  /** Resolves to undefined if the host closes the connection. */
  async function handle(host: Host, request: Request): Promise<Response | undefined> {
    const { url = '', headers, method } = request
    const isStarling = headers['user-agent']?.startsWith('starling') === true
    const query = new URL(url, 'http://host').searchParams
    const probe = [query.get('ns'), query.get('service')].find((name) => name && isProbeName(name))
    if (host === 'registry' && !isStarling) cost[probe ? 'probeRequests' : 'requests'] += 1
    if (showsPage(host, isStarling)) return responseOf(200, { 'content-type': 'text/html' }, pageText)
    const isStalled = state.registry === 'stalled'
    if (isStalled)
      await elapse(host === 'registry' ? tagCheckMs + 500 : slowCacheMs, "the registry's latency")
    const isCut = isStalled || state.registry === 'unreachable' || (state.registry === 'hidden' && isStarling)
    if (host === 'registry' && isCut) return undefined
    if (url.startsWith('/token')) return issueToken(request)
    const [, repository = '', kind, reference = ''] =
      /^\/v2\/(.+)\/(manifests|blobs)\/([^?]+)/.exec(url) ?? []
    const role = kind === 'blobs' ? 'blob' : method === 'HEAD' ? 'resolve' : 'manifest'
    const hasCredentials = headers.authorization === 'Bearer user'
    const needsToken =
      host === 'registry' &&
      headers.authorization === undefined &&
      !['failing', 'limit'].includes(state.registry)
    const found = needsToken
      ? 401
      : respond(host, { repository, reference, role, hasCredentials, isStarling })
    const sent: Record<string, string> = { 'docker-distribution-api-version': 'registry/2.0' }
    const error = needsToken ? '' : ',error="insufficient_scope"'
    const realm = state.registry === 'diverted' ? divertedRealm : urls.get(host)
    if (found === 401)
      sent['www-authenticate'] = `Bearer realm="${realm}/token",service="${probe ?? 'registry'}"${error}`
    if (found === 401 && isStarling && !needsToken)
      refused.add(`${repository} ${published.get(`${repository} ${reference}`)?.descriptor.digest}`)
    // A registry's own 403 would withdraw its public images, whereas a firewall's must not.
    if (found === 403 && state.registry === 'forbidden') sent['content-type'] = 'text/html'
    if (typeof found === 'number') return responseOf(found, sent)
    if (isStarling && !reference.includes(':') && state.registry === 'slow')
      await elapse(slowMs, "the registry's latency")
    const { mediaType, digest } = found.descriptor
    const described = { ...sent, 'content-type': mediaType, 'docker-content-digest': digest }
    return responseOf(200, described, await buffer(found.bytes()))
  }

  const urls = new Map<Host, string>()
  for (const host of hostNames) {
    const server = createServer(async (request, response) => {
      const { method, url, headers, socket } = request
      const body = await text(request).catch(() => '')
      const sent = await handle(host, { method, url, headers, body })
      if (sent === undefined) socket.destroy()
      else response.writeHead(sent.status, sent.headers).end(sent.body)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    cleanup.defer(() => server.close().closeAllConnections())
    urls.set(host, `http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  }

  return {
    state,
    respond,
    handle,
    dropsPackets: (host: Host | undefined) => host === 'registry' && state.registry === 'silent',
    hostAt: (url: string) => hostNames.find((host) => urls.get(host) === URL.parse(url)?.origin),
    /** Returns the cost, which grows until the next call. */
    beginPull(): PullCost {
      cost = { requests: 0, logins: 0, probeRequests: 0 }
      hasHiccuped = false
      return cost
    },
    restrict: ({ root }: TestImage) => void restricted.add(root.digest),
    /** Deletes a manifest with all its tags. */
    purge({ root }: TestImage): void {
      for (const [key, { descriptor }] of published)
        if (descriptor.digest === root.digest) published.delete(key)
    },
    urlOf: (host: Host) => urls.get(host) as string,
    wasRefused: (repository: string, { root }: TestImage) => refused.has(`${repository} ${root.digest}`),
    push(repository: string, tag: string, { root, blobs }: TestImage): void {
      for (const [digest, blob] of blobs) published.set(`${repository} ${digest}`, blob)
      published.set(`${repository} ${tag}`, blobs.get(root.digest) as TestBlob)
    },
    delete: (repository: string, tag: string) => void published.delete(`${repository} ${tag}`),
    /** Tells the mirror that a node holds an image. */
    pulled(repository: string, tag: string | undefined, { root, blobs }: TestImage): void {
      for (const [digest, blob] of blobs) mirrored.set(` ${digest}`, blob)
      if (tag !== undefined) mirrored.set(`${repository} ${tag}`, blobs.get(root.digest) as TestBlob)
    },
    /** @param starling the entry of the node's own mirror, if it has one */
    hostsFile(endpoints: Endpoints, starling?: HostEntry, hasSecondEntry = true): RegistryHosts {
      const server = {
        url: urls.get('registry'),
        capabilities: endpoints === 'none' ? (['push'] as const) : undefined,
      }
      const others = hostsOf(endpoints)
        .slice(0, -1)
        .map((host): HostEntry => ({ url: urls.get(host), capabilities: ['pull', 'resolve'] }))
      const file = { registry: '', folder: '', secret: false, server, hosts: [starling ?? [], others].flat() }
      return starling?.url && hasSecondEntry ? withSecondEntry(file, starling.url, undefined) : file
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

export type Upstreams = Awaited<ReturnType<typeof startUpstreams>>
