import { setTimeout as delay } from 'node:timers/promises'
import type { Digest } from '../../base/core/digest.ts'
import type { Reference } from '../../base/core/reference.ts'
import { type DownloadRequest, download } from './download.ts'
import type { MirrorClient, MirrorRequest } from './mirror-client.ts'

/** There is no fallback to a registry, so a declined request is repeated: the holder may be busy. */
const defaultPatienceMs = 20_000
const retryMs = 500

type Kind = 'manifests' | 'blobs'

/** The cluster's content of one repository. */
export interface PeerContent {
  has(kind: Kind, digest: Digest): Promise<boolean>
  /**
   * Verifies the digest.
   * @param what names the content in an error
   * @throws StarlingError NOT_FOUND, PEER_UNREACHABLE
   */
  read(kind: Kind, digest: Digest, sizeBytes?: number, what?: string): AsyncIterable<Uint8Array>
}

export interface PeerContentOptions extends Pick<DownloadRequest, 'nextId' | 'pieces'> {
  readonly patienceMs?: number
  readonly signal?: AbortSignal
  readonly onData?: (sizeBytes: number) => void
}

/** Reads content by digest through the local mirror. Imports, reference lists, kept copies and prefetches all come this way. */
export function peerContent(
  mirror: Pick<MirrorClient, 'ask'>,
  { registry, repository }: Pick<Reference, 'registry' | 'repository'>,
  { nextId, pieces, patienceMs = defaultPatienceMs, signal, onData }: PeerContentOptions,
): PeerContent {
  const pathOf = (kind: Kind, digest: Digest) =>
    `/v2/${repository}/${kind}/${digest}?ns=${encodeURIComponent(registry)}`

  async function ask(request: MirrorRequest) {
    for (const untilMs = performance.now() + patienceMs; ; await delay(retryMs)) {
      signal?.throwIfAborted()
      const answer = await mirror.ask(request)
      if (answer.ok || performance.now() >= untilMs) return answer
    }
  }

  return {
    async has(kind, digest) {
      const answer = await mirror.ask({ path: pathOf(kind, digest), method: 'HEAD' })
      if (answer.ok) answer.body.resume()
      return answer.ok
    },
    async *read(kind, digest, sizeBytes, what = `${digest} of ${registry}/${repository}`) {
      const wanted = { path: pathOf(kind, digest), digest, sizeBytes, what, nextId }
      for await (const chunk of download({ ask }, kind === 'blobs' ? { ...wanted, pieces } : wanted)) {
        onData?.(chunk.length)
        yield chunk
      }
    },
  }
}
