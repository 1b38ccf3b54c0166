// The hosts of a pull, and containerd's fallback from one to the next.

import { existsSync, readFileSync } from 'node:fs'
import { type IncomingMessage, request as plainRequest } from 'node:http'
import { type RequestOptions, request as tlsRequest } from 'node:https'
import { join, resolve } from 'node:path'
import { json } from 'node:stream/consumers'
import { parse } from 'smol-toml'
import { describeError } from '../../../lib/base/core/errors.ts'
import type { MirrorClient } from '../../../lib/images/copies/mirror-client.ts'

/** A host that a pull can use. */
export type RegistryHost = Pick<MirrorClient, 'ask'>

interface HostOptions extends RequestOptions {
  /** As `USER:PASSWORD`. They are sent after a 401: to the host itself, or in a POST to the realm of a Bearer challenge. */
  readonly credentials?: string | undefined
}

/** A registry on loopback. `url` ends with the path of its API. */
function hostAt(url: string, { credentials, ...options }: HostOptions): RegistryHost {
  if (!/^https?:\/\/127\.[\d.]+[:/]/.test(url)) throw new Error(`${url} is not on loopback`)
  const request = url.startsWith('https:') ? tlsRequest : plainRequest
  const agent = request === tlsRequest && (options.agent ?? false)
  return {
    async ask({ path, method, fromByte = 0 }) {
      const target = url + path.slice('/v2'.length)
      const headers = { ...options.headers, ...(fromByte > 0 && { range: `bytes=${fromByte}-` }) }
      const send = (more: RequestOptions = {}, to = target, form?: string) =>
        new Promise<IncomingMessage>((resolve, reject) => {
          const outgoing = request(to, { ...options, agent, method, headers, ...more })
          outgoing.once('response', resolve).end(form)
          outgoing.on('error', ({ code, message }: NodeJS.ErrnoException) =>
            reject(
              new Error(
                `Head "${target}": ${code === 'ECONNREFUSED' ? 'connect: connection refused' : message}`,
              ),
            ),
          )
        })
      let body = await send()
      const realm = /^Bearer realm="(https?:\/\/127\.[^"]+)"/.exec(
        body.headers['www-authenticate'] ?? '',
      )?.[1]
      if (body.statusCode === 401) await body.toArray()
      if (body.statusCode === 401 && realm !== undefined) {
        const [username = '', password = ''] = credentials?.split(':') ?? []
        const form = credentials && String(new URLSearchParams({ username, password }))
        const grant = Object(await json(await send({ method: form ? 'POST' : 'GET' }, realm, form)))
        body = await send({
          headers: { ...headers, authorization: `Bearer ${grant.access_token}` },
        })
      } else if (body.statusCode === 401 && credentials !== undefined)
        body = await send({ auth: credentials })
      const status = body.statusCode ?? 0
      if (status === (fromByte === 0 ? 200 : 206)) return { ok: true, headers: body.headers, body }
      body.resume()
      return {
        ok: false,
        status,
        reason: `unexpected status from ${method} request to ${target}: ${status} ${body.statusMessage}`,
      }
    },
  }
}

/** A registry over plain HTTP. */
export const plainHost = (url: string, credentials?: string): RegistryHost =>
  hostAt(`${url}/v2`, { credentials })

interface HostTable {
  readonly capabilities?: readonly string[]
  readonly override_path?: boolean
  readonly ca?: string | readonly string[]
  readonly client?: string | readonly (string | readonly string[])[]
  readonly header?: Readonly<Record<string, string | string[]>>
}

/** The hosts of a registry's hosts.toml, in order. Without that file, a registry on loopback speaks plain HTTP. */
export function configuredHosts(certsDir: string, registry: string, options: HostOptions): RegistryHost[] {
  const dirs = [registry.replace(/:(\d+)$/, '_$1_'), registry, '_default'].map((name) => join(certsDir, name))
  const dir = dirs.find((path) => existsSync(path)) ?? certsDir
  const file = join(dir, 'hosts.toml')
  const { server, host, ...last }: HostTable & { server?: string; host?: Record<string, HostTable> } =
    existsSync(file) ? parse(readFileSync(file, 'utf8')) : {}
  const read = (path: string) => readFileSync(resolve(dir, path))
  const tables = [...Object.entries(host ?? {}), [server || `http://${registry}`, last] as const]
  return tables.map(([key, { capabilities, override_path, ca = [], client = [], header = {} }]) => {
    const url = key.replace(/#.*/, '')
    const [cert, secret = cert] = [client].flat(2).map(read)
    const api = override_path || url.endsWith('/v2') ? url : `${url}/v2`
    const { ask } = hostAt(api, { ...options, ca: [ca].flat().map(read), cert, key: secret, headers: header })
    return {
      async ask(request) {
        const isTag = request.method === 'HEAD' && !request.path.includes('/sha256:')
        return capabilities?.includes(isTag ? 'resolve' : 'pull') === false
          ? { ok: false, status: 404, reason: `${url} lacks the capability` }
          : ask(request)
      },
    }
  })
}

export function inOrder(hosts: readonly RegistryHost[]): RegistryHost {
  return {
    async ask(wanted) {
      const reasons: string[] = []
      for (const host of hosts) {
        try {
          const answer = await host.ask(wanted)
          if (answer.ok) return answer
          reasons.push(answer.reason)
        } catch (error) {
          reasons.push(describeError(error))
        }
      }
      return { ok: false, status: 404, reason: reasons.join('; ') }
    },
  }
}
