import { randomUUID, sign, X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import type { PullSecret } from './cri/client.ts'

export interface TokenServiceOptions {
  /** IP address to listen on. */
  readonly address: string
  /** The host name in the realm. Default: the address. */
  readonly name?: string | undefined
  /** A P-256 certificate and its key, for TLS and for signing the tokens. */
  readonly tls: { readonly certFile: string; readonly keyFile: string }
  /** The only user. As on Docker Hub, an anonymous client receives a token too. It opens only the repositories under `anonymous/`. */
  readonly user: PullSecret
}

/** Issues the bearer tokens that docker-registry verifies. */
export interface TokenService extends Disposable {
  /** Maps the realm's `host:port` to the service's `address:port`. */
  readonly routes: Readonly<Record<string, string>>
  /** The value of `auth.token` in the registry's configuration. */
  readonly settings: Readonly<Record<'realm' | 'service' | 'issuer' | 'rootcertbundle', string>>
}

const serviceName = 'test-registry'
const lifetimeSeconds = 3600

const encode = (value: object) => Buffer.from(JSON.stringify(value)).toString('base64url')

/** Reads an OAuth 2 form or a GET request with basic authentication. `login` is `user:password`, or empty. */
async function readRequest(request: IncomingMessage): Promise<{ login: string; scopes: string[] }> {
  const isForm = request.method === 'POST'
  const fields = new URLSearchParams(isForm ? await text(request) : request.url?.split('?')[1])
  const basic = Buffer.from(request.headers.authorization?.split(' ')[1] ?? '', 'base64').toString()
  return {
    login: fields.has('username') ? `${fields.get('username')}:${fields.get('password')}` : basic,
    scopes: fields.getAll('scope').flatMap((scope) => scope.split(' ')),
  }
}

export async function startTokenService(options: TokenServiceOptions): Promise<TokenService> {
  const { address, name = address, tls, user } = options
  const [cert, key] = await Promise.all([readFile(tls.certFile), readFile(tls.keyFile)])
  const header = encode({ typ: 'JWT', alg: 'ES256', x5c: [new X509Certificate(cert).raw.toString('base64')] })
  const issue = (scopes: readonly string[]) => {
    const iat = Math.floor(Date.now() / 1000)
    const access = scopes.map((scope) => {
      const [type, name, actions = ''] = scope.split(':')
      return { type, name, actions: actions.split(',') }
    })
    const times = { iat, nbf: iat, exp: iat + lifetimeSeconds }
    const signed = `${header}.${encode({ iss: serviceName, aud: serviceName, jti: randomUUID(), ...times, access })}`
    const signature = sign('sha256', Buffer.from(signed), { key, dsaEncoding: 'ieee-p1363' })
    return `${signed}.${signature.toString('base64url')}`
  }
  const server = createServer({ cert, key }, (request, response) => {
    const respond = ({ login, scopes }: Awaited<ReturnType<typeof readRequest>>) => {
      const isUser = login === `${user.username}:${user.password}`
      if (!isUser && login !== '') return void response.writeHead(401).end()
      const token = issue(scopes.filter((scope) => isUser || scope.startsWith('repository:anonymous/')))
      response.writeHead(200, { 'content-type': 'application/json' })
      response.end(JSON.stringify({ token, access_token: token, expires_in: lifetimeSeconds }))
    }
    readRequest(request).then(respond, () => response.destroy())
  })
  await once(server.listen(0, address).unref(), 'listening')
  const { port } = server.address() as AddressInfo
  const realm = `https://${name}:${port}/token`
  return {
    routes: { [`${name}:${port}`]: `${address}:${port}` },
    settings: { realm, service: serviceName, issuer: serviceName, rootcertbundle: tls.certFile },
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}
