import type { IncomingMessage, ServerResponse } from 'node:http'
import { TLSSocket } from 'node:tls'
import type { EventView } from '../../base/core/activity-view.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { NodeView } from '../../base/core/ops-view.ts'

/** Maximum concurrent streams per listener. TLS streams also count towards the TLS connection limit. */
export const maxStreams = { local: 256, tls: 32 } as const
/** Events within this interval are batched into one write. */
const gatherMs = 100
const keepAliveMs = 15_000
/** Write buffer limit per client, large enough for a full replay. */
const maxWaitingBytes = 2 ** 20

interface Stream {
  readonly response: ServerResponse
  readonly kind: keyof typeof maxStreams
  /** True if the write buffer was full at the previous keep-alive. */
  isBehind: boolean
}

/**
 * Broadcasts the node's events as server-sent events. Stalled clients are disconnected, and can resume with
 * `Last-Event-ID`.
 */
export class EventStreams {
  readonly #view: Pick<NodeView, 'follow'>
  readonly #streams = new Set<Stream>()
  /** Distinguishes event IDs across restarts, which reset the event counter. */
  readonly #run = Date.now().toString(36)
  #waiting: EventView[] = []
  #gathering: NodeJS.Timeout | undefined
  #keepAlive: NodeJS.Timeout | undefined
  #unfollow: (() => void) | undefined

  constructor(view: Pick<NodeView, 'follow'>) {
    this.#view = view
  }

  count(kind: keyof typeof maxStreams): number {
    return [...this.#streams].filter((stream) => stream.kind === kind).length
  }

  /**
   * Takes ownership of the response and streams events to it.
   * @param after the ID of the last event that the client received
   * @param follow false to end the stream after the replay
   * @throws StarlingError OPS_UNAVAILABLE if the stream limit is reached
   */
  open(request: IncomingMessage, response: ServerResponse, after: string | undefined, follow: boolean): void {
    const kind = request.socket instanceof TLSSocket ? 'tls' : 'local'
    if (this.count(kind) >= maxStreams[kind]) {
      throw new StarlingError(
        'OPS_UNAVAILABLE',
        `the limit of ${maxStreams[kind]} event streams is reached`,
        {
          hint: 'close a stream, or poll /api/v1/status instead',
        },
      )
    }
    response.writeHead(200, {
      'content-type': 'text/event-stream; charset=utf-8',
      'cache-control': 'no-store',
      'x-accel-buffering': 'no',
    })
    if (request.method === 'HEAD') {
      response.end()
      return
    }
    this.#flush()
    response.write(`retry: 2000\n\n${this.#replay(after)}`)
    if (!follow) {
      response.end()
      return
    }
    const stream = { response, kind, isBehind: false } as const
    this.#streams.add(stream)
    response.on('error', () => {})
    response.once('close', () => this.#remove(stream))
    this.#unfollow ??= this.#view.follow((event) => this.#gather(event))
    this.#keepAlive ??= setInterval(() => this.#sendKeepAlive(), keepAliveMs).unref()
  }

  close(): void {
    this.#flush()
    for (const { response } of this.#streams) {
      response.end()
      response.socket?.destroySoon()
    }
  }

  #replay(after: string | undefined): string {
    if (after === undefined) return ''
    const [id = '', run] = after.split('-', 2)
    const known = /^\d{1,15}$/.test(id) && (run === undefined || run === this.#run) ? Number(id) : 0
    const events: EventView[] = []
    this.#view.follow((event) => events.push(event), known)()
    return this.#format(events)
  }

  #gather(event: EventView): void {
    this.#waiting.push(event)
    this.#gathering ??= setTimeout(() => this.#flush(), gatherMs).unref()
  }

  #flush(): void {
    clearTimeout(this.#gathering)
    this.#gathering = undefined
    if (this.#waiting.length === 0) return
    const bytes = Buffer.from(this.#format(this.#waiting))
    this.#waiting = []
    this.#send(bytes)
  }

  #format(events: readonly EventView[]): string {
    return events.map((event) => `id: ${event.id}-${this.#run}\ndata: ${JSON.stringify(event)}\n\n`).join('')
  }

  #sendKeepAlive(): void {
    for (const stream of this.#streams) {
      const isBehind = stream.response.writableNeedDrain
      if (isBehind && stream.isBehind) stream.response.destroy()
      stream.isBehind = isBehind
    }
    this.#send(Buffer.from(':\n\n'))
  }

  #send(bytes: Buffer): void {
    for (const { response } of this.#streams) {
      if (response.writableLength + bytes.length > maxWaitingBytes) response.destroy()
      else response.write(bytes)
    }
  }

  #remove(stream: Stream): void {
    this.#streams.delete(stream)
    if (this.#streams.size > 0) return
    this.#unfollow?.()
    this.#unfollow = undefined
    clearInterval(this.#keepAlive)
    this.#keepAlive = undefined
    clearTimeout(this.#gathering)
    this.#gathering = undefined
    this.#waiting = []
  }
}
