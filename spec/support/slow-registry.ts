import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { contentRange, parseRangeHeader, rangeLength } from '../../lib/base/core/byte-range.ts'
import type { Digest } from '../../lib/base/core/digest.ts'
import { Bucket } from './bucket.ts'
import type { TestImage } from './oci-image.ts'

/** A registry on loopback behind a slow link: read-only, over plain HTTP, with its images in memory. */
export interface SlowRegistry extends AsyncDisposable {
  /** `http://127.0.0.1:port` */
  readonly url: string
  /** Bytes of manifests and blobs sent so far. */
  readonly sentBytes: number
  /** `path` is the image's name without the registry, `team/app:1.0`. */
  add(path: string, image: TestImage): Promise<void>
  /** Closes all connections and refuses new ones, until `plugIn`. */
  unplug(): Promise<void>
  plugIn(): Promise<void>
}

interface Blob {
  readonly digest: Digest
  readonly mediaType: string
  readonly bytes: Buffer
}

/** Small enough that all downloads get their share of the link at any time. */
const pieceSizeBytes = 64 * 1024
const creditMs = 500

export async function startSlowRegistry(bytesPerSecond: number): Promise<SlowRegistry> {
  const link = new Bucket(bytesPerSecond, creditMs)
  /** By digest, and by `repository:tag`. */
  const blobs = new Map<string, Blob>()
  let sentBytes = 0

  async function* overLink(bytes: Buffer): AsyncGenerator<Buffer> {
    for (let offset = 0; offset < bytes.length; offset += pieceSizeBytes) {
      const piece = bytes.subarray(offset, offset + pieceSizeBytes)
      await link.take(piece.length)
      sentBytes += piece.length
      yield piece
    }
  }

  async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname } = new URL(request.url ?? '', 'http://registry')
    const [, repository, reference = ''] = /^\/v2\/(.+)\/(?:manifests|blobs)\/([^/]+)$/.exec(pathname) ?? []
    const blob = blobs.get(reference) ?? blobs.get(`${repository}:${reference}`)
    if (blob === undefined) {
      response.writeHead(pathname === '/v2/' ? 200 : 404).end()
      return
    }
    const { digest, mediaType, bytes } = blob
    const asked = parseRangeHeader(request.headers.range, bytes.length)
    if (asked === 'unsatisfiable') {
      response.writeHead(416, { 'content-range': contentRange(undefined, bytes.length) }).end()
      return
    }
    const range = asked === 'whole' ? { start: 0, end: bytes.length - 1 } : asked
    response.writeHead(asked === 'whole' ? 200 : 206, {
      'content-type': mediaType,
      'content-length': rangeLength(range),
      'docker-content-digest': digest,
      ...(asked === 'whole' ? {} : { 'content-range': contentRange(range, bytes.length) }),
    })
    const body = request.method === 'HEAD' ? Buffer.alloc(0) : bytes.subarray(range.start, range.end + 1)
    await pipeline(Readable.from(overLink(body), { objectMode: false, highWaterMark: 1 }), response)
  }

  const server = createServer((request, response) => {
    // A client may disconnect in mid-response.
    answer(request, response).catch(() => response.destroy())
  })
  const listen = async (port: number): Promise<void> => {
    server.listen(port, '127.0.0.1')
    await once(server, 'listening')
  }
  await listen(0)
  const { port } = server.address() as AddressInfo
  const unplug = async (): Promise<void> => {
    if (!server.listening) return
    server.close()
    server.closeAllConnections()
    await once(server, 'close')
  }
  return {
    url: `http://127.0.0.1:${port}`,
    get sentBytes() {
      return sentBytes
    },
    async add(path, image) {
      for (const { descriptor, bytes } of image.blobs.values()) {
        const { digest, mediaType } = descriptor
        const blob = { digest, mediaType, bytes: Buffer.concat(await Readable.from(bytes()).toArray()) }
        blobs.set(digest, blob)
        if (digest === image.root.digest) blobs.set(path, blob)
      }
    },
    unplug,
    plugIn: () => listen(port),
    [Symbol.asyncDispose]: unplug,
  }
}
