import type { BodySpan, RequestedRange } from '../../../../base/core/byte-range.ts'

/** The size of a prefetched part. A multiple of the chunk map's piece size. */
export const stripeBytes = 4 * 2 ** 20

export interface PartSizing {
  readonly wanted: RequestedRange
  /** Larger bodies may be striped across holders. Undefined disables striping. */
  readonly thresholdBytes: number | undefined
}

/**
 * The range of the first request, made before the size is known. With several holders it covers only a prefix, and
 * `Content-Range` supplies the size.
 */
export function firstPart({ wanted, thresholdBytes }: PartSizing): RequestedRange {
  if (wanted.kind !== 'span' || wanted.end !== undefined || thresholdBytes === undefined) return wanted
  const { start } = wanted
  return { kind: 'span', start, end: start + Math.max(thresholdBytes, stripeBytes) - 1 }
}

/** The last byte of the part that starts at `from`. Parts double in size, so a large body needs few requests. */
export function partEnd(from: number, body: BodySpan, { thresholdBytes }: PartSizing): number {
  if (thresholdBytes === undefined) return body.end
  return Math.min(body.end, from + Math.max(stripeBytes, from - body.start) - 1)
}

/** The last byte of the stripe that contains `from`. */
export function stripeEnd(from: number, body: BodySpan): number {
  return Math.min(body.end, (Math.floor(from / stripeBytes) + 1) * stripeBytes - 1)
}
