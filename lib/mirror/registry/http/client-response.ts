import type { OutgoingHttpHeaders, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { isLoopback } from '../../../base/core/peer.ts'
import { closeGracefully } from '../../../base/system/close-gracefully.ts'
import type { FlowSlot } from '../transfer/plan/transfer-limiter.ts'

/** A client that reads nothing for this long loses its upload slot. */
const parkAfterMs = 500
/** TLS encrypts each write into a buffer of its size, and keeps the largest one until the connection closes. */
const stepSizeBytes = 128 * 2 ** 10

/**
 * An HTTP response with backpressure. An incomplete body ends with FIN, so that the client resumes instead of failing.
 */
export class ClientResponse {
  readonly #response: ServerResponse
  readonly #clientTimeoutMs: number
  readonly #onParked: (event: 'parked' | 'resumed') => void
  readonly #abort = new AbortController()
  /** The pending waits, which an abort ends. An event listener for each write would cost far more. */
  readonly #waits = new Set<() => void>()
  #expected = 0
  #sent = 0
  /** The body bytes that the kernel has accepted. */
  #left = 0
  #status = 0
  #cut = false
  /** Releases the upload slot if a write stays blocked. */
  #parking: NodeJS.Timeout | undefined
  #endTimer: NodeJS.Timeout | undefined
  /** The upload slot of a response to a peer. */
  slot: FlowSlot | undefined
  /** Returns the delay in milliseconds that the rate limit imposes on a write. */
  pace: (bytes: number) => number = () => 0
  maxWriteBytes = stepSizeBytes

  /** @param onParked called when the upload slot is released or reacquired */
  constructor(
    response: ServerResponse,
    clientTimeoutMs: number,
    onParked: (event: 'parked' | 'resumed') => void = () => {},
  ) {
    this.#response = response
    this.#clientTimeoutMs = clientTimeoutMs
    this.#onParked = onParked
    this.signal.addEventListener('abort', () => {
      for (const done of this.#waits) done()
    })
    response.on('error', () => {})
    response.once('close', () => {
      clearTimeout(this.#endTimer)
      clearTimeout(this.#parking)
      this.slot?.free()
      if (!response.writableFinished) this.#abort.abort('gone')
    })
  }

  /** Aborted when the client goes away, or the work should end: `reason` is `gone`, `shutdown` or `released`. */
  get signal(): AbortSignal {
    return this.#abort.signal
  }

  /** Aborts an unfinished response because the node is stopping. */
  shutDown(): void {
    if (!this.#response.writableEnded) this.#abort.abort('shutdown')
  }

  /** Aborts an unfinished response, so that the client continues at the registry. */
  release(): void {
    if (!this.#response.writableEnded) this.#abort.abort('released')
  }

  /** Null once the response has ended. */
  get socket(): Socket | null {
    return this.#response.socket
  }

  onClose(listener: () => void): void {
    this.#response.once('close', listener)
  }

  /** Whether the client runs in this node's network namespace. */
  get isToThisHost(): boolean {
    const { remoteAddress = '', localAddress } = this.#response.socket ?? {}
    return remoteAddress === localAddress || isLoopback(remoteAddress.replace(/^::ffff:/, ''))
  }

  get status(): number {
    return this.#status
  }

  /** Bytes of the body that were handed to the connection. */
  get sentBytes(): number {
    return this.#sent
  }

  /** The expected body size, or 0 before the headers and for a response without a body. */
  get expectedBytes(): number {
    return this.#expected
  }

  get headSent(): boolean {
    return this.#status !== 0
  }

  /** The body was, or will be, shorter than its `Content-Length`. */
  get incomplete(): boolean {
    return this.#status !== 0 && this.#sent < this.#expected
  }

  /** Whether the client has disconnected from a body that this node was still sending. */
  get isAbandoned(): boolean {
    return this.signal.reason === 'gone' && this.headSent && !this.hasLeft && !this.#cut
  }

  /** Whether the kernel has accepted the complete body. The client may disconnect before the response is ended. */
  get hasLeft(): boolean {
    return this.#status !== 0 && this.#left >= this.#expected
  }

  head(status: number, headers: OutgoingHttpHeaders, bodySizeBytes: number, phrase?: string): void {
    if (phrase !== undefined) this.#response.statusMessage = phrase
    this.#status = status
    this.#expected = bodySizeBytes
    this.#response.writeHead(status, headers)
  }

  /**
   * Resolves when the buffer can be reused or the client has disconnected. A client that reads nothing is disconnected
   * after a timeout.
   */
  async write(bytes: Uint8Array, pace = this.pace): Promise<void> {
    for (let at = 0; at < bytes.length && !this.signal.aborted; at += this.maxWriteBytes) {
      const step = bytes.subarray(at, at + this.maxWriteBytes)
      const waitMs = pace(step.length)
      if (waitMs > 0) await this.#until((done) => void setTimeout(done, waitMs))
      await this.#hand(step)
    }
  }

  /** Ends the response. An incomplete body also closes the connection. */
  finish(): void {
    if (this.incomplete) this.#endEarly()
    else this.#end()
  }

  /** Ends the response with a manifest, an error or other metadata, which the rate limit does not delay. */
  finishWith(body: Uint8Array): void {
    // A response to HEAD expects no body.
    if (this.#expected > this.maxWriteBytes) return void this.write(body, () => 0).then(() => this.finish())
    if (this.#expected > 0) void this.#hand(body)
    this.finish()
  }

  /** Sends the headers without waiting for the body. */
  flush(): void {
    this.#response.flushHeaders()
  }

  /** Sends the headers and closes the connection, so that the client sees a truncated body. */
  truncate(): void {
    this.#response.flushHeaders()
    this.#endEarly()
  }

  async #hand(bytes: Uint8Array): Promise<void> {
    if (bytes.length === 0 || this.signal.aborted || this.#response.destroyed) return
    const timer = setTimeout(() => this.#response.destroy(), this.#clientTimeoutMs)
    this.#blocked()
    await this.#until((done) => {
      this.#sent += bytes.length
      this.#response.write(bytes, (error) => {
        if (error === undefined || error === null) this.#left += bytes.length
        done()
      })
    })
    clearTimeout(timer)
    this.#unblocked()
  }

  /** Ends the response, with a timeout for any data that is still buffered. */
  #end(): void {
    this.#response.end()
    if (this.#sent === 0 || this.#response.writableLength === 0) return
    this.#blocked()
    this.#endTimer = setTimeout(() => this.#response.destroy(), this.#clientTimeoutMs)
  }

  /** Starts the timer that frees the upload slot of a peer that is not reading. */
  #blocked(): void {
    const { slot } = this
    if (slot === undefined) return
    this.#parking = setTimeout(() => {
      slot.free()
      this.#onParked('parked')
    }, parkAfterMs)
  }

  #unblocked(): void {
    clearTimeout(this.#parking)
    if (this.slot === undefined || this.slot.isHeld || this.#response.destroyed) return
    this.slot.resume()
    this.#onParked('resumed')
  }

  /** Resolves when `begin` calls back or the request is aborted. */
  #until(begin: (done: () => void) => void): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        this.#waits.delete(done)
        resolve()
      }
      this.#waits.add(done)
      begin(done)
    })
  }

  #endEarly(): void {
    if (this.#cut) return
    this.#cut = true
    const { socket } = this.#response
    if (socket === null) this.#response.destroy()
    else closeGracefully(socket)
  }
}
