import type { LookupMiss, Miss } from '../../../base/core/lookup.ts'
import type { RequestReason } from '../../../base/core/request-reason.ts'

/** The applicable codes of the OCI distribution specification ("Error Codes"), and a few of Starling's own. */
export type OciErrorCode =
  | 'BLOB_UNKNOWN'
  | 'MANIFEST_UNKNOWN'
  | 'NAME_UNKNOWN'
  | 'NAME_INVALID'
  | 'DIGEST_INVALID'
  | 'DENIED'
  | 'UNSUPPORTED'
  | 'PAGINATION_NUMBER_INVALID'
  | 'RANGE_INVALID'
  | 'UNAVAILABLE'
  | 'TOOMANYREQUESTS'

/** An error response. `message` is shown to users. */
export interface OciFailure {
  readonly status: number
  readonly code: OciErrorCode
  readonly reason: RequestReason
  readonly message: string
  /** Replaces the standard reason phrase of the status line. */
  readonly phrase?: string
  readonly detail?: Readonly<Record<string, unknown>>
  readonly headers?: Readonly<Record<string, string>>
}

/** The fields that turn a failure into a response that peers retry. */
export const askAgain = {
  status: 429,
  code: 'TOOMANYREQUESTS',
  headers: { 'retry-after': '1' },
} as const satisfies Partial<OciFailure>

/** The kind of content that a miss is about. */
export type MissSubject = 'manifest' | 'blob' | 'list'

const unknownCodes: Record<MissSubject, OciErrorCode> = {
  manifest: 'MANIFEST_UNKNOWN',
  blob: 'BLOB_UNKNOWN',
  list: 'NAME_UNKNOWN',
}

/** Any other miss is a 404 with the code of its subject. */
const specialMisses: Partial<Record<LookupMiss, Pick<OciFailure, 'status' | 'code'>>> = {
  'no-registry': { status: 400, code: 'NAME_UNKNOWN' },
  'ambiguous-registry': { status: 400, code: 'NAME_UNKNOWN' },
  'not-mirrored': { status: 404, code: 'NAME_UNKNOWN' },
  'still-listing': { status: 503, code: 'UNAVAILABLE' },
}

/** The error for a failed lookup. */
export function missFailure({ miss, cause, detail, registry }: Miss, subject: MissSubject): OciFailure {
  return {
    ...(specialMisses[miss] ?? { status: 404, code: unknownCodes[subject] }),
    reason: cause ?? miss,
    message: detail,
    detail: { reason: miss, ...(registry === undefined ? {} : { registry }) },
  }
}

/**
 * The fields that put the cause of a failed pull into containerd's error. From 2.1, this status outranks the mirror's earlier 404, but
 * not an error status of the registry. A response to HEAD has no body, so only its reason phrase is shown.
 */
export function failedPull(cause: string): Partial<OciFailure> {
  return { status: 424, code: 'UNAVAILABLE', message: cause, phrase: reasonHeader(cause) }
}

/** The JSON body of an error (OCI distribution specification, "Error Codes"). */
export function errorBody(failure: OciFailure): string {
  const { code, message, detail } = failure
  return JSON.stringify({ errors: [{ code, message: `starling: ${message}`, detail: detail ?? null }] })
}

/** Converts a message to a header value: printable ASCII, at most 500 characters. */
export function reasonHeader(message: string): string {
  return message.replace(/[^\x20-\x7e]/g, '?').slice(0, 500)
}
