import type { BodySpan } from '../../../base/core/byte-range.ts'
import type { LeaveReason } from '../../../base/core/leave-reason.ts'
import { slabSizeBytes } from '../peers/peer-connection.ts'
import { BodyReader, type ReceivedChunk } from './body-reader.ts'
import { ended } from './ended.ts'
import { Deadline } from './plan/deadline.ts'
import { type Holder, NoPeersLeftError } from './plan/holders.ts'
import { threadScheduler } from './scheduler.ts'
import { TransferAttempt } from './transfer-attempt.ts'
import {
  type CheckOutcome,
  type FailedCheck,
  startDigestCheck,
  type TransferCheck,
} from './transfer-check.ts'
import type { BodySink, RunningDeps, TransferDeps, TransferJob, TransferResult } from './transfer-job.ts'

/** One buffer is being received, one is ready, one is being verified and one is being written. */
const slabsInUse = 4

type TransferOutcome = TransferResult['outcome']

/**
 * Fetches one body from its holders, verifies it and writes it to `sink`. `BodyReader` selects holders and fails over,
 * and a `TransferCheck` decides which chunks may be sent. Never rejects.
 */
export function runTransfer(job: TransferJob, sink: BodySink, deps: TransferDeps): Promise<TransferResult> {
  return new Transfer(job, sink, { scheduler: threadScheduler, ...deps }).run()
}

/**
 * Invariants:
 * - The sink gets only the bytes that the check has released, in order, with at most one write pending.
 * - `#begun` never returns to false. Before it, a failure can start over or become a 404. After it, a failure truncates the body.
 * - A buffer returns to the pool only after its write has ended.
 */
class Transfer {
  readonly #job: TransferJob
  readonly #sink: BodySink
  readonly #deps: RunningDeps
  readonly #reader: BodyReader
  readonly #stop = new AbortController()
  readonly #deadline: Deadline
  #begun: boolean
  #sizeBytes: number | undefined
  #position: number | undefined
  #isVerified = false
  #released: { readonly outcome: 'release' | 'requeue'; readonly reason: LeaveReason } | undefined
  /** The holders that supplied the current pass, each with its starting offset. */
  #senders: { readonly holder: Holder; readonly from: number }[] = []
  /** Buffers to return to the pool once they are written. Those that a check has split or dropped are left to the garbage collector. */
  readonly #slabs = new WeakSet<Buffer>()
  /** The pending write, which overlaps with reading and verifying the next chunk. */
  #writing: Promise<void> = Promise.resolve()

  constructor(job: TransferJob, sink: BodySink, deps: RunningDeps) {
    this.#job = job
    this.#sink = sink
    this.#deps = deps
    const roundTripMs = job.candidates[0]?.roundTripMs ?? 0
    const terms = { limits: deps.limits, roundTripMs, parentTimeoutMs: job.parents?.timeoutMs }
    this.#deadline = new Deadline(terms, deps.now())
    this.#begun = job.begunSizeBytes !== undefined
    const { signal } = this.#stop
    const { hasResponded = () => this.#begun } = job
    const release = (outcome: 'release' | 'requeue', reason: LeaveReason) => {
      this.#released = { outcome, reason }
      this.#stop.abort(ended)
    }
    const isLean = job.reserve?.(slabsInUse * slabSizeBytes, 'relay') === false
    this.#reader = new BodyReader(
      { ...job, signal, isLean, hasResponded, release, position: () => this.#position },
      deps,
      this.#deadline,
      () => this.#begun,
    )
    job.onAttempts?.(this.#reader.attempts)
  }

  async run(): Promise<TransferResult> {
    const { now, scheduler } = this.#deps
    const { signal } = this.#job
    const cancel = (): void => this.#stop.abort(signal.reason)
    if (signal.aborted) cancel()
    else signal.addEventListener('abort', cancel)
    let isOver = false
    const checkDeadline = async () => {
      if (this.#begun) return
      const isCongested = this.#reader.attempts.some(({ sawPeerData }) => sawPeerData)
      const waitMs =
        this.#deadline.remainingMs(now(), { isCongested }) ||
        this.#deadline.remainingMs(now(), { isLastSource: await this.#reader.isAtLastSource() })
      if (isOver || this.#begun) return
      if (waitMs > 0) cancelTimer = scheduler.after(waitMs, checkDeadline)
      else this.#stop.abort(ended)
    }
    let cancelTimer = scheduler.after(this.#deadline.remainingMs(now()), checkDeadline)
    let outcome: TransferOutcome | 'again' = 'again'
    while (outcome === 'again') outcome = await this.#try()
    isOver = true
    signal.removeEventListener('abort', cancel)
    cancelTimer()
    this.#reader.close()
    const attempts = this.#reader.attempts
    const released = this.#released?.outcome === outcome && this.#released
    return { outcome, ...released, sizeBytes: this.#sizeBytes, verified: this.#isVerified, attempts }
  }

  /** Returns `again` if nothing was sent and other holders may have another size or other data. */
  async #try(): Promise<TransferOutcome | 'again'> {
    const { digest, path, candidates, signal, reserve } = this.#job
    const over = new AbortController()
    try {
      const body = await this.#reader.open()
      this.#sizeBytes = typeof body === 'number' ? body : body.sizeBytes
      if (typeof body === 'number') return 'unsatisfiable'
      const startCheck = this.#deps.startCheck ?? startDigestCheck
      const check = await startCheck({ digest, path, body, candidates, reserve, signal: over.signal })
      if (check === undefined) return 'disputed'
      for (let from: number | undefined = body.start; from !== undefined;) {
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
    this.#position = from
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
      if (this.#begun) this.#deadline.progressed()
      else if (!this.#deadline.mayBuffer(this.#deps.now())) check.stopBuffering?.()
      const outcome = check.pass(chunk.bytes)
      next += chunk.bytes.length
      this.#position = next
      if (outcome.wrong === undefined && next > body.end) {
        // Verify before the attempt ends, so that its report has the result and precedes the last byte.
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
    this.#deadline.progressed()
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
    // A prefetch only passes on the data that it has received.
    for (const holder of holders) if (holder.unfinishedOn) holders.delete(holder)
    for (const holder of holders) {
      const open = attempts.findLast(({ peer, outcome }) => peer === holder.peer && outcome === undefined)
      const attempt = open ?? new TransferAttempt(holder.peer, this.#deps, name && { ...name, digest })
      if (open === undefined) attempts.push(attempt)
      if (proven && isAlone) attempt.markCorrupt({ digest, evidence: 'digest' }, reason)
      else attempt.end('disputed', reason)
    }
    if (holders.size > 0 && (!proven || !isAlone)) {
      const peers = [...holders].map(({ peer }) => peer)
      this.#deps.suspect?.({ digest, path, peers, piece: isAlone ? piece : undefined })
    }
    // The size came from the same holder. If it is wrong too, the intact holders would be blamed for contradicting it.
    const startsOver = proven && isAlone && !this.#begun
    if (from === undefined || startsOver) throw new NoPeersLeftError()
    return from
  }
}
