import type { BodySpan } from '../../core/byte-range.ts'
import type { LeaveReason } from '../../core/leave-reason.ts'
import { BodyReader, type ReceivedChunk } from './body-reader.ts'
import { ended } from './ended.ts'
import { roundTrips } from './holder-answer.ts'
import { type Holder, NoPeersLeftError } from './holders.ts'
import { TransferAttempt } from './transfer-attempt.ts'
import {
  type CheckOutcome,
  type FailedCheck,
  startDigestCheck,
  type TransferCheck,
} from './transfer-check.ts'
import type { BodySink, TransferDeps, TransferJob, TransferResult } from './transfer-job.ts'

type Outcome = TransferResult['outcome']

/** After this share of `openBudgetMs` a small blob is streamed, so that a slow link or a rate limit does not end in a 404. */
export const bufferingShare = 0.7
/** A transfer that may wait beyond its budget checks that again at this interval. */
const recheckMs = 1000

/**
 * Fetches one body from its holders, verifies it and writes it to `sink`. `BodyReader` selects holders and fails over,
 * and a `TransferCheck` decides which chunks may be sent. Never rejects.
 */
export function runTransfer(job: TransferJob, sink: BodySink, deps: TransferDeps): Promise<TransferResult> {
  return new Transfer(job, sink, deps).run()
}

class Transfer {
  readonly #job: TransferJob
  readonly #sink: BodySink
  readonly #deps: TransferDeps
  readonly #reader: BodyReader
  readonly #stop = new AbortController()
  readonly #bufferUntilMs: number
  #begun: boolean
  #sizeBytes: number | undefined
  #isVerified = false
  #released: { readonly outcome: 'release' | 'requeue'; readonly reason: LeaveReason } | undefined
  /** The holders that supplied the current pass, each with its starting offset. */
  #senders: { readonly holder: Holder; readonly from: number }[] = []
  /** Buffers to return to the pool once they are written. */
  readonly #slabs = new Set<Buffer>()
  /** The pending write, which overlaps with reading and verifying the next chunk. */
  #writing: Promise<void> = Promise.resolve()

  constructor(job: TransferJob, sink: BodySink, deps: TransferDeps) {
    this.#job = job
    this.#sink = sink
    this.#deps = deps
    this.#bufferUntilMs = deps.now() + deps.limits.openBudgetMs * bufferingShare
    this.#begun = job.begunSizeBytes !== undefined
    const { signal } = this.#stop
    const { hasResponded = () => this.#begun } = job
    const release = (outcome: 'release' | 'requeue', reason: LeaveReason) => {
      this.#released = { outcome, reason }
      this.#stop.abort(ended)
    }
    this.#reader = new BodyReader({ ...job, signal, hasResponded, release }, deps, () => this.#begun)
    job.onAttempts?.(this.#reader.attempts)
  }

  async run(): Promise<TransferResult> {
    // Give up in time for the client to try the registry. That would not help if other transfers fill the link.
    const { openBudgetMs, stallTimeoutMs, headersAfterMs } = this.#deps.limits
    const { parents, candidates, signal } = this.#job
    const distanceMs = roundTrips * (candidates[0]?.roundTripMs ?? 0)
    const openMs = Math.max(openBudgetMs, Math.min(openBudgetMs + distanceMs, headersAfterMs))
    const budgetMs = parents?.timeoutMs ?? Math.max(openMs, stallTimeoutMs)
    const cancel = (): void => this.#stop.abort(signal.reason)
    if (signal.aborted) cancel()
    else signal.addEventListener('abort', cancel)
    const startedMs = this.#deps.now()
    let isOver = false
    const giveUp = async () => {
      const isCongested = this.#reader.attempts.some(({ sawPeerData }) => sawPeerData)
      const mayWait = isCongested && this.#deps.now() - startedMs < headersAfterMs
      const waits = this.#begun || mayWait || (await this.#reader.isAtLastSource())
      if (isOver || this.#begun) return
      if (waits) late = setTimeout(giveUp, recheckMs)
      else this.#stop.abort(ended)
    }
    let late = setTimeout(giveUp, budgetMs)
    let outcome: Outcome | 'again' = 'again'
    while (outcome === 'again') outcome = await this.#try()
    isOver = true
    signal.removeEventListener('abort', cancel)
    clearTimeout(late)
    this.#reader.close()
    const attempts = this.#reader.attempts
    const released = this.#released?.outcome === outcome && this.#released
    return { outcome, ...released, sizeBytes: this.#sizeBytes, verified: this.#isVerified, attempts }
  }

  /** Returns `again` if nothing was sent and other holders may have another size or other data. */
  async #try(): Promise<Outcome | 'again'> {
    const { digest, path, candidates, signal } = this.#job
    const over = new AbortController()
    try {
      const body = await this.#reader.open()
      this.#sizeBytes = typeof body === 'number' ? body : body.sizeBytes
      if (typeof body === 'number') return 'unsatisfiable'
      const startCheck = this.#deps.startCheck ?? startDigestCheck
      const check = await startCheck({ digest, path, body, candidates, signal: over.signal })
      if (check === undefined) return 'disputed'
      for (let from: number | undefined = body.start; from !== undefined; ) {
        from = await this.#pass(from, body, check)
      }
      this.#isVerified = check.checks
      return 'finished'
    } catch (error) {
      if (signal.aborted) return 'cancelled'
      if (this.#released !== undefined) return this.#released.outcome
      if (this.#begun) return 'ended-early'
      return error instanceof NoPeersLeftError && this.#reader.startOver() ? 'again' : 'not-found'
    } finally {
      over.abort(ended)
      await this.#writing.catch(() => {})
    }
  }

  /**
   * Returns undefined when the body is complete, or the offset from which corrupt data must be fetched again.
   * @throws NoPeersLeftError
   */
  async #pass(from: number, body: BodySpan, check: TransferCheck): Promise<number | undefined> {
    let next = from
    this.#senders = []
    const settle = async ({ free, wrong }: CheckOutcome): Promise<number | undefined> => {
      const isEmpty = body.end < body.start && wrong === undefined
      if (free.length > 0 || isEmpty) this.#begin(body)
      await this.#send(free)
      return wrong === undefined ? undefined : this.#blame(wrong, next)
    }
    let end: CheckOutcome | undefined
    for await (const chunk of this.#reader.from(from, body)) {
      this.#note(chunk, next)
      if (!this.#begun && this.#deps.now() >= this.#bufferUntilMs) check.stopBuffering?.()
      const outcome = check.pass(chunk.bytes)
      next += chunk.bytes.length
      if (outcome.wrong === undefined && next > body.end) {
        // Verify before the attempt ends, so that its report has the verdict and precedes the last byte.
        const last = check.finish()
        end = { ...last, free: [...outcome.free, ...last.free] }
        if (end.wrong === undefined) continue
      }
      const corruptFrom = await settle(end ?? outcome)
      if (corruptFrom !== undefined) return corruptFrom
    }
    return settle(end ?? check.finish())
  }

  #note({ bytes, holder }: ReceivedChunk, from: number): void {
    this.#slabs.add(bytes)
    if (this.#senders.at(-1)?.holder !== holder) this.#senders.push({ holder, from })
  }

  #begin(body: BodySpan): void {
    if (!this.#begun) this.#sink.begin(body)
    this.#begun = true
  }

  async #send(free: readonly Buffer[]): Promise<void> {
    for (const bytes of free) {
      await this.#writing
      this.#writing = this.#sink.write(bytes).then(() => {
        // A split buffer is not recycled, because its other part may still be in use.
        if (this.#slabs.delete(bytes)) this.#deps.peers.slabs?.give(bytes)
      })
    }
  }

  /** Reports and excludes the holders that sent corrupt data. @returns the offset at which to continue @throws NoPeersLeftError */
  #blame({ from, reason, proven, piece }: FailedCheck, next: number): number {
    const { digest, path, parents, name } = this.#job
    const last = this.#senders.at(-1)
    // Without a sender to exclude, another pass would have the same result.
    if (last === undefined) throw new NoPeersLeftError()
    if (parents !== undefined) {
      parents.wrong(last.holder.peer.peerId)
      throw new NoPeersLeftError()
    }
    const { attempts } = this.#reader
    const since = from ?? 0
    const suspects = this.#senders.filter((_, index) => (this.#senders[index + 1]?.from ?? next) > since)
    const holders = new Set([...suspects, last].map(({ holder }) => holder))
    const isAlone = holders.size === 1
    this.#reader.sentCorrupt([...holders])
    for (const holder of holders) {
      const open = attempts.findLast(({ peer, outcome }) => peer === holder.peer && outcome === undefined)
      const attempt = open ?? new TransferAttempt(holder.peer, this.#deps, name && { ...name, digest })
      if (open === undefined) attempts.push(attempt)
      if (proven && isAlone) attempt.markCorrupt({ digest, evidence: 'digest' }, reason)
      else attempt.end('disputed', reason)
    }
    if (!proven || !isAlone) {
      const peers = [...holders].map(({ peer }) => peer)
      this.#deps.suspect?.({ digest, path, peers, piece: isAlone ? piece : undefined })
    }
    if (from === undefined) throw new NoPeersLeftError()
    return from
  }
}
