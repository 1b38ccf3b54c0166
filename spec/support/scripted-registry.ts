import { once } from 'node:events'
import { createServer, type RequestListener, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { Readable } from 'node:stream'
import type { Digest } from '../../lib/base/core/digest.ts'
import type { TestBlob, TestImage } from './oci-image.ts'

/** One entry in the request log that the scripted registries share. */
export interface SeenRequest {
  /** The registry that received the request. */
  readonly of: string
  /** `HEAD manifests/1`, `GET blobs/sha256:…` */
  readonly what: string
  readonly range: string | undefined
  readonly ns: string | null
  readonly atMs: number
}

export interface ScriptedAnswer {
  readonly response: ServerResponse
  readonly socket: Socket
  readonly blob: TestBlob
  readonly bytes: Buffer
  /** The first requested byte. */
  readonly start: number
}

/** Overrides the response. Returning false lets the registry respond normally. */
export type Script = (request: SeenRequest, answer: ScriptedAnswer) => boolean

/** An HTTP registry that serves one image as tag `1` of any repository, with scripted faults. */
export interface ScriptedRegistry extends AsyncDisposable {
  readonly url: string
}

/** Writes the headers of a correct GET response, with 206 for a range request. */
export function writeHead({ response, blob, bytes, start }: ScriptedAnswer, ranged: boolean): void {
  response.writeHead(ranged ? 206 : 200, {
    'content-type': blob.descriptor.mediaType,
    'content-length': bytes.length - start,
    'docker-content-digest': blob.descriptor.digest,
    ...(ranged ? { 'content-range': `bytes ${start}-${bytes.length - 1}/${bytes.length}` } : {}),
  })
}

function answer(request: SeenRequest, scripted: ScriptedAnswer): void {
  writeHead(scripted, request.range !== undefined)
  scripted.response.end(request.what.startsWith('HEAD') ? undefined : scripted.bytes.subarray(scripted.start))
}

/** The registry's request handler, for a test that needs its own server. It appends its requests to `seen`. */
export function scriptedHandler(
  of: string,
  image: TestImage,
  seen: SeenRequest[] = [],
  script: Script = () => false,
): RequestListener {
  return async (incoming, response) => {
    const url = new URL(incoming.url ?? '', 'http://registry')
    const [kind = '', reference = ''] = url.pathname.split('/').slice(-2)
    const request: SeenRequest = {
      of,
      what: `${incoming.method} ${kind}/${reference}`,
      range: incoming.headers.range,
      ns: url.searchParams.get('ns'),
      atMs: performance.now(),
    }
    seen.push(request)
    const blob = image.blobs.get((reference === '1' ? image.root.digest : reference) as Digest)
    if (blob === undefined) return void response.writeHead(404).end()
    const bytes = Buffer.concat(await Readable.from(blob.bytes()).toArray())
    const start = Number(/^bytes=(\d+)-/.exec(request.range ?? '')?.[1] ?? 0)
    const scripted = { response, socket: incoming.socket, blob, bytes, start }
    if (!script(request, scripted)) answer(request, scripted)
  }
}

/** Starts the registry on loopback. */
export async function startScriptedRegistry(
  ...options: Parameters<typeof scriptedHandler>
): Promise<ScriptedRegistry> {
  const server = createServer(scriptedHandler(...options))
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections()
      server.close()
    },
  }
}
