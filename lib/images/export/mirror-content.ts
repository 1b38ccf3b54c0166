import { setTimeout as delay } from 'node:timers/promises'
import { type Digest, parseDigest } from '../../base/core/digest.ts'
import type { Platform } from '../../base/core/platform.ts'
import { formatReference, type Reference } from '../../base/core/reference.ts'
import { download } from '../copies/download.ts'
import type { MirrorClient, MirrorRequest } from '../copies/mirror-client.ts'
import type { PeerContent } from '../copies/peer-content.ts'
import { cannotExport } from './plan-image.ts'

/** A holder has confirmed each blob, so a declined download is repeated: the holder may be busy. */
const patienceMs = 20_000
const retryMs = 500

export interface MirrorContent extends PeerContent {
  /** The cluster's build of the reference. @throws StarlingError NOT_FOUND, PEER_UNREACHABLE */
  resolve(platform: Platform): Promise<Digest>
}

/** The cluster's content of one repository. The mirror serves it only to a client with this node's key. */
export function mirrorContent(mirror: Pick<MirrorClient, 'ask'>, reference: Reference): MirrorContent {
  const name = formatReference(reference)
  const pathOf = (kind: string, id: string) =>
    `/v2/${reference.repository}/${kind}/${id}?ns=${encodeURIComponent(reference.registry)}`

  async function head(request: Omit<MirrorRequest, 'method'>) {
    const answer = await mirror.ask({ ...request, method: 'HEAD' })
    if (answer.ok) answer.body.resume()
    return answer
  }

  return {
    async resolve(platform) {
      if (reference.digest !== undefined) return reference.digest
      const answer = await head({ path: pathOf('manifests', reference.tag ?? 'latest'), platform })
      if (!answer.ok) throw cannotExport(name, answer.reason)
      return parseDigest(String(answer.headers['docker-content-digest']))
    },
    has: async (kind, digest) => (await head({ path: pathOf(kind, digest) })).ok,
    read(kind, digest, sizeBytes) {
      // The mirror may decline a slow holder in favour of the registry, which an export cannot use.
      const range = kind === 'blobs' && sizeBytes ? { lazyToByte: sizeBytes - 1 } : {}
      async function ask(request: MirrorRequest) {
        for (const untilMs = performance.now() + patienceMs; ; await delay(retryMs)) {
          const first = await mirror.ask(request)
          const answer = first.ok ? first : await mirror.ask({ ...request, ...range })
          if (answer.ok) return answer
          if (performance.now() > untilMs) throw cannotExport(name, answer.reason)
        }
      }
      return download(
        { ask },
        { path: pathOf(kind, digest), digest, sizeBytes, what: `${digest} of ${name}` },
      )
    },
  }
}
