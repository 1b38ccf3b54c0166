import { readAnswerHead } from '../peers/answer-head.ts'
import { TransferAttempt } from './transfer-attempt.ts'
import type { TransferDeps, TransferJob } from './transfer-job.ts'

/** Sends HEAD to each candidate until one reports the blob's size. The size is undefined if none does. */
export async function askPeersForSize(
  question: Pick<TransferJob, 'digest' | 'path' | 'candidates' | 'signal'>,
  deps: TransferDeps,
): Promise<{ sizeBytes: number | undefined; attempts: readonly TransferAttempt[] }> {
  const { digest, path, signal } = question
  const attempts: TransferAttempt[] = []
  const deadline = deps.now() + deps.limits.openBudgetMs
  for (const { peer, roundTripMs = 0 } of question.candidates) {
    if (signal.aborted || deps.now() >= deadline) break
    const attempt = new TransferAttempt(peer, deps)
    attempts.push(attempt)
    const timeoutMs = Math.round(deps.limits.stallTimeoutMs + roundTripMs)
    const answer = await deps.peers.open({ peer, method: 'HEAD', path, timeoutMs, signal })
    if (!answer.ok) {
      attempt.end(answer.outcome, answer.reason)
      continue
    }
    const { status, headers } = answer.head
    answer.body.end()
    const head = readAnswerHead(status, headers, { ranged: false, digest })
    if (head.type === 'body') {
      attempt.end('complete', '')
      return { sizeBytes: head.sizeBytes, attempts }
    }
    attempt.end('refused', head.type === 'refused' ? head.reason : 'returned 416', status)
  }
  return { sizeBytes: undefined, attempts }
}
