// A pull-through cache that behaves like zot with `onDemand` and its default settings, while its upstream refuses connections.

import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { createServer, type ServerOptions } from 'node:https'
import type { AddressInfo } from 'node:net'
import { isDigest } from '../../lib/base/core/digest.ts'
import { elapse } from './elapse.ts'
import type { TestImage } from './oci-image.ts'
import { scriptedHandler } from './scripted-registry.ts'

const backOff = { firstMs: 100, maxMs: 30_000, maxFailures: 5 }

function senderOf({ url = '', headers }: IncomingMessage) {
  if (headers['user-agent']?.startsWith('starling/')) return 'starling'
  return url.includes('ns=starling-probe') ? 'probe' : 'containerd'
}

/**
 * Each request for a tag, or for a manifest that is not stored, first waits for a *sync* with the upstream. Concurrent requests for one
 * name share it, and it outlasts its client. All syncs share one back-off, which each failed connection doubles: the first four take
 * 3, 3.2, 6.4 and 12.8 s.
 * @param images the stored tag `1` of each repository
 */
export async function startSyncingCache(images: ReadonlyMap<string, TestImage>, tls: ServerOptions) {
  const syncs = new Map<string, Promise<void>>()
  /** The requests that have waited for a sync, as `SENDER REPOSITORY`. */
  const synced: string[] = []
  let [failures, lastMs] = [0, 0]

  async function failToConnect(): Promise<void> {
    do {
      const delayMs = failures === 0 ? 0 : Math.min(backOff.firstMs * 2 ** failures, backOff.maxMs)
      lastMs = Math.max(performance.now(), lastMs + delayMs)
      await elapse(Math.max(0, lastMs - performance.now()), "the cache's back-off")
    } while (++failures < backOff.maxFailures)
  }

  const server = createServer(tls, async (request, response) => {
    const [, repository = '', kind, reference = ''] =
      /^\/v2\/(.+)\/(manifests|blobs)\/([^?]+)/.exec(request.url ?? '') ?? []
    const image = images.get(repository)
    const isStored = isDigest(reference) && image?.blobs.has(reference)
    response.setHeader('docker-distribution-api-version', 'registry/2.0')
    if (kind === undefined) return void response.end()
    if (kind === 'manifests' && !isStored) {
      const name = `${repository} ${reference}`
      synced.push(`${senderOf(request)} ${repository}`)
      await syncs.getOrInsertComputed(name, () => failToConnect().finally(() => syncs.delete(name)))
    }
    if (image && (isStored || reference === '1')) scriptedHandler('cache', image)(request, response)
    else response.writeHead(kind === 'manifests' ? 503 : 404).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    synced,
    [Symbol.dispose]: () => void server.close().closeAllConnections(),
  }
}
