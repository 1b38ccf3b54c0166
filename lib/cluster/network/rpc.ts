import type { Connection, Stream } from '@libp2p/interface'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { PeerRpc, RpcOptions, RpcProtocol } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { withDeadline } from './deadline.ts'
import { readAllFrames } from './frame-stream.ts'
import { encodeFrame } from './frames.ts'
import { InFlight, type RpcLimits } from './rpc-limits.ts'
import { type RpcHandler, RpcServer } from './rpc-server.ts'
import { StreamPool } from './stream-pool.ts'

/** A request may meet a closed pooled stream, a closed connection and a closed duplicate before it succeeds. */
const maxAttempts = 4

/** The libp2p operations that `Rpc` depends on. */
export interface RpcTransport {
  handle(
    protocol: string,
    handler: (stream: Stream, connection: Connection) => Promise<void>,
    limits: { maxInboundStreams: number; maxOutboundStreams: number },
  ): Promise<void>
  /**
   * Returns an open connection, dialing if necessary.
   * @throws StarlingError PEER_UNREACHABLE, ATTESTATION_REFUSED
   */
  connectionTo(peer: PeerId, signal: AbortSignal): Promise<Connection>
  openConnections(peer: PeerId): readonly Connection[]
}

/** Implements `PeerRpc` over libp2p streams. Each stream carries one request at a time and is then reused. */
export class Rpc implements PeerRpc {
  readonly #limits: RpcLimits
  readonly #logger: Logger
  readonly #metrics: Metrics
  readonly #server: RpcServer
  readonly #handlers = new Map<RpcProtocol, RpcHandler>()
  readonly #inFlight: InFlight<PeerId>
  readonly #kept = new StreamPool()
  #transport: RpcTransport | undefined

  constructor(options: { limits: RpcLimits; logger: Logger; metrics: Metrics; clock: Clock }) {
    this.#limits = options.limits
    this.#logger = options.logger
    this.#metrics = options.metrics
    this.#server = new RpcServer(options)
    this.#inFlight = new InFlight(options.limits.maxOutbound, options.limits.maxOutboundPerPeer)
  }

  /** Starts serving and sending requests over `transport`. */
  async attach(transport: RpcTransport): Promise<void> {
    this.#transport = transport
    await Promise.all([...this.#handlers.keys()].map((protocol) => this.#register(transport, protocol)))
  }

  stop(): void {
    this.#transport = undefined
    this.#kept.clear()
    this.#server.stop()
  }

  handle(protocol: RpcProtocol, answer: RpcHandler): void {
    const known = this.#handlers.has(protocol)
    this.#handlers.set(protocol, answer)
    if (known || this.#transport === undefined) return
    this.#register(this.#transport, protocol).catch((error: unknown) => {
      this.#logger.error({ protocol, error: describeError(error) }, 'failed to register a protocol handler')
    })
  }

  async request(
    peer: PeerId,
    protocol: RpcProtocol,
    frame: Uint8Array,
    options: RpcOptions,
  ): Promise<Uint8Array[]> {
    if (frame.length > this.#limits.maxRequestSizeBytes) {
      throw new StarlingError('FRAME_TOO_LARGE', `request of ${frame.length} bytes is too large`)
    }
    const leave = this.#inFlight.enter(peer)
    if (leave === undefined) throw unreachable(peer, 'too many requests are in flight')
    try {
      const answer = await withDeadline(options.timeoutMs, [], (signal) =>
        this.#exchange(peer, protocol, frame, options, signal),
      )
      this.#metrics.count('starling_rpc_requests_total', { protocol, side: 'client' })
      return answer
    } catch (error) {
      this.#metrics.count('starling_rpc_failures_total', { protocol })
      throw error
    } finally {
      leave()
    }
  }

  /** Sends a request, and repeats it if its stream or connection was closed before the peer could read it. */
  async #exchange(
    peer: PeerId,
    protocol: RpcProtocol,
    frame: Uint8Array,
    options: RpcOptions,
    signal: AbortSignal,
  ): Promise<Uint8Array[]> {
    let via: Connection | undefined
    for (let attempt = 1; ; attempt++) {
      const transport = this.#transport
      if (transport === undefined) throw unreachable(peer, 'this node is not started')
      const kept = attempt === 1 ? this.#kept.take(peer, protocol) : undefined
      let stream = kept
      let connection: Connection | undefined
      let spare: Connection | undefined
      try {
        if (stream === undefined) {
          connection = via ?? (await transport.connectionTo(peer, signal))
          stream = await connection.newStream([protocol], {
            signal,
            maxOutboundStreams: this.#limits.maxOutboundPerPeer,
          })
        }
        const opened = stream
        spare = transport.openConnections(peer).find(({ streams }) => !streams.includes(opened))
        const frames = await this.#send(stream, frame, options, signal)
        this.#kept.keep(peer, protocol, stream)
        return frames
      } catch (error) {
        if (stream === undefined)
          spare = transport.openConnections(peer).find((other) => other !== connection)
        const isRepeatable = mayRepeat(error, { kept, stream, connection, spare })
        stream?.abort(error instanceof Error ? error : new Error(String(error)))
        if (!isRepeatable || attempt === maxAttempts || signal.aborted)
          throw failure(peer, protocol, error, signal.aborted ? options.timeoutMs : undefined)
        via = spare?.status === 'open' ? spare : undefined
      }
    }
  }

  #send(stream: Stream, frame: Uint8Array, options: RpcOptions, signal: AbortSignal): Promise<Uint8Array[]> {
    const answer = readAllFrames(stream, {
      maxFrameSizeBytes: this.#limits.maxAnswerFrameSizeBytes,
      maxTotalSizeBytes: options.maxAnswerSizeBytes,
      signal,
    })
    // Avoid an unhandled rejection if `send` throws before the response is awaited.
    answer.catch(() => {})
    stream.send(encodeFrame(frame))
    return answer
  }

  #register(transport: RpcTransport, protocol: RpcProtocol): Promise<void> {
    return transport.handle(
      protocol,
      async (stream, connection) => {
        const answer = this.#handlers.get(protocol)
        if (answer !== undefined) await this.#server.serve(protocol, answer, stream, connection)
      },
      // Set libp2p's limit above ours, so that `RpcServer` rejects, counts and logs excess requests.
      {
        maxInboundStreams: this.#limits.maxInboundPerPeer * 4,
        maxOutboundStreams: this.#limits.maxOutboundPerPeer,
      },
    )
  }
}

/** The state of an attempt at the moment of its failure. */
interface FailedCall {
  /** The stream, if it came from the pool. */
  readonly kept: Stream | undefined
  readonly stream: Stream | undefined
  /** The connection on which a new stream was requested. */
  readonly connection: Connection | undefined
  /** Another connection to the same peer. */
  readonly spare: Connection | undefined
}

function mayRepeat(error: unknown, { kept, stream, connection, spare }: FailedCall): boolean {
  // Nothing was sent. A failed dial is final.
  if (stream === undefined)
    return connection !== undefined && (connection.status !== 'open' || spare !== undefined)
  // The server closes a pooled stream gracefully only between requests.
  if (kept?.status === 'open' && kept.remoteWriteStatus === 'closed') return true
  // The peer closes a duplicate connection on which it sees no request, although one may be in transit. A reset is a refusal.
  return !(error instanceof StarlingError) && stream.status !== 'reset' && spare?.status === 'open'
}

/** @param expiredMs the request's timeout, if it has passed */
function failure(
  peer: PeerId,
  protocol: RpcProtocol,
  error: unknown,
  expiredMs: number | undefined,
): StarlingError {
  if (error instanceof StarlingError) return error
  if (expiredMs !== undefined) return unreachable(peer, `no response within ${expiredMs} ms`, error)
  const isUnsupported = error instanceof Error && error.name === 'UnsupportedProtocolError'
  return unreachable(
    peer,
    isUnsupported ? `the peer does not support ${protocol}` : describeError(error),
    error,
  )
}

function unreachable(peer: PeerId, why: string, cause?: unknown): StarlingError {
  return new StarlingError('PEER_UNREACHABLE', `request to peer ${peer} failed: ${why}`, { cause })
}
