import type { Connection, Stream } from '@libp2p/interface'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { PeerRpc, RpcProtocol } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { ThrottledLog } from '../../base/system/throttled-log.ts'
import { withDeadline } from './deadline.ts'
import { readFirstFrame, readStream } from './frame-stream.ts'
import { encodeEnd, encodeFrame } from './frames.ts'
import { InFlight, type RpcLimits } from './rpc-limits.ts'
import { isStreamClosed, whenDrained } from './stream-flow.ts'
import { idleStreams } from './stream-pool.ts'

export type RpcHandler = Parameters<PeerRpc['handle']>[1]

/** Longer than the client's idle timeout, so the client normally closes the stream. */
const idleTimeoutMs = 120_000

type RpcRefusal = 'busy' | 'silent' | 'too-large' | 'stalled' | 'failed'

/** Server side of `PeerRpc`. It reads one request frame and writes response frames followed by an end marker. */
export class RpcServer {
  readonly #limits: RpcLimits
  readonly #metrics: Metrics
  readonly #log: ThrottledLog
  readonly #inFlight: InFlight<string>
  readonly #stopping = new AbortController()

  constructor(options: { limits: RpcLimits; logger: Logger; metrics: Metrics; clock: Clock }) {
    this.#limits = options.limits
    this.#metrics = options.metrics
    this.#log = new ThrottledLog(options.logger, options.clock)
    this.#inFlight = new InFlight(options.limits.maxInbound, options.limits.maxInboundPerPeer)
  }

  stop(): void {
    this.#stopping.abort(new Error('this node is stopping'))
  }

  /** Serves requests on a stream sequentially until the stream closes. Never throws. */
  async serve(
    protocol: RpcProtocol,
    answer: RpcHandler,
    stream: Stream,
    connection: Connection,
  ): Promise<void> {
    const peerId = connection.remotePeer.toString() as PeerId
    do {
      const leave = this.#inFlight.enter(peerId)
      if (leave === undefined) {
        this.#refuse(protocol, peerId, 'busy')
        stream.abort(new Error('too many requests in flight'))
        return
      }
      await this.#serveOne(protocol, answer, stream, peerId).finally(leave)
    } while (await this.#waitForNextRequest(stream))
  }

  async #serveOne(protocol: RpcProtocol, answer: RpcHandler, stream: Stream, peerId: PeerId): Promise<void> {
    let phase: RpcRefusal = 'silent'
    try {
      const maxFrameSizeBytes = this.#limits.maxRequestSizeBytes
      const frame = await this.#within(this.#limits.requestTimeoutMs, (signal) =>
        readFirstFrame(stream, { maxFrameSizeBytes, signal }),
      )
      this.#metrics.count('starling_rpc_requests_total', { protocol, side: 'server' })
      phase = 'failed'
      for await (const part of answer(peerId, frame)) {
        if (part.length > this.#limits.maxAnswerFrameSizeBytes) {
          throw new StarlingError('FRAME_TOO_LARGE', `response frame of ${part.length} bytes is too large`)
        }
        stream.send(encodeFrame(part))
        if (stream.writeBufferLength > this.#limits.maxBufferedBytes) {
          phase = 'stalled'
          await this.#whenDrained(stream, this.#limits.maxBufferedBytes)
          phase = 'failed'
        }
      }
      stream.send(encodeEnd())
      phase = 'stalled'
      await this.#whenDrained(stream, 0)
    } catch (error) {
      const tooLarge = error instanceof StarlingError && error.code === 'FRAME_TOO_LARGE'
      // Do not report failures caused by client cancellation or by this node's shutdown.
      if (tooLarge || !(isStreamClosed(stream) || this.#stopping.signal.aborted)) {
        this.#refuse(protocol, peerId, tooLarge ? 'too-large' : phase, error)
      }
      stream.abort(error instanceof Error ? error : new Error(String(error)))
    }
  }

  /** Waits for the next request. Closes the stream and returns false if none arrives. */
  async #waitForNextRequest(stream: Stream): Promise<boolean> {
    idleStreams.add(stream)
    try {
      return await this.#within(idleTimeoutMs, (signal) => whenReadable(stream, signal))
    } catch {
      stream.close().catch(() => {})
      return false
    } finally {
      idleStreams.delete(stream)
    }
  }

  #whenDrained(stream: Stream, maxBufferedBytes: number): Promise<void> {
    return this.#within(this.#limits.stallTimeoutMs, (signal) =>
      whenDrained(stream, maxBufferedBytes, signal),
    )
  }

  #within<T>(timeoutMs: number, run: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return withDeadline(timeoutMs, [this.#stopping.signal], run)
  }

  #refuse(protocol: RpcProtocol, peerId: PeerId, reason: RpcRefusal, error?: unknown): void {
    this.#metrics.count('starling_rpc_refused_total', { protocol, reason })
    this.#log.warn(`${protocol} ${reason}`, "failed to serve a peer's request", () => ({
      protocol,
      reason,
      peer: peerId,
      ...(error === undefined ? {} : { error: describeError(error) }),
    }))
  }
}

/**
 * Waits for data without consuming it.
 * @throws Error if the peer has closed the stream, or the signal's abort reason
 */
async function whenReadable(stream: Stream, signal: AbortSignal): Promise<true> {
  if (stream.remoteWriteStatus !== 'writable' && stream.readBufferLength === 0)
    throw new Error('the peer closed the stream')
  return readStream(stream, signal, (chunk) => ({ value: true, rest: chunk }))
}
