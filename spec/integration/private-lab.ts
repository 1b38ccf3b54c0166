import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer as createTlsServer, request } from 'node:https'
import type { AddressInfo, Server } from 'node:net'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { parse, stringify } from 'yaml'
import { trustFileNames } from '../../lib/base/config/trust-files.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { starvedMs } from '../support/cpu-time.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { htpasswd, pullSecret as secret, startUpstreamRegistry } from '../support/upstream-registry.ts'
import { type Lab, type LabNode, registry } from './containerd-lab.ts'

/** A request as its recipient saw it. */
export interface SeenRequest {
  readonly method: string
  readonly path: string
  readonly status: number
  readonly authorization: string | undefined
}

/** Formats a request as `HEAD manifests 401`. */
export function inShort({ method, path, status }: Omit<SeenRequest, 'authorization'>): string {
  return `${method} ${/\/(manifests|blobs)\//.exec(path)?.[1] ?? path.replace(/\?.*/, '')} ${status}`
}

/** A registry that requires credentials, to replace the lab's upstream. */
export interface PasswordRegistry extends AsyncDisposable {
  /** `address:port` */
  readonly host: string
  /** Requests since the last `forget`, oldest first. */
  requests(): string[]
  forget(): void
}

const tlsFiles = ({ cluster }: Lab) => ({
  certFile: join(cluster.dir, 'tls.crt'),
  keyFile: join(cluster.dir, 'tls.key'),
})
const addressOf = ({ upstream }: Lab) => upstream.host.slice(0, upstream.host.lastIndexOf(':'))

/** Debian's docker-registry with basic authentication. */
export async function startHtpasswdRegistry(lab: Lab): Promise<PasswordRegistry> {
  const { dir } = lab.cluster
  const htpasswdFile = join(dir, 'htpasswd')
  await writeFile(htpasswdFile, htpasswd)
  const started = await startUpstreamRegistry({
    dir: join(dir, 'htpasswd-registry'),
    storageDir: join(dir, 'up', 'storage'),
    address: addressOf(lab),
    port: 5101,
    tls: tlsFiles(lab),
    htpasswdFile,
  })
  return { ...started, requests: () => started.requests().map(inShort) }
}

function relay(incoming: IncomingMessage, response: ServerResponse, target: URL, options: object): void {
  const outgoing = request(target, { method: incoming.method, agent: false, ...options }, (answer) => {
    const { connection: _, ...headers } = answer.headers
    response.writeHead(answer.statusCode ?? 500, headers)
    answer.pipe(response)
  })
  outgoing.once('error', () => response.destroy())
  response.once('close', () => outgoing.destroy())
  outgoing.end()
}

async function listening(server: Server, port: number, address: string): Promise<number> {
  await once(server.listen(port, address), 'listening')
  return (server.address() as AddressInfo).port
}

export interface TokenRegistryOptions {
  readonly isLocked?: boolean
  /** Called before each response. It may wait, or return the status to send instead. */
  readonly intercept?: (path: string) => Promise<number | undefined>
}

/** A registry with bearer tokens, like Docker Hub, GHCR and Harbor. Anonymous tokens are valid only for `open/…` outside `open/staff/`, unless it is locked. */
export async function startTokenRegistry(
  lab: Lab,
  { isLocked, intercept }: TokenRegistryOptions = {},
): Promise<PasswordRegistry> {
  const files = tlsFiles(lab)
  const seen: string[] = []
  const tokens = new Map<string, { readonly scope: string; readonly isNamed: boolean }>()
  const giveToken = async (incoming: IncomingMessage, response: ServerResponse, url: URL) => {
    let body = ''
    for await (const part of incoming) body += part
    const form = new URLSearchParams(body)
    const basic = Buffer.from(
      (incoming.headers.authorization ?? '').replace(/^Basic /, ''),
      'base64',
    ).toString()
    const who = form.has('username') ? `${form.get('username')}:${form.get('password')}` : basic
    const isNamed = who === `${secret.username}:${secret.password}`
    const status = isNamed || who === '' ? 200 : 401
    seen.push(`${incoming.method} /token ${status}`)
    const token = randomUUID()
    if (status === 200)
      tokens.set(token, { scope: form.get('scope') ?? url.searchParams.get('scope') ?? '', isNamed })
    response.writeHead(status, { 'content-type': 'application/json' })
    response.end(JSON.stringify(status === 200 ? { token, access_token: token, expires_in: 300 } : {}))
  }
  const cert = await readFile(files.certFile)
  const server = createTlsServer({ cert, key: await readFile(files.keyFile) }, async (incoming, response) => {
    const url = new URL(incoming.url ?? '', `https://${registry}`)
    const status = await intercept?.(url.pathname)
    response.setHeader('docker-distribution-api-version', 'registry/2.0')
    if (status !== undefined) return void response.writeHead(status).end()
    // The client may have given up while `intercept` was waiting.
    if (url.pathname === '/token') return giveToken(incoming, response, url).catch(() => response.destroy())
    const name = /^\/v2\/(.+)\/(?:manifests|blobs)\//.exec(url.pathname)?.[1]
    const given = tokens.get((incoming.headers.authorization ?? '').replace(/^Bearer /, ''))
    const isLet =
      given?.scope.includes(`repository:${name}:`) === true &&
      (given.isNamed || (!isLocked && /^open\/(?!staff\/)/.test(name ?? '')))
    response.once('finish', () =>
      seen.push(inShort({ method: incoming.method ?? '', path: url.pathname, status: response.statusCode })),
    )
    if (isLet === true) {
      const { authorization: _, ...headers } = incoming.headers
      const target = new URL(incoming.url ?? '', `https://${lab.upstream.host}`)
      return relay(incoming, response, target, { headers, rejectUnauthorized: false })
    }
    const challenge = `Bearer realm="https://${registry}/token",service="lab",scope="repository:${name}:pull"`
    response.writeHead(401, { 'www-authenticate': challenge, 'content-length': 0 }).end()
  })
  const address = addressOf(lab)
  return {
    host: `${address}:${await listening(server, 0, address)}`,
    requests: () => [...seen],
    forget: () => void seen.splice(0),
    [Symbol.asyncDispose]: async () => void server.close().closeAllConnections(),
  }
}

/** A proxy that records every request from a containerd to its Starling. */
export async function startRecorder(node: ClusterNode) {
  const seen: SeenRequest[] = []
  const read = (name: keyof typeof trustFileNames) => readFile(join(node.trustDir, trustFileNames[name]))
  const client = { cert: await read('clientCert'), key: await read('clientKey'), ca: await read('serverCa') }
  const server = createTlsServer(
    { cert: await read('servingCert'), key: await read('servingKey') },
    (incoming, response) => {
      const { method = '', url: path = '', headers } = incoming
      response.once('close', () =>
        seen.push({ method, path, status: response.statusCode, authorization: headers.authorization }),
      )
      relay(incoming, response, new URL(path, node.registryUrl), { ...client, headers })
    },
  )
  const port = await listening(server, 0, node.address)
  const hostsFile = join(node.dir, 'certs.d', registry, 'hosts.toml')
  const text = await readFile(hostsFile, 'utf8')
  await writeFile(hostsFile, text.replaceAll(node.registryUrl, `https://${node.address}:${port}`))
  return {
    requests: () => [...seen],
    forget: () => void seen.splice(0),
    async [Symbol.asyncDispose]() {
      await writeFile(hostsFile, text)
      server.close().closeAllConnections()
    },
  }
}

export type Recorder = Awaited<ReturnType<typeof startRecorder>>

/** Pulls through CRI, as the kubelet does for a pod. */
export async function pull({ containerd }: LabNode, name: string, credentials?: PullSecret): Promise<void> {
  using cri = openCri(containerd.socket)
  await cri.pull(name, credentials)
}

/** A refusal may concern only one of a pod's secrets, so Starling serves its build only after one back-off of the kubelet. */
export function pullWithRetry(node: LabNode, name: string): Promise<void> {
  return pull(node, name).catch(() => elapse(10_000, "the kubelet's back-off").then(() => pull(node, name)))
}

/** Changes `private` and any other keys on a running node, and waits for the reload. */
export async function setPrivate(
  node: ClusterNode,
  setting: 'credentials' | string[],
  others = {},
): Promise<void> {
  const config = parse(await readFile(node.configFile, 'utf8')) as object
  await writeFile(node.configFile, stringify({ ...config, ...others, private: setting }))
  assert.ok(node.pid !== undefined)
  process.kill(node.pid, 'SIGHUP')
  const isApplied = async () => {
    const { private: current } = await node.ops<StatusView>('status')
    return isDeepStrictEqual(current?.mode ?? current?.images ?? [], setting)
  }
  await eventually(isApplied, { excludedMs: () => starvedMs(node.pid) })
}

/** A registry that responds with one error status to the matching paths, and with 200 to others. */
export async function startFailingRegistry(lab: Lab, status: number, paths = /^/, headers = {}) {
  const { certFile, keyFile } = tlsFiles(lab)
  const tls = { cert: await readFile(certFile), key: await readFile(keyFile) }
  const server = createTlsServer(tls, ({ url = '' }, response) =>
    response.writeHead(paths.test(url) ? status : 200, headers).end(),
  )
  return {
    host: `${addressOf(lab)}:${await listening(server, 0, addressOf(lab))}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}

/** A registry behind a proxy that forgets the scheme, so that its redirects or its token realm use HTTP. */
export async function startDowngradingRegistry(lab: Lab, way: 'redirect' | 'realm') {
  const { certFile, keyFile } = tlsFiles(lab)
  const tls = { cert: await readFile(certFile), key: await readFile(keyFile) }
  const server = createTlsServer(tls, ({ url }, response) => {
    if (way === 'redirect') response.writeHead(307, { location: `http://${host}${url}` }).end()
    else response.writeHead(401, { 'www-authenticate': `Bearer realm="http://${host}/token"` }).end()
  })
  const host: string = `${addressOf(lab)}:${await listening(server, 0, addressOf(lab))}`
  return { host, [Symbol.dispose]: () => server.close().closeAllConnections() }
}

/** A single sign-on proxy that redirects every request to its login page. */
export async function startLoginProxy(lab: Lab) {
  const { certFile, keyFile } = tlsFiles(lab)
  const tls = { cert: await readFile(certFile), key: await readFile(keyFile) }
  const server = createTlsServer(tls, ({ url }, response) => {
    if (url === '/login') response.writeHead(200, { 'content-type': 'text/html' }).end('<h1>Sign in</h1>')
    else response.writeHead(302, { location: '/login' }).end()
  })
  return {
    host: `${addressOf(lab)}:${await listening(server, 0, addressOf(lab))}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}
