import type { MessagePort } from 'node:worker_threads'
import { rightsOf } from '../../../base/core/client.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import type { FlightNote, LookupQuery, RegistryControl, RequestReport } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { MessageBatch } from './message-batch.ts'
import { TurnQueue } from './turn-queue.ts'

/** The calls whose result a worker awaits. */
type Call = {
  [Name in keyof RegistryControl]: ReturnType<RegistryControl[Name]> extends Promise<unknown> ? Name : never
}[keyof RegistryControl]
type QueryOf<Name extends Call> = Parameters<RegistryControl[Name]>[0]
type ResultOf<Name extends Call> = Awaited<ReturnType<RegistryControl[Name]>>

type Question = { [Name in Call]: Readonly<{ ask: Name; id: number; query: QueryOf<Name> }> }[Call]

type Notice =
  | { readonly notify: 'stalled' }
  | { readonly notify: 'transferStarted'; readonly value: PeerId }
  | { readonly notify: 'transferred'; readonly value: Parameters<RegistryControl['transferred']>[0] }
  | { readonly notify: 'flight'; readonly value: FlightNote }
  | { readonly notify: 'missing' | 'damaged' | 'verified'; readonly value: Digest }
  | { readonly notify: 'answering'; readonly value: readonly RequestReport[]; readonly thread: string }
  | { readonly notify: 'requested'; readonly values: readonly RequestReport[]; readonly dropped: number }

type Answer =
  | { readonly id: number; readonly answer: ResultOf<Call> }
  | { readonly id: number; readonly error: string }
  | { readonly id: number; readonly isPending: true }
  | { readonly requestsRead: number }

/** Request reports are dropped while this many are unacknowledged. */
const maxUnreadReports = 4096
const reportsPerReceipt = 64
/** A pull's first lookup may wait for a silent registry. The main thread renews its timeout, so a hung one is still noticed. */
const renewal = { intervalMs: 2_000, maxCount: 13 } as const
const turnLimits = {
  /** Enough for the progress reports of an ordinary pull, which arrive together. */
  maxPerTurn: 8,
  /** Notices have no limit at the sender, and a question that times out frees its place there. */
  maxWaiting: 4096,
} as const

/** Nonzero from a worker's timeout until the main thread runs again. The workers share it, because a pull reaches several. */
export type StallFlag = Int32Array<SharedArrayBuffer>

export const createStallFlag = (): StallFlag => new Int32Array(new SharedArrayBuffer(4))

export interface ControlClientOptions {
  readonly stall: StallFlag
  /** After this timeout, a call rejects with StarlingError INTERNAL. */
  readonly timeoutMs: number
  /**
   * The timeout for lookups that claim a blob or resolve a tag. It is longer, because they wait for a steward or for a
   * holder's manifest.
   */
  readonly claimTimeoutMs?: number
  /** The limit on pending calls. Further calls fail immediately. */
  readonly maxInFlight: number
}

export interface ControlClient extends RegistryControl {
  close(): void
}

interface Waiting {
  readonly resolve: (answer: never) => void
  readonly reject: (error: Error) => void
  readonly timer: NodeJS.Timeout
}

/**
 * A worker's client for the control plane, over a MessagePort. `maxInFlight` limits calls, and acknowledgements limit
 * request reports. Calls fail immediately while the main thread is stalled.
 */
export function createControlClient(port: MessagePort, options: ControlClientOptions): ControlClient {
  const waiting = new Map<number, Waiting>()
  let nextId = 1
  let unread = 0
  let dropped = 0
  let receivedMs = Number.NEGATIVE_INFINITY

  port.on('message', (answers: readonly Answer[]) => {
    receivedMs = performance.now()
    for (const answer of answers) receive(answer)
  })

  function receive(message: Answer): void {
    if ('requestsRead' in message) {
      unread -= message.requestsRead
      return
    }
    const entry = waiting.get(message.id)
    if (entry === undefined) return
    if ('isPending' in message) return void entry.timer.refresh()
    waiting.delete(message.id)
    clearTimeout(entry.timer)
    if ('error' in message) entry.reject(new StarlingError('INTERNAL', message.error))
    else entry.resolve(message.answer as never)
  }

  const isStalled = () => Atomics.load(options.stall, 0) !== 0

  function ask<Name extends Call>(name: Name, query: QueryOf<Name>, timeoutMs = options.timeoutMs) {
    if (isStalled()) return Promise.reject(new StarlingError('INTERNAL', "Starling's main thread is stalled"))
    if (waiting.size >= options.maxInFlight) {
      return Promise.reject(
        new StarlingError('INTERNAL', "too many lookups are waiting for Starling's main thread"),
      )
    }
    const id = nextId++
    return new Promise<ResultOf<Name>>((resolve, reject) => {
      const timer = setTimeout(() => {
        waiting.delete(id)
        // If other responses have arrived, only this call is slow.
        if (performance.now() - receivedMs > timeoutMs / 2) {
          Atomics.store(options.stall, 0, 1)
          send({ notify: 'stalled' })
        }
        const seconds = timeoutMs / 1000
        reject(new StarlingError('INTERNAL', `Starling's main thread did not respond within ${seconds} s`))
      }, timeoutMs)
      waiting.set(id, { resolve, reject, timer })
      send({ ask: name, id, query } as Question)
    })
  }

  /** Routine notices travel with the next question, which is the first to depend on them. */
  const outgoing = new MessageBatch<Question | Notice>((messages) => port.postMessage(messages))

  function send(message: Question | Notice): void {
    outgoing.push(message)
    // All running transfers report in one tick, so their questions can share a message.
    if ('ask' in message && message.ask === 'progressed') queueMicrotask(() => outgoing.flush())
    else outgoing.flush()
  }

  const reports = new MessageBatch<RequestReport>((values) => {
    send({ notify: 'requested', values, dropped })
    dropped = 0
  })

  /** Flushes batched reports first, to preserve the order of messages. */
  function notify(notice: Notice): void {
    reports.flush()
    send(notice)
  }

  return {
    lookup: (query) =>
      ask(
        'lookup',
        query,
        query.claim === undefined && query.target.kind !== 'tag' && query.entry !== 'second'
          ? options.timeoutMs
          : options.claimTimeoutMs,
      ),
    progressed: (query) => ask('progressed', query),
    readAhead: (query) => ask('readAhead', query),
    isLastSource: (query) => ask('isLastSource', query),
    sendHeadersEarly: (query) => ask('sendHeadersEarly', query),
    rateForNewNode: (query) => ask('rateForNewNode', query, options.claimTimeoutMs),
    isOffline: (query) => ask('isOffline', query),
    list: (query) => ask('list', query),
    async flight(query) {
      if (query.what === 'ended' || isStalled()) outgoing.push({ notify: 'flight', value: query })
      else await ask('flight', query)
    },
    transferStarted: (value) => outgoing.push({ notify: 'transferStarted', value }),
    transferred(value) {
      if (value.outcome === 'complete') outgoing.push({ notify: 'transferred', value })
      else notify({ notify: 'transferred', value })
    },
    missing: (value) => notify({ notify: 'missing', value }),
    damaged: (value) => notify({ notify: 'damaged', value }),
    verified: (value) => notify({ notify: 'verified', value }),
    answering: (thread, value) => notify({ notify: 'answering', value, thread }),
    requested(value) {
      if (unread >= maxUnreadReports) {
        dropped++
        return
      }
      unread++
      reports.push(value)
      // A client that set a request ID queries the outcome immediately.
      if (value.id !== undefined) reports.flush()
    },
    close() {
      reports.flush()
      outgoing.flush()
      port.close()
      for (const { reject, timer } of waiting.values()) {
        clearTimeout(timer)
        reject(new StarlingError('INTERNAL', "the channel to Starling's main thread is closed"))
      }
      waiting.clear()
    },
  }
}

/**
 * Serves one worker's calls.
 * @param onDropped receives the number of dropped request reports
 * @returns a function that closes the channel and reports the worker's unfinished transfers as cancelled
 */
export function serveControl(
  port: MessagePort,
  control: RegistryControl,
  stall: StallFlag,
  onDropped: (count: number) => void = () => {},
): () => void {
  const running = new Map<PeerId, number>()
  let thread: string | undefined
  let read = 0
  let closed = false

  const reply = (...answers: Answer[]) => port.postMessage(answers)
  const decisions: Answer[] = []

  /** A worker reports the progress of all its transfers together, so the decisions share a message too. */
  function replyTogether(answer: Answer): void {
    if (decisions.push(answer) === 1) process.nextTick(() => reply(...decisions.splice(0)))
  }

  function countRunning(peerId: PeerId, change: number): void {
    const count = (running.get(peerId) ?? 0) + change
    if (count > 0) running.set(peerId, count)
    else running.delete(peerId)
  }

  function renewTimeout(id: number, query: LookupQuery): Disposable | undefined {
    if (!rightsOf(query).reachesPeers || !(query.head || query.target.kind === 'tag')) return undefined
    let count = 0
    const timer = setInterval(() => {
      reply({ id, isPending: true })
      if (++count === renewal.maxCount) clearInterval(timer)
    }, renewal.intervalMs)
    return timer.unref()
  }

  async function answer(question: Question): Promise<void> {
    const { id } = question
    using _renewal = question.ask === 'lookup' ? renewTimeout(id, question.query) : undefined
    try {
      const send = question.ask === 'progressed' ? replyTogether : reply
      send({ id, answer: await control[question.ask](question.query as never) })
    } catch (error) {
      reply({ id, error: describeError(error) })
    }
  }

  function receive(message: Question | Notice): void {
    if ('ask' in message) void answer(message)
    else if (message.notify === 'stalled') Atomics.store(stall, 0, 0)
    else if (message.notify === 'transferStarted') {
      countRunning(message.value, 1)
      control.transferStarted(message.value)
    } else if (message.notify === 'transferred') {
      countRunning(message.value.peerId, -1)
      control.transferred(message.value)
    } else if (message.notify === 'flight') control.flight(message.value).catch(() => {})
    else if (message.notify === 'answering') {
      thread = message.thread
      control.answering(thread, message.value)
    } else if (message.notify === 'requested') {
      if (message.dropped > 0) onDropped(message.dropped)
      for (const report of message.values) control.requested(report)
      read += message.values.length
      if (read >= reportsPerReceipt) {
        reply({ requestsRead: read })
        read = 0
      }
    } else control[message.notify](message.value)
  }

  const incoming = new TurnQueue(turnLimits, receive)
  port.on('message', (messages: readonly (Question | Notice)[]) => {
    for (const message of messages) incoming.push(message)
  })
  return () => {
    if (closed) return
    closed = true
    incoming.flush()
    port.close()
    // The worker may have ended before its notice was read.
    Atomics.store(stall, 0, 0)
    for (const [peerId, count] of running) {
      for (let index = 0; index < count; index++) {
        control.transferred({ peerId, outcome: 'cancelled', bytes: 0, durationMs: 0 })
      }
    }
    running.clear()
    if (thread !== undefined) control.answering(thread, [])
  }
}
