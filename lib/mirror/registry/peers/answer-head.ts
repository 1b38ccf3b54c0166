import { type RequestedRange, wholeBody } from '../../../base/core/byte-range.ts'
import { type Digest, isPossibleSize } from '../../../base/core/digest.ts'
import type { HttpHead } from './http-head.ts'

/** The validated headers of a peer's response. */
export type AnswerHead =
  | { readonly type: 'body'; readonly sizeBytes: number; readonly start: number; readonly end: number }
  | { readonly type: 'unsatisfiable'; readonly sizeBytes: number }
  | { readonly type: 'refused'; readonly reason: string }

/** The `Range` header that asks for these bytes (RFC 9110 §14.2); undefined for the whole body. */
export function rangeHeader(wanted: RequestedRange): string | undefined {
  if (wanted === wholeBody) return undefined
  if (wanted.kind === 'suffix') return `bytes=-${wanted.length}`
  return `bytes=${wanted.start}-${wanted.end ?? ''}`
}

/**
 * Validates a response's status, lengths and digest. A mismatch counts as a refusal. The caller checks that the range
 * is the requested one.
 */
export function readAnswerHead(
  status: number,
  headers: HttpHead['headers'],
  asked: { readonly ranged: boolean; readonly digest: Digest },
): AnswerHead {
  const refused = (reason: string): AnswerHead => ({ type: 'refused', reason })
  const sized = (head: AnswerHead & { readonly sizeBytes: number }): AnswerHead =>
    isPossibleSize(asked.digest, head.sizeBytes)
      ? head
      : refused(`reported a size of ${head.sizeBytes} bytes, which contradicts the digest`)
  if (status === 416 && asked.ranged) {
    const size = /^bytes \*\/(\d{1,15})$/.exec(headers['content-range'] ?? '')?.[1]
    return size === undefined
      ? refused('returned 416 without a size')
      : sized({ type: 'unsatisfiable', sizeBytes: Number(size) })
  }
  if (status !== 200 && status !== 206) return refused(`returned ${status}`)
  if (status !== (asked.ranged ? 206 : 200))
    return refused(`returned ${status} instead of ${asked.ranged ? 206 : 200}`)
  if (headers['content-encoding'] !== undefined) return refused('returned an unexpected content encoding')
  const digest = headers['docker-content-digest']
  if (digest !== asked.digest) return refused(`returned the digest ${String(digest).slice(0, 80)}`)
  const lengthText = headers['content-length'] ?? ''
  if (!/^\d{1,15}$/.test(lengthText)) return refused('responded without a length')
  const length = Number(lengthText)
  if (status === 200) return sized({ type: 'body', sizeBytes: length, start: 0, end: length - 1 })
  const range = /^bytes (\d{1,15})-(\d{1,15})\/(\d{1,15})$/.exec(headers['content-range'] ?? '')
  if (range === null) return refused('returned 206 without a range')
  const [start, end, sizeBytes] = [Number(range[1]), Number(range[2]), Number(range[3])]
  if (end < start || end >= sizeBytes || length !== end - start + 1) {
    return refused('returned a range and a length that do not agree')
  }
  return sized({ type: 'body', sizeBytes, start, end })
}
