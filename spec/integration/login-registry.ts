import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import type { PullSecret } from '../support/cri/client.ts'
import { elapse } from '../support/elapse.ts'
import type { TestBlob, TestImage } from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'

/** The login fails with an `expired` secret. It succeeds with a `foreign` one, which has no access to any repository. */
export const secrets = {
  valid: pullSecret,
  expired: { username: pullSecret.username, password: 'expired' },
  foreign: { username: 'other-team', password: 'other' },
} satisfies Record<string, PullSecret>

export interface RepositoryRules {
  readonly scheme: 'Basic' | 'Bearer'
  readonly admits: 'anyone' | 'valid' | 'none'
  /** The status for a client that has passed the login, but is not admitted. */
  readonly refusal: number
  /** As at Gitea, that refusal is plain text, and has no header of a registry. */
  readonly refusesInText?: boolean
  /** The digests of the manifests that Harbor blocks with 412. */
  readonly blocks?: readonly string[]
  /** Replaces the response to an admitted client's GET of a manifest, unless it has the valid secret. */
  readonly quota?: number
  readonly hasQuotaForAll?: boolean
  /** A gateway responds with this status to every GET of a manifest, before the login. */
  readonly gatewayStatus?: number
  /** An admitted client's requests with that method get no response until the promise resolves. */
  readonly hangs?: { readonly method: string; readonly until: Promise<void> }
  /** Responds 429 after the login, to every client or to the listed ones. */
  readonly limits?: 'all' | User | readonly User[]
  /** The token service responds 429 to every client, or only to anonymous ones. */
  readonly limitsTokens?: 'all' | 'anonymous'
  /** Replaces that status. */
  readonly limitStatus?: number
  readonly latencyMs?: number
  /** The host of the token service. Default: that of the request. */
  readonly realmHost?: string
  /** The first step that responds 503. */
  readonly failsAt?: 'challenge' | 'token' | 'content'
  /** Containerd's next admitted HEAD requests each take one of these, and fail in that way. */
  readonly faults?: (number | 'closed')[]
  /** The number of Starling's own next requests that get a 503. */
  ownFailures?: number
  /** As at zot, the delay before a wrong password is refused. */
  readonly wrongPasswordMs?: number
}

type User = keyof typeof secrets | 'anonymous'

function userOf(login: string): User {
  const known = Object.entries(secrets).find(([, one]) => `${one.username}:${one.password}` === login)
  return (known?.[0] as User | undefined) ?? (login === '' ? 'anonymous' : 'expired')
}

async function loginOf(request: IncomingMessage): Promise<User> {
  const form = new URLSearchParams(await text(request))
  if (form.has('username')) return userOf(`${form.get('username')}:${form.get('password')}`)
  const [scheme, value = ''] = request.headers.authorization?.split(' ') ?? []
  return scheme === 'Bearer' ? (value as User) : userOf(atob(value))
}

function refuseInText(response: ServerResponse, status: number): void {
  response.removeHeader('docker-distribution-api-version')
  response.writeHead(status, { 'content-type': 'text/plain', 'www-authenticate': 'Basic realm="lab"' })
  response.end('no access to this package')
}

/** A registry in which each repository has its own login and refusal. Below `/site`, it is a web site that responds 200 to any path. */
export async function startLoginRegistry(
  tls: { readonly certFile: string; readonly keyFile: string },
  address: string,
  port = 0,
) {
  const rules = new Map<string, RepositoryRules>()
  /** By `repository reference`. */
  const content = new Map<string, TestBlob>()
  /** The requests of Starling itself. */
  const ownRequests: { repository: string; address: string | undefined }[] = []
  /** The repository of each request of another client. */
  const requests: string[] = []
  /** The repository of each manifest that a client has downloaded. Like Harbor, it ignores HEAD. */
  const downloads: string[] = []
  const sent = { bytes: 0 }
  const options = { cert: await readFile(tls.certFile), key: await readFile(tls.keyFile) }
  const server = createServer(options, async (request, response) => {
    const { url = '', headers, method } = request
    if (url.startsWith('/site/'))
      return void response
        .writeHead(200, { 'content-type': 'text/html', 'content-length': 7 })
        .end('<html>\n')
    const [, repository = '', kind, reference = ''] =
      /^\/v2\/(.+)\/(manifests|blobs|token)\/([^?]*)/.exec(url) ?? []
    const own: Partial<RepositoryRules> = rules.get(repository) ?? {}
    const {
      scheme = 'Bearer',
      admits,
      refusal = 401,
      refusesInText,
      blocks,
      quota,
      hasQuotaForAll,
      limits,
      limitsTokens,
      limitStatus = 429,
      failsAt,
      faults,
      ownFailures = 0,
      wrongPasswordMs = 0,
      latencyMs = 0,
    } = own
    const user = await loginOf(request)
    const isStarling = headers['user-agent']?.startsWith('starling')
    if (isStarling) ownRequests.push({ repository, address: request.socket.remoteAddress })
    else requests.push(repository)
    await elapse(latencyMs + (user === 'expired' ? wrongPasswordMs : 0), "the registry's latency")
    response.setHeader('docker-distribution-api-version', 'registry/2.0')
    const fail = (status: number) => {
      const realm = `https://${own.realmHost ?? headers.host}/v2/${repository}/token/`
      if (status === 401) response.setHeader('www-authenticate', `${scheme} realm="${realm}",service="lab"`)
      response.writeHead(status, { 'content-length': 0 }).end()
    }
    if (failsAt === 'challenge' || (failsAt === 'token' && kind === 'token')) return fail(503)
    if (own.gatewayStatus && method === 'GET' && kind === 'manifests') return fail(own.gatewayStatus)
    if (isStarling && ownFailures > 0) {
      own.ownFailures = ownFailures - 1
      return fail(503)
    }
    if (kind === 'token' && (limitsTokens === 'all' || limitsTokens === user)) return fail(429)
    if (user === 'expired') return fail(401)
    if (kind === 'token') return void response.end(JSON.stringify({ token: user, access_token: user }))
    const needsLogin = scheme === 'Bearer' || admits !== 'anyone'
    if (headers.authorization === undefined && needsLogin) return fail(401)
    if (failsAt === 'content') return fail(503)
    if (limits === 'all' || [limits].flat().includes(user)) return fail(limitStatus)
    if (admits !== 'anyone' && admits !== user)
      return refusesInText ? refuseInText(response, refusal) : fail(refusal)
    const fault = isStarling || method !== 'HEAD' ? undefined : faults?.shift()
    if (fault !== undefined) return fault === 'closed' ? void response.destroy() : fail(fault)
    if (own.hangs?.method === method) await own.hangs?.until
    if (blocks?.includes(reference)) return fail(412)
    if (quota && (user !== 'valid' || hasQuotaForAll) && method === 'GET' && kind === 'manifests')
      return fail(quota)
    const blob = content.get(`${repository} ${reference}`)
    if (blob === undefined) return fail(404)
    if (method === 'GET' && kind === 'manifests') downloads.push(repository)
    const { mediaType, size, digest } = blob.descriptor
    if (method === 'GET') sent.bytes += size
    response.writeHead(200, {
      'content-type': mediaType,
      'content-length': size,
      'docker-content-digest': digest,
    })
    response.end(Buffer.concat(await Array.fromAsync(blob.bytes())))
  })
  await once(server.listen(port, address), 'listening')
  return {
    host: `${address}:${(server.address() as AddressInfo).port}`,
    rules,
    /** Counts Starling's requests for a repository, from one address or from all. */
    countOwnRequests: (repository: string, from?: string) =>
      ownRequests.filter((one) => one.repository === repository && (from ?? one.address) === one.address)
        .length,
    requests,
    downloads,
    sent,
    /** Points a tag to an image. */
    push(repository: string, image: TestImage, tag = '1'): void {
      for (const [digest, blob] of image.blobs) {
        content.set(`${repository} ${digest}`, blob)
        if (digest === image.root.digest) content.set(`${repository} ${tag}`, blob)
      }
    },
    deleteTag: (repository: string, tag: string) => void content.delete(`${repository} ${tag}`),
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}

export type LoginRegistry = Awaited<ReturnType<typeof startLoginRegistry>>
