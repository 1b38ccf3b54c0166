import { type ByteRange, contentRange, rangeLength } from '../../../base/core/byte-range.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { mediaTypes } from '../../../base/core/media-types.ts'
import { abortReason, type Exchange, type Reason } from './exchange.ts'

export const acceptRanges = { 'accept-ranges': 'bytes' } as const

const noSourceLeft: Reason = { code: 'holders-failed', text: 'no peer can serve the rest' }

/** Sends the response headers for a blob, or for a range if `partial` is set. */
export function beginBody(
  exchange: Exchange,
  digest: Digest,
  sizeBytes: number,
  range: ByteRange,
  partial: boolean,
): void {
  exchange.contentHead(digest, mediaTypes.octetStream, rangeLength(range), {
    ...acceptRanges,
    ...(partial ? { 'content-range': contentRange(range, sizeBytes) } : {}),
  })
}

/** Ends the body, and logs the reason if it is truncated. */
export function finishBody(exchange: Exchange, ifTruncated = noSourceLeft): void {
  const { incomplete, signal } = exchange.out
  if (incomplete) exchange.endedEarly(signal.aborted ? abortReason(signal) : ifTruncated)
  exchange.out.finish()
}

/** Responds 416, with the blob's size if it is known. */
export function unsatisfiable(exchange: Exchange, sizeBytes: number | undefined): void {
  exchange.fail({
    status: 416,
    code: 'RANGE_INVALID',
    reason: 'invalid-request',
    message: `the blob${sizeBytes === undefined ? '' : ` of ${sizeBytes} bytes`} has no such range`,
    headers: sizeBytes === undefined ? {} : { 'content-range': contentRange(undefined, sizeBytes) },
  })
}
