import type { MessagePort } from 'node:worker_threads'
import type { Digest } from '../../../base/core/digest.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import type {
  BlobName,
  FlightNote,
  HolderRequest,
  ListAnswer,
  LookupAnswer,
  LookupQuery,
  RegistryControl,
  RegistryListQuery,
  RequestReport,
  TransferDecision,
  TransferProgress,
  WaitingRequest,
} from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Spool } from '../../../base/core/spool.ts'
import { MessageBatch } from './message-batch.ts'
import { TurnQueue } from './turn-queue.ts'

type Question =
  | { readonly ask: 'lookup'; readonly id: number; readonly query: LookupQuery }
  | { readonly ask: 'progressed'; readonly id: number; readonly query: TransferProgress }
  | { readonly ask: 'readAhead'; readonly id: number; readonly query: BlobName }
  | { readonly ask: 'isLastSource'; readonly id: number; readonly query: HolderRequest }
  | { readonly ask: 'sendHeadersEarly'; readonly id: number; readonly query: WaitingRequest }
  | { readonly ask: 'isOffline'; readonly id: number; readonly query: string }
  | { readonly ask: 'list'; readonly id: number; readonly query: RegistryListQuery }
  | { readonly ask: 'flight'; readonly id: number; readonly query: FlightNote }

type Notice =
  | { readonly notify: 'transferStarted'; readonly value: PeerId }
  | { readonly notify: 'transferred'; readonly value: Parameters<RegistryControl['transferred']>[0] }
  | { readonly notify: 'flight'; readonly value: FlightNote }
  | { readonly notify: 'missing'; readonly value: Parameters<RegistryControl['missing']>[0] }
  | { readonly notify: 'damaged'; readonly value: Digest }
  | { readonly notify: 'verified'; readonly value: Digest }
  | { readonly notify: 'answering'; readonly value: readonly RequestReport[]; readonly thread: string }
  | { readonly notify: 'requested'; readonly values: readonly RequestReport[]; readonly dropped: number }

type Result = boolean | number | undefined | LookupAnswer | ListAnswer | TransferDecision | readonly Spool[]

type Answer =
  | { readonly id: number; readonly answer: Result }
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

export interface ControlClientOptions {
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
 * request reports.
 */
export function createControlClient(port: MessagePort, options: ControlClientOptions): ControlClient {
  const waiting = new Map<number, Waiting>()
  let nextId = 1
  let unread = 0
  let dropped = 0

  port.on('message', (message: Answer) => {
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
  })

  function ask<T>(question: (id: number) => Question, timeoutMs = options.timeoutMs): Promise<T> {
    if (waiting.size >= options.maxInFlight) {
      return Promise.reject(
        new StarlingError('INTERNAL', "too many lookups are waiting for Starling's main thread"),
      )
    }
    const id = nextId++
    return new Promise<T>((resolve, reject) => {
      const timer = setTimeout(() => {
        waiting.delete(id)
        const seconds = timeoutMs / 1000
        reject(new StarlingError('INTERNAL', `Starling's main thread did not respond within ${seconds} s`))
      }, timeoutMs)
      waiting.set(id, { resolve, reject, timer })
      send(question(id))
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
      ask<LookupAnswer>(
        (id) => ({ ask: 'lookup', id, query }),
        query.claim === undefined && query.target.kind !== 'tag' && query.entry !== 'second'
          ? options.timeoutMs
          : options.claimTimeoutMs,
      ),
    progressed: (query) => ask<TransferDecision>((id) => ({ ask: 'progressed', id, query })),
    readAhead: (query) => ask<readonly Spool[]>((id) => ({ ask: 'readAhead', id, query })),
    isLastSource: (query) => ask<boolean>((id) => ({ ask: 'isLastSource', id, query })),
    sendHeadersEarly: (query) => ask<number | undefined>((id) => ({ ask: 'sendHeadersEarly', id, query })),
    isOffline: (query) => ask<boolean>((id) => ({ ask: 'isOffline', id, query })),
    list: (query) => ask<ListAnswer>((id) => ({ ask: 'list', id, query })),
    async flight(query) {
      if (query.what === 'ended') outgoing.push({ notify: 'flight', value: query })
      else await ask<void>((id) => ({ ask: 'flight', id, query }))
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
  onDropped: (count: number) => void = () => {},
): () => void {
  const running = new Map<PeerId, number>()
  let thread: string | undefined
  let read = 0
  let closed = false

  function countRunning(peerId: PeerId, change: number): void {
    const count = (running.get(peerId) ?? 0) + change
    if (count > 0) running.set(peerId, count)
    else running.delete(peerId)
  }

  async function find(question: Question): Promise<Result> {
    if (question.ask === 'lookup') return control.lookup(question.query)
    if (question.ask === 'progressed') return control.progressed(question.query)
    if (question.ask === 'readAhead') return control.readAhead(question.query)
    if (question.ask === 'isLastSource') return control.isLastSource(question.query)
    if (question.ask === 'sendHeadersEarly') return control.sendHeadersEarly(question.query)
    if (question.ask === 'isOffline') return control.isOffline(question.query)
    if (question.ask === 'list') return control.list(question.query)
    return void (await control.flight(question.query))
  }

  function renewTimeout(id: number, { head, target, fromPeer }: LookupQuery): Disposable | undefined {
    if (fromPeer || !(head || target.kind === 'tag')) return undefined
    let count = 0
    const timer = setInterval(() => {
      port.postMessage({ id, isPending: true } satisfies Answer)
      if (++count === renewal.maxCount) clearInterval(timer)
    }, renewal.intervalMs)
    return timer.unref()
  }

  async function answer(question: Question): Promise<void> {
    const { id } = question
    using _renewal = question.ask === 'lookup' ? renewTimeout(id, question.query) : undefined
    try {
      port.postMessage({ id, answer: await find(question) } satisfies Answer)
    } catch (error) {
      port.postMessage({ id, error: describeError(error) } satisfies Answer)
    }
  }

  function receive(message: Question | Notice): void {
    if ('ask' in message) void answer(message)
    else if (message.notify === 'transferStarted') {
      countRunning(message.value, 1)
      control.transferStarted(message.value)
    } else if (message.notify === 'transferred') {
      countRunning(message.value.peerId, -1)
      control.transferred(message.value)
    } else if (message.notify === 'flight') control.flight(message.value).catch(() => {})
    else if (message.notify === 'missing') control.missing(message.value)
    else if (message.notify === 'damaged') control.damaged(message.value)
    else if (message.notify === 'verified') control.verified(message.value)
    else if (message.notify === 'answering') {
      thread = message.thread
      control.answering(thread, message.value)
    } else {
      if (message.dropped > 0) onDropped(message.dropped)
      for (const report of message.values) control.requested(report)
      read += message.values.length
      if (read >= reportsPerReceipt) {
        port.postMessage({ requestsRead: read } satisfies Answer)
        read = 0
      }
    }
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
    for (const [peerId, count] of running) {
      for (let index = 0; index < count; index++) {
        control.transferred({ peerId, outcome: 'cancelled', bytes: 0, firstByteMs: undefined, durationMs: 0 })
      }
    }
    running.clear()
    if (thread !== undefined) control.answering(thread, [])
  }
}
