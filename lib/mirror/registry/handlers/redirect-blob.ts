import { pathAt } from '../../../base/core/candidate.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { Candidate } from '../../../base/core/lookup.ts'
import { formatEndpoint } from '../../../base/core/peer.ts'
import { askPeersForSize } from '../transfer/peer-head.ts'
import { chooseRedirect, type RedirectChoice } from '../transfer/plan/redirect.ts'
import type { TransferDeps } from '../transfer/transfer-job.ts'
import type { Exchange } from './exchange.ts'
import type { Needs } from './services.ts'
import { type BlobRequest, peerPath } from './sources.ts'

export type RedirectDeps = Needs<'cache' | 'limits' | 'metrics' | 'peers'> & TransferDeps

/**
 * Redirects containerd to a holder if the mode allows it. `hop=1` restricts that holder to its own content. If no
 * holder is known to be up, as is usual in a large cluster, a HEAD request tests the first one.
 */
export async function fromRedirect(
  { exchange, name, found }: BlobRequest,
  services: RedirectDeps,
): Promise<boolean> {
  if (found.source === 'parent') return false
  const { mode } = services.limits.transfer
  const { fromPeer, boot } = exchange.request
  if (mode === 'proxy' || fromPeer || boot || exchange.isLoopback) return false
  // Containerd sends credentials to any host that responds 401, and a pull secret covers the whole registry.
  if (found.guarded === true) return false
  const path = peerPath('blobs', name, found)
  let candidates = found.candidates.filter(({ isReserve }) => isReserve !== true)
  let choice = judge(exchange, services, found.digest, candidates)
  const [first] = candidates
  if ('proxied' in choice && choice.proxied === 'holders' && first !== undefined) {
    const { digest } = found
    const { signal } = exchange.out
    const { sizeBytes } = await askPeersForSize({ digest, path, candidates: [first], signal }, services)
    if (sizeBytes !== undefined) {
      candidates = [{ ...first, lastSeenAgoMs: 0 }]
      choice = judge(exchange, services, digest, candidates)
    }
  }
  const peer = 'holder' in choice ? candidates[choice.holder]?.peer : undefined
  services.metrics.count('starling_redirects_total', {
    outcome: 'proxied' in choice ? choice.proxied : 'sent',
  })
  if (peer === undefined || 'proxied' in choice) return false
  const host = formatEndpoint({ host: choice.address, port: peer.registryPort })
  exchange.peers = [peer.name]
  const text = `sent to ${peer.name} (1 of ${found.holders} ${found.holders === 1 ? 'holder' : 'holders'})`
  exchange.reason = { code: 'redirected', text }
  exchange.redirect(found.digest, `https://${host}${pathAt(peer, path)}&hop=1`)
  return true
}

function judge(
  exchange: Exchange,
  services: RedirectDeps,
  digest: Digest,
  candidates: readonly Candidate[],
): RedirectChoice {
  return chooseRedirect({
    mode: services.limits.transfer.mode,
    userAgent: exchange.headers['user-agent'],
    ranged: exchange.headers.range !== undefined,
    sizeBytes: services.cache.likelySize(digest),
    holders: candidates.map(({ peer, lastSeenAgoMs }) => ({
      lastSeenAgoMs,
      address: services.peers.namedAddress(peer),
    })),
  })
}
