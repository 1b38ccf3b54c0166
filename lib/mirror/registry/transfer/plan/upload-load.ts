import type { FlowConfig } from '../../../../base/core/config.ts'
import type { UploadLoad } from '../../../../base/core/lookup.ts'

/**
 * Response header by which a holder explains its rate: `peers=3, limit=1048576, requests=5`. The limit is optional, and is in
 * bytes per second for each peer.
 */
export const uploadLoadHeader = 'starling-upload'

/** A peer without a valid header may be using the lowest limit that can be configured. */
const undeclaredLimit = 256 * 2 ** 10

/** `peers`: the number of peers that are downloading from this node, the requester included. */
export function formatUploadLoad(
  { peers, requests }: Required<Pick<UploadLoad, 'peers' | 'requests'>>,
  limits: Pick<FlowConfig, 'bytesPerSecond' | 'bytesPerSecondPerPeer'>,
): string {
  const limit = Math.min(limits.bytesPerSecond / peers, limits.bytesPerSecondPerPeer)
  return `peers=${peers}${Number.isFinite(limit) ? `, limit=${Math.floor(limit)}` : ''}, requests=${requests}`
}

/** A holder that sends no valid header is assumed to serve one peer at `undeclaredLimit`. */
export function parseUploadLoad(header: string | undefined): UploadLoad {
  const match = /^peers=([1-9]\d{0,5})(?:, limit=(\d{1,16}))?(?:, requests=(\d{1,6}))?(?:,|$)/.exec(
    header ?? '',
  )
  if (match === null) return { peers: 1, limitBytesPerSecond: undeclaredLimit }
  const [, peers, limit = Number.POSITIVE_INFINITY, requests] = match
  return {
    peers: Number(peers),
    limitBytesPerSecond: Number(limit),
    ...(requests && { requests: Number(requests) }),
  }
}
