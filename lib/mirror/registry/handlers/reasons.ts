import { describeError } from '../../../base/core/errors.ts'
import { leaveReasons } from '../../../base/core/leave-reason.ts'
import type { Found, PeerShare } from '../../../base/core/lookup.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { OciFailure } from '../http/oci-error.ts'
import type { TransferAttempt } from '../transfer/transfer-attempt.ts'
import type { TransferResult } from '../transfer/transfer-job.ts'
import type { Reason } from './exchange.ts'

export const fromLocalStore: Reason = { code: 'local', text: 'from the local store' }

export function storeFailed(error: unknown): Reason {
  return { code: 'store-failed', text: `the local store failed: ${describeError(error)}` }
}

/** The names of the peers that served data, in order. */
export function peerNames(attempts: readonly TransferAttempt[]): string[] {
  const sourcePeers = attempts.filter(({ bytes, outcome }) => bytes > 0 || outcome === 'complete')
  return [...new Set(sourcePeers.map(({ peer }) => peer.name))]
}

/** Bytes by peer, in the order in which they were asked. */
export function sharesOf(attempts: readonly TransferAttempt[]): PeerShare[] {
  const bytes = new Map<string, number>()
  for (const attempt of attempts) {
    if (attempt.bytes > 0) bytes.set(attempt.peer.name, (bytes.get(attempt.peer.name) ?? 0) + attempt.bytes)
  }
  return [...bytes].map(([peer, sum]) => ({ peer, bytes: sum }))
}

/** Formats a log reason such as `from node-2 (1 of 3 holders)`, followed by any failed attempts. */
export function fromPeersReason(found: Found, attempts: readonly TransferAttempt[]): Reason {
  const sourcePeers = peerNames(attempts)
  const failed = lastOfEach(
    attempts.filter(({ outcome }) => outcome !== 'complete' && outcome !== 'cancelled'),
  )
  const from = sourcePeers.length === 0 ? 'from no peer' : `from ${sourcePeers.join(', ')}`
  const holders = sourcePeers.filter((name) => name !== found.unfinished?.peer.name).length
  const prefetch = holders < sourcePeers.length ? 'a prefetch and ' : ''
  const of =
    found.source === 'parent'
      ? '(still downloading)'
      : `(${prefetch}${holders} of ${found.holders} ${found.holders === 1 ? 'holder' : 'holders'})`
  return {
    code: found.source === 'parent' ? 'shared-download' : 'peer',
    text: failed.length === 0 ? `${from} ${of}` : `${from} ${of}; failed: ${list(failed)}`,
  }
}

/** The error for a transfer that has ended without sending anything. */
export function transferFailure(found: Found, result: TransferResult, code: OciFailure['code']): OciFailure {
  if (result.outcome !== 'release' || result.reason === undefined)
    return allHoldersFailed(found, result.attempts, code)
  const message = `falling back to ${found.registry} for ${found.digest}: ${leaveReasons[result.reason]}`
  return { status: 404, code, reason: 'holders-avoided', message }
}

/** The error for content that none of its holders served. */
export function allHoldersFailed(
  found: Found,
  attempts: readonly TransferAttempt[],
  code: OciFailure['code'],
): OciFailure {
  const failed = lastOfEach(attempts)
  const what = `${found.digest} of ${found.registry}`
  const message =
    failed.length === 0
      ? `this node has lost ${what}, and no other live node of the cluster holds it`
      : failed.length === 1
        ? `the peer that was tried did not serve ${what}: ${list(failed)}`
        : `none of the ${failed.length} peers that were tried served ${what}: ${list(failed)}`
  const reason = 'holders-failed'
  return { status: 404, code, reason, message, detail: { reason, registry: found.registry } }
}

/** The last failed attempt of each peer. */
function lastOfEach(attempts: readonly TransferAttempt[]): TransferAttempt[] {
  return [...new Map(attempts.map((attempt) => [attempt.peer.peerId, attempt])).values()]
}

function list(attempts: readonly TransferAttempt[]): string {
  return someOf(attempts.map((attempt) => attempt.describe()))
}
