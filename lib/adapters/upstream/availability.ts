// Predicts from Starling's own requests whether containerd could fall back to a registry.

import type { BlobName } from '../../base/core/lookup.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import type { AnonymousSession } from './anonymous-session.ts'
import { requestAtHosts } from './blob-request.ts'
import { isServedOrWithheld, mayServeContainerd } from './host-response.ts'

export interface BlobAccess {
  /**
   * `denied`: only containerd can find out, because a host requires credentials or TLS settings or diverts the request, or because the hosts are unknown.
   * `absent`: every host lacks the blob or fails.
   */
  readonly access: 'serves' | 'denied' | 'absent'
  /** The duration of the last request. */
  readonly durationMs: number
}

/** Never rejects. */
export async function blobAccess(
  session: AnonymousSession,
  hosts: readonly UpstreamHost[],
  blob: BlobName,
  ignoresPause: boolean,
): Promise<BlobAccess> {
  let startedMs = performance.now()
  const onRequest = () => {
    startedMs = performance.now()
  }
  const responses = await requestAtHosts(session, hosts, blob, { ignoresPause, onRequest }).catch(() => [])
  const last = responses.at(-1)
  const durationMs = performance.now() - startedMs
  if (last?.status === 200) return { access: 'serves', durationMs }
  const isDenied = last !== undefined && (isServedOrWithheld(last) || mayServeContainerd(last))
  return { access: isDenied ? 'denied' : 'absent', durationMs }
}
