import { setTimeout as delay } from 'node:timers/promises'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import type { ImageTarget } from '../../base/core/image-writer.ts'
import type { Platform } from '../../base/core/platform.ts'
import { formatReference, type Reference } from '../../base/core/reference.ts'
import { type DownloadRequest, download, unavailable } from './download.ts'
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
  readonly onData?: (sizeBytes: number) => void
}

export interface MirrorContent extends PeerContent {
  /** The cluster's build of a reference. @throws StarlingError NOT_FOUND, PEER_UNREACHABLE */
  resolve(
    reference: Reference,
    platform: Platform | undefined,
    failure?: typeof unavailable,
  ): Promise<ImageTarget>
}

/**
 * Repeats a declined request for a blob as a lazy read, which waits for slow holders. The ordinary request comes first, because it can
 * share its download.
 */
export function waitingForHolders(mirror: Pick<MirrorClient, 'ask'>): Pick<MirrorClient, 'ask'> {
  return {
    async ask(request) {
      const answer = await mirror.ask(request)
      return answer.ok || !request.sizeBytes
        ? answer
        : mirror.ask({ ...request, lazyToByte: request.sizeBytes - 1 })
    },
  }
}

/** The only reader of content through the local mirror. */
export function peerContent(
  mirror: Pick<MirrorClient, 'ask'>,
  { registry, repository }: Pick<Reference, 'registry' | 'repository'>,
  { nextId, pieces, patienceMs = defaultPatienceMs, onData }: PeerContentOptions = {},
): MirrorContent {
  const pathOf = (kind: Kind, target: string) =>
    `/v2/${repository}/${kind}/${target}?ns=${encodeURIComponent(registry)}`

  async function askPatiently(request: MirrorRequest) {
    for (const untilMs = performance.now() + patienceMs; ; await delay(retryMs)) {
      const answer = await mirror.ask(request)
      if (answer.ok || performance.now() >= untilMs) return answer
    }
  }

  return {
    async resolve(reference, platform, failure = unavailable) {
      const path = pathOf('manifests', reference.digest ?? reference.tag ?? 'latest')
      const answer = await mirror.ask({ path, method: 'HEAD', platform, id: nextId?.() })
      if (!answer.ok) throw failure(formatReference(reference), answer.reason)
      answer.body.resume()
      const { 'docker-content-digest': digest, 'content-type': mediaType = '' } = answer.headers
      const sizeBytes = Number(answer.headers['content-length'])
      if (isDigest(digest) && Number.isSafeInteger(sizeBytes)) return { mediaType, digest, sizeBytes }
      throw failure(formatReference(reference), 'the mirror returned no valid digest or size')
    },
    async has(kind, digest) {
      const answer = await mirror.ask({ path: pathOf(kind, digest), method: 'HEAD', id: nextId?.() })
      if (answer.ok) answer.body.resume()
      return answer.ok
    },
    async *read(kind, digest, sizeBytes, what = `${digest} of ${registry}/${repository}`) {
      const wanted = { path: pathOf(kind, digest), digest, sizeBytes, what, nextId }
      const ask = (request: MirrorRequest) =>
        askPatiently(kind === 'blobs' ? { ...request, sizeBytes } : request)
      for await (const chunk of download({ ask }, kind === 'blobs' ? { ...wanted, pieces } : wanted)) {
        onData?.(chunk.length)
        yield chunk
      }
    },
  }
}
