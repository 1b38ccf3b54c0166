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

const missAnswers: Record<LookupMiss, { status: number; code: OciErrorCode | 'unknown'; sentence: string }> =
  {
    'no-registry': {
      status: 400,
      code: 'NAME_UNKNOWN',
      sentence: 'the request specifies no registry (ns=…) and no mirrored registry knows the repository',
    },
    'ambiguous-registry': {
      status: 400,
      code: 'NAME_UNKNOWN',
      sentence: 'the request specifies no registry (ns=…) and could refer to several mirrored registries',
    },
    'not-mirrored': { status: 404, code: 'NAME_UNKNOWN', sentence: 'this node does not mirror the registry' },
    excluded: { status: 404, code: 'unknown', sentence: 'the reference is excluded from sharing' },
    'unknown-tag': { status: 404, code: 'unknown', sentence: 'no live node of the cluster has the tag' },
    'other-platform': {
      status: 404,
      code: 'unknown',
      sentence: 'live nodes have the tag only for other platforms',
    },
    'tag-disputed': {
      status: 404,
      code: 'unknown',
      sentence: 'live nodes disagree on the digest of the tag, so upstream decides',
    },
    'upstream-decides': {
      status: 404,
      code: 'unknown',
      sentence: 'the registry is reachable and resolves the tag',
    },
    private: {
      status: 404,
      code: 'unknown',
      sentence: 'the image is private, so the registry must authorize the pull',
    },
    'no-holder': { status: 404, code: 'unknown', sentence: 'no live node of the cluster holds the digest' },
    'still-listing': {
      status: 503,
      code: 'UNAVAILABLE',
      sentence: 'this node has just started and is still scanning its store',
    },
    'registry-failed': { status: 404, code: 'unknown', sentence: 'containerd has failed at the registry' },
    'not-local': { status: 404, code: 'unknown', sentence: 'this node does not hold the digest' },
  }

/** The error for a failed lookup. The control plane's `detail` replaces the generic message. */
export function missFailure(
  { miss, cause, detail: sentence, registry }: Miss,
  subject: MissSubject,
): OciFailure {
  const answer = missAnswers[miss]
  const unknown =
    subject === 'manifest' ? 'MANIFEST_UNKNOWN' : subject === 'blob' ? 'BLOB_UNKNOWN' : 'NAME_UNKNOWN'
  return {
    status: answer.status,
    code: answer.code === 'unknown' ? unknown : answer.code,
    reason: cause ?? miss,
    message: sentence === '' ? answer.sentence : sentence,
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
