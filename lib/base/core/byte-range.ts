/** Bytes of a body from `start` to `end`, both included, as in RFC 9110 §14. */
export interface ByteRange {
  readonly start: number
  readonly end: number
}

/** The bytes that a client asks for, while the size of the body may be unknown: `start` to `end`, both included, or the last ones. */
export type RequestedRange =
  | { readonly kind: 'span'; readonly start: number; readonly end: number | undefined }
  | { readonly kind: 'suffix'; readonly length: number }

/**
 * A request without a range. Compare it by identity, because `bytes=0-` differs: it gets a 206, or a 416 for an empty
 * body (RFC 9110 §14.1.2).
 */
export const wholeBody: RequestedRange = { kind: 'span', start: 0, end: undefined }

/** Bytes `start` to `end`, both included, of a body of `sizeBytes`. */
export interface BodySpan extends ByteRange {
  readonly sizeBytes: number
}

/**
 * Parses a `Range` header (RFC 9110 §14.2). Returns `wholeBody` if it is missing or must be ignored, and
 * `unsatisfiable` if no body could satisfy it.
 */
export function parseRange(header: string | undefined): RequestedRange | 'unsatisfiable' {
  const match = /^bytes=\s*(\d{0,16})-(\d{0,16})\s*$/i.exec(header ?? '')
  const [, first = '', last = ''] = match ?? []
  if (match === null || (first === '' && last === '')) return wholeBody
  if (first === '') return Number(last) === 0 ? 'unsatisfiable' : { kind: 'suffix', length: Number(last) }
  if (last !== '' && Number(last) < Number(first)) return wholeBody
  return { kind: 'span', start: Number(first), end: last === '' ? undefined : Number(last) }
}

/** Resolves a requested range against a size. Returns undefined if it is unsatisfiable. */
export function resolveWanted(wanted: RequestedRange, sizeBytes: number): BodySpan | undefined {
  const last = sizeBytes - 1
  if (wanted === wholeBody) return { sizeBytes, start: 0, end: last }
  if (sizeBytes === 0) return undefined
  if (wanted.kind === 'suffix') return { sizeBytes, start: Math.max(0, sizeBytes - wanted.length), end: last }
  if (wanted.start > last) return undefined
  return { sizeBytes, start: wanted.start, end: Math.min(wanted.end ?? last, last) }
}

/** Parses a `Range` header for a known size. `unsatisfiable` calls for a 416. */
export function parseRangeHeader(
  header: string | undefined,
  sizeBytes: number,
): ByteRange | 'whole' | 'unsatisfiable' {
  const wanted = parseRange(header)
  if (wanted === 'unsatisfiable') return wanted
  const body = resolveWanted(wanted, sizeBytes)
  if (body === undefined) return 'unsatisfiable'
  return wanted === wholeBody ? 'whole' : { start: body.start, end: body.end }
}

export function rangeLength(range: ByteRange): number {
  return range.end - range.start + 1
}

/** `bytes 0-9/100`; with no range the form of a 416 answer, `bytes *\/100`. */
export function contentRange(range: ByteRange | undefined, sizeBytes: number): string {
  return range === undefined ? `bytes */${sizeBytes}` : `bytes ${range.start}-${range.end}/${sizeBytes}`
}
