import type { FlowConfig } from '../../../core/config.ts'

/** Response header by which a holder explains its rate: `peers=3`, or `peers=3, limit=1048576` with bytes per second for each. */
export const uploadLoadHeader = 'starling-upload'

/** A rate within this factor of a limit is attributed to the limit, because peers and threads get uneven shares of it. */
const limitTolerance = 4
/** Earlier releases send no header, so they may be using the lowest limit that can be configured. */
const undeclaredLimit = 256 * 2 ** 10

/** `peers`: the number of peers that are downloading from this node, the requester included. */
export function formatUploadLoad(
  peers: number,
  limits: Pick<FlowConfig, 'bytesPerSecond' | 'bytesPerSecondPerPeer'>,
): string {
  const limit = Math.min(limits.bytesPerSecond / peers, limits.bytesPerSecondPerPeer)
  return Number.isFinite(limit) ? `peers=${peers}, limit=${Math.floor(limit)}` : `peers=${peers}`
}

/** A holder that sends no valid header is assumed to serve one peer at `undeclaredLimit`. */
function parseUploadLoad(header: string | undefined): { peers: number; limit: number } {
  const match = /^peers=([1-9]\d{0,5})(?:, limit=(\d{1,16}))?(?:,|$)/.exec(header ?? '')
  if (match === null) return { peers: 1, limit: undeclaredLimit }
  return { peers: Number(match[1]), limit: Number(match[2] ?? Number.POSITIVE_INFINITY) }
}

/** Whether the holder may delay responses on purpose. */
export function declaresLimit(header: string | undefined): boolean {
  return Number.isFinite(parseUploadLoad(header).limit)
}

/** Estimates a holder's total upload rate from the rate received here. Undefined if a configured limit explains that rate. */
export function totalUploadRate(bytesPerSecond: number, header: string | undefined): number | undefined {
  const { peers, limit } = parseUploadLoad(header)
  return bytesPerSecond * limitTolerance >= limit ? undefined : bytesPerSecond * peers
}
