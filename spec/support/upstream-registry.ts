import type { ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { request as httpRequest } from 'node:http'
import { request as httpsRequest } from 'node:https'
import { dirname, join } from 'node:path'
import { stringify } from 'yaml'
import { type Digest, digestHex } from '../../lib/base/core/digest.ts'
import { eventually } from './eventually.ts'
import type { TestImage } from './oci-image.ts'
import { endOwned, isRunning, runOrFail, startOwned } from './processes.ts'
import type { TokenService } from './token-service.ts'

/** An `open` registry serves any client. A `token` registry issues usable bearer tokens only for `pullSecret`. */
export const registryKinds = ['open', 'token'] as const
export type RegistryKind = (typeof registryKinds)[number]

/** The user that `htpasswd` defines. The password is hashed with bcrypt at the lowest cost. */
export const pullSecret = { username: 'me', password: 's"cr\\et' } as const
export const htpasswd = 'me:$2b$05$abcdefghijklmnopqrstuu/uacJKpdG8YF.dU/mQ.5w5pa.gCG.G6\n'

export interface UpstreamOptions {
  readonly dir: string
  /** IP address to listen on. */
  readonly address: string
  readonly port: number
  /** Certificate and key files. Without them, the registry uses plain HTTP. */
  readonly tls?: { readonly certFile: string; readonly keyFile: string }
  /** Users and bcrypt passwords that may pull. Without the file, access is anonymous. */
  readonly htpasswdFile?: string
  /** Requires the tokens of this service instead. The registry stops it on disposal. */
  readonly tokenService?: TokenService
  /** The blob storage, which several registries may share. Default: inside `dir`. */
  readonly storageDir?: string
}

/** One request, from the access log. */
export interface UpstreamRequest {
  readonly method: string
  readonly path: string
  readonly status: number
  readonly bytes: number
}

/** Debian's docker-registry as the upstream registry, running as a separate process with its storage in `dir`. */
export interface UpstreamRegistry extends AsyncDisposable {
  /** `address:port` */
  readonly host: string
  start(): Promise<void>
  stop(): Promise<void>
  /** Accepts connections but sends no response, until the result is disposed. */
  freeze(): Disposable
  /** Requests since the start or the last `forget`, oldest first. */
  requests(): UpstreamRequest[]
  forget(): void
  /** The file that stores a blob. */
  blobFile(digest: Digest): string
  /** Copies an image of an OCI layout (`layout`, with its name there) to `repository:tag`. Needs skopeo. */
  push(layout: string, nameInLayout: string, target: string): Promise<void>
  /** Writes an image directly into the storage directory, which is much faster than `push` for many layers. */
  store(repository: string, tag: string, image: TestImage): Promise<void>
}

const logPattern = /"([A-Z]+) (\S+) HTTP\/[\d.]+" (\d{3}) (\d+|-)/

function parseAccessLog(text: string): UpstreamRequest[] {
  return text.split('\n').flatMap((line) => {
    const match = logPattern.exec(line)
    if (match === null) return []
    const [, method = '', path = '', status, bytes] = match
    return [{ method, path, status: Number(status), bytes: bytes === '-' ? 0 : Number(bytes) }]
  })
}

function configText(options: UpstreamOptions): string {
  const { address, port, tls, dir, htpasswdFile, tokenService, storageDir = join(dir, 'storage') } = options
  return stringify({
    version: 0.1,
    log: { level: 'warn', accesslog: { disabled: false } },
    storage: { filesystem: { rootdirectory: storageDir }, delete: { enabled: true } },
    ...(htpasswdFile === undefined ? {} : { auth: { htpasswd: { realm: 'test', path: htpasswdFile } } }),
    ...(tokenService && { auth: { token: tokenService.settings } }),
    http: {
      addr: `${address}:${port}`,
      ...(tls === undefined ? {} : { tls: { certificate: tls.certFile, key: tls.keyFile } }),
    },
  })
}

function answers(options: UpstreamOptions): Promise<boolean> {
  const { address, port, tls, htpasswdFile, tokenService } = options
  const isOpen = htpasswdFile === undefined && tokenService === undefined
  return new Promise((resolve, reject) => {
    const where = { host: address, port, path: '/v2/', agent: false as const, timeout: 2000 }
    const outgoing =
      tls === undefined ? httpRequest(where) : httpsRequest({ ...where, rejectUnauthorized: false })
    outgoing.once('response', (response) => resolve(response.resume().statusCode === (isOpen ? 200 : 401)))
    outgoing.once('timeout', () => outgoing.destroy(new Error('time-out')))
    outgoing.once('error', reject)
    outgoing.end()
  })
}

/** @throws Error with its output if it does not start */
export async function startUpstreamRegistry(options: UpstreamOptions): Promise<UpstreamRegistry> {
  const { dir, address, port, storageDir = join(dir, 'storage') } = options
  const host = `${address}:${port}`
  const configFile = join(dir, 'config.yaml')
  const logFile = join(dir, 'access.log')
  let child: ChildProcess | undefined
  let forgotten = 0
  const logText = () => readFileSync(logFile, 'utf8')
  const registry: UpstreamRegistry = {
    host,
    async start() {
      if (child !== undefined && isRunning(child)) return
      const log = openSync(logFile, 'a')
      child = startOwned('docker-registry', ['serve', configFile], {
        stdio: ['ignore', log, log],
        // Inherited environment variables would override the configuration file.
        env: { PATH: process.env.PATH ?? '', OTEL_TRACES_EXPORTER: 'none' },
      })
      closeSync(log)
      await eventually(() => answers(options), { what: 'docker-registry', intervalMs: 50 }).catch(
        (error: unknown) => {
          throw new Error(`docker-registry did not start: ${logText().slice(-2000)}`, { cause: error })
        },
      )
      registry.forget()
    },
    async stop() {
      if (child !== undefined) await endOwned(child, 5000)
    },
    freeze() {
      child?.kill('SIGSTOP')
      return { [Symbol.dispose]: () => void child?.kill('SIGCONT') }
    },
    blobFile(digest) {
      const hex = digestHex(digest)
      return join(storageDir, 'docker/registry/v2/blobs/sha256', hex.slice(0, 2), hex, 'data')
    },
    requests: () => parseAccessLog(logText().slice(forgotten)),
    forget() {
      forgotten = logText().length
    },
    async push(layout, nameInLayout, target) {
      const how = [
        '--insecure-policy',
        'copy',
        '--quiet',
        '--all',
        '--preserve-digests',
        '--dest-tls-verify=false',
      ]
      await runOrFail('skopeo', [...how, `oci:${layout}:${nameInLayout}`, `docker://${host}/${target}`])
    },
    async store(repository, tag, image) {
      const write = async (file: string, data: string | AsyncIterable<Uint8Array>) => {
        await mkdir(dirname(file), { recursive: true })
        // A pull may be reading a layer that this image shares.
        const draft = `${file}.${randomUUID()}`
        await writeFile(draft, data)
        await rename(draft, file)
      }
      const link = (path: string, digest: Digest) =>
        write(join(storageDir, 'docker/registry/v2/repositories', repository, path, 'link'), digest)
      for (const [digest, { descriptor, bytes }] of image.blobs) {
        await write(registry.blobFile(digest), bytes())
        const kind = /\.manifest\.|\.image\.index\./.test(descriptor.mediaType)
          ? '_manifests/revisions'
          : '_layers'
        await link(`${kind}/sha256/${digestHex(digest)}`, digest)
      }
      await link(`_manifests/tags/${tag}/current`, image.root.digest)
    },
    async [Symbol.asyncDispose]() {
      options.tokenService?.[Symbol.dispose]()
      await registry.stop()
    },
  }
  await mkdir(dir, { recursive: true })
  await writeFile(configFile, configText(options))
  await registry.start()
  return registry
}
