import { type BodySpan, resolveWanted } from '../../../base/core/byte-range.ts'
import { ended } from './ended.ts'
import { HolderAnswer } from './holder-answer.ts'
import type { Deadline } from './plan/deadline.ts'
import { HolderFailure } from './plan/holder-failure.ts'
import { type Holder, Holders } from './plan/holders.ts'
import { firstPart, type PartSizing, partEnd, stripeEnd } from './plan/part-sizes.ts'
import { StripeWidth } from './plan/stripe-width.ts'
import { readAhead } from './read-ahead.ts'
import type { Scheduler } from './scheduler.ts'
import type { TransferAttempt } from './transfer-attempt.ts'
import type { RunningDeps, RunningJob } from './transfer-job.ts'
import { outcomeOf, termsFor } from './unfinished.ts'

/** A chunk of a body and the holder that sent it. */
export interface ReceivedChunk {
  readonly bytes: Buffer
  readonly holder: Holder
}

/** A range of the body up to `end`, and its bytes. */
interface Part {
  readonly end: number
  readonly bytes: AsyncIterable<ReceivedChunk>
  readonly reservedBytes: number
}

/**
 * Reads a body in order, failing over to the next holder when one disconnects, stalls or is slow. When the network is
 * the bottleneck, later parts are fetched from other holders in parallel.
 */
export class BodyReader {
  readonly attempts: TransferAttempt[] = []
  readonly #job: RunningJob
  readonly #deps: RunningDeps
  readonly #holders: Holders
  readonly #sizing: PartSizing
  readonly #begun: () => boolean
  readonly #load: ReturnType<Scheduler['watchLoad']>
  readonly #width: StripeWidth
  /** The first response, which revealed the size, and the range that it covers. */
  #opened: { readonly answer: HolderAnswer; readonly start: number; readonly end: number } | undefined

  /** `begun` reports whether the client has received a part of the body. */
  constructor(job: RunningJob, deps: RunningDeps, deadline: Deadline, begun: () => boolean) {
    this.#job = job
    this.#deps = deps
    this.#begun = begun
    const { now, limits, control, scheduler } = deps
    const { name, digest, canFallBack, parents } = job
    this.#holders = new Holders({
      ...job,
      now,
      deadline,
      sleep: scheduler.sleep,
      ceilingMs: limits.flightCeilingMs,
      isLastSource: async (peerId, unavailability) =>
        name !== undefined &&
        canFallBack === true &&
        parents?.has(peerId) !== true &&
        control.isLastSource({ ...name, digest, peerId, unavailability }).catch(() => false),
    })
    const thresholdBytes = this.#holders.several && !job.isLean ? job.stripes?.thresholdBytes : undefined
    this.#sizing = { wanted: job.wanted, thresholdBytes }
    this.#load = scheduler.watchLoad()
    this.#width = new StripeWidth(now())
  }

  /**
   * Resolves the requested range at the first holder that has it. Returns only the size if the range is
   * unsatisfiable. One holder's 416 does not prove that, because its copy may be truncated.
   * @throws NoPeersLeftError
   */
  async open(): Promise<BodySpan | number> {
    const { wanted, begunSizeBytes, maxSizeBytes = Number.MAX_SAFE_INTEGER } = this.#job
    if (begunSizeBytes !== undefined) return resolveWanted(wanted, begunSizeBytes) ?? begunSizeBytes
    const asked = firstPart(this.#sizing)
    for (let largestBytes = 0; ;) {
      if (largestBytes > 0 && !this.#holders.hasUntried) return largestBytes
      const answer = await this.#ask(0, this.#job)
      try {
        const head = await answer.open(asked)
        const sizeBytes = typeof head === 'number' ? head : head.sizeBytes
        const body = resolveWanted(wanted, sizeBytes)
        if (typeof head === 'number') {
          if (body !== undefined && sizeBytes > 0) throw unexpectedRange()
          answer.end('complete', '', 416)
          // The digest has confirmed a size of 0.
          if (sizeBytes === 0) return body ?? sizeBytes
          largestBytes = Math.max(largestBytes, sizeBytes)
          throw new HolderFailure('disagrees', 'refused', 'returned 416')
        }
        if (sizeBytes > maxSizeBytes) {
          throw new HolderFailure(
            'failed',
            'refused',
            `the response of ${sizeBytes} bytes exceeds the limit of ${maxSizeBytes}`,
          )
        }
        const expected = resolveWanted(asked, sizeBytes)
        if (body === undefined || head.start !== expected?.start || head.end !== expected.end)
          throw unexpectedRange()
        this.#opened = { answer, start: head.start, end: head.end }
        return body
      } catch (error) {
        this.#failed(answer, error, 0)
      }
    }
  }

  /** All bytes of the body from `offset` on, in order. @throws NoPeersLeftError */
  async *from(offset: number, body: BodySpan): AsyncGenerator<ReceivedChunk> {
    const { now, budget } = this.#deps
    // Only parts that are read ahead can be running when the caller stops.
    const stop = isStriped(body, this.#job) ? new AbortController() : undefined
    const job = stop ? { ...this.#job, signal: AbortSignal.any([this.#job.signal, stop.signal]) } : this.#job
    const ahead: Part[] = []
    let current: Part | undefined
    budget?.count(1)
    try {
      for (let next = offset; next <= body.end;) {
        budget?.release(current?.reservedBytes ?? 0)
        current = ahead.shift() ?? this.#firstPart(next, body, job)
        for await (const chunk of current.bytes) {
          const yieldedMs = now()
          yield chunk
          this.#width.waitedForClient(now() - yieldedMs)
          this.#readAhead(ahead, current.end, body, job)
        }
        next = current.end + 1
      }
    } finally {
      stop?.abort(ended)
      for (const part of [current, ...ahead]) budget?.release(part?.reservedBytes ?? 0)
      budget?.count(-1)
    }
  }

  /** Whether the transfer must keep waiting, because no other source works. */
  isAtLastSource(): Promise<boolean> {
    return this.#holders.keepLast()
  }

  /** See `Holders.sentCorrupt`. */
  sentCorrupt(senders: readonly Holder[]): void {
    this.#holders.sentCorrupt(senders)
  }

  /** Prepares another `open`: see `Holders.startOver`. */
  startOver(): boolean {
    this.close()
    return this.#holders.startOver()
  }

  close(): void {
    this.#opened?.answer.end('cancelled')
    this.#opened = undefined
  }

  #firstPart(from: number, body: BodySpan, job: RunningJob): Part {
    const opened = this.#opened
    if (opened !== undefined && opened.start === from) {
      return { end: opened.end, bytes: this.#read(from, opened.end, body, job), reservedBytes: 0 }
    }
    this.close()
    const end = this.#width.parts > 0 ? stripeEnd(from, body) : partEnd(from, body, this.#sizing)
    return { end, bytes: this.#read(from, end, body, job), reservedBytes: 0 }
  }

  /** The bytes `start` to `end`, from one holder after the other. */
  async *#read(start: number, end: number, body: BodySpan, job: RunningJob): AsyncGenerator<ReceivedChunk> {
    for (let next = start; next <= end;) {
      const opened = this.#opened?.start === next ? this.#opened.answer : undefined
      if (opened !== undefined) this.#opened = undefined
      const answer = opened ?? (await this.#ask(next, job))
      try {
        if (opened === undefined) await this.#openPart(answer, next, end, body)
        for (let bytes = await answer.read(); bytes !== undefined; bytes = await answer.read()) {
          next += bytes.length
          yield { bytes, holder: answer.holder }
        }
        answer.end('complete')
      } catch (error) {
        this.#failed(answer, error, next)
      } finally {
        answer.end('cancelled')
      }
    }
  }

  async #openPart(answer: HolderAnswer, start: number, end: number, body: BodySpan): Promise<void> {
    const head = await answer.open({ kind: 'span', start, end })
    if (typeof head === 'number' || head.sizeBytes !== body.sizeBytes) {
      throw new HolderFailure('disagrees', 'refused', 'reported a different blob size')
    }
    if (head.start !== start || head.end !== end) throw unexpectedRange()
  }

  async #ask(start: number, job: RunningJob): Promise<HolderAnswer> {
    const holder = await this.#holders.next(this.#begun(), job.signal)
    const answer = new HolderAnswer(holder, this.#holders, ...termsFor(holder, job, this.#deps), start)
    this.attempts.push(answer.attempt)
    return answer
  }

  /** Records a holder's failure, and rethrows any other error. */
  #failed(answer: HolderAnswer, error: unknown, offset: number): void {
    if (!(error instanceof HolderFailure)) {
      answer.end('cancelled')
      throw error
    }
    answer.end(outcomeOf(answer.holder, error), error.message, error.status)
    this.#holders.failed(answer.holder, error, offset)
  }

  /** Prefetches the parts after `end` from other holders if the client has mostly been waiting. */
  #readAhead(ahead: Part[], end: number, body: BodySpan, job: RunningJob): void {
    const { stripes } = job
    const { now, budget } = this.#deps
    if (stripes === undefined || !isStriped(body, job) || this.#holders.readsUnfinished) return
    this.#width.update(now(), stripes.maxHolders, budget?.transfers ?? 1, this.#load)
    const start = (ahead.at(-1)?.end ?? end) + 1
    if (ahead.length >= this.#width.parts || start > body.end || !this.#holders.hasFree()) return
    const last = stripeEnd(start, body)
    const reservedBytes = last - start + 1
    if (budget?.reserve(reservedBytes) === false) return
    ahead.push({ end: last, bytes: readAhead(this.#read(start, last, body, job)), reservedBytes })
  }
}

function isStriped({ start, end }: BodySpan, { stripes, isLean }: RunningJob): boolean {
  return !isLean && stripes !== undefined && end - start >= stripes.thresholdBytes
}

function unexpectedRange(): HolderFailure {
  return new HolderFailure('failed', 'refused', 'returned a range that was not requested')
}
