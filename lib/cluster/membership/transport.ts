import type { DatagramTransport, PeerRpc } from '../../base/core/messaging.ts'
import { rpcProtocols } from '../../base/core/messaging.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { decodeMessage, messageType } from './machine/messages.ts'
import { maxProbeAnswerSizeBytes } from './tcp-probe.ts'

const requestTimeoutMs = 2_000
const maxInFlight = 64
/** UDP counts as blocked after this many TCP-only probe responses, if no datagram has arrived for `blockedAfterMs`. */
const blockedAfterProbes = 3
const blockedAfterMs = 15_000
/** Interval for retrying UDP while it appears to be blocked. */
const retryMs = 60_000

export interface TransportParts {
  readonly datagrams: DatagramTransport
  readonly rpc: PeerRpc
  readonly clock: Clock
  readonly logger: Logger
  readonly metrics: Metrics
  readonly isConnected: (peerId: PeerId) => boolean
  readonly receive: (from: PeerId, body: Uint8Array, replyTo: Endpoint | undefined) => void
}

/** Sends membership messages over UDP, or over libp2p streams if UDP is unavailable. */
export class MembershipTransport {
  readonly #parts: TransportParts
  #inFlight = 0
  #heardMs: number
  #tcpOnlyProbes = 0
  #blockedSinceMs: number | undefined
  #warned = false

  constructor(parts: TransportParts) {
    this.#parts = parts
    this.#heardMs = parts.clock.monotonicMs()
    parts.datagrams.onDatagram((from, body, replyTo) => {
      this.#heardMs = parts.clock.monotonicMs()
      parts.receive(from, body, replyTo)
    })
  }

  /** Records a probe that succeeded over TCP but not over UDP. */
  noteTcpOnlyProbe(): void {
    this.#tcpOnlyProbes++
    const nowMs = this.#parts.clock.monotonicMs()
    const isSilent = nowMs - this.#heardMs >= blockedAfterMs
    if (this.#tcpOnlyProbes >= blockedAfterProbes && isSilent) this.#blockedSinceMs ??= nowMs
  }

  /** Whether UDP is currently usable. Logs a warning the first time that it is not. */
  usesDatagrams(): boolean {
    const { datagrams, clock, logger } = this.#parts
    const nowMs = clock.monotonicMs()
    const isOver =
      this.#blockedSinceMs !== undefined &&
      (this.#heardMs > this.#blockedSinceMs || nowMs - this.#blockedSinceMs >= retryMs)
    if (isOver) {
      this.#blockedSinceMs = undefined
      this.#tcpOnlyProbes = 0
    }
    const usable = datagrams.available() && this.#blockedSinceMs === undefined
    if (!usable && !this.#warned) {
      this.#warned = true
      const reason = datagrams.available() ? 'no UDP packets received from peers' : 'UDP is not bound'
      logger.warn({ reason }, 'membership is using TCP only; failure detection may take a few seconds longer')
    }
    return usable
  }

  send(to: PeerId, endpoint: Endpoint | undefined, body: Uint8Array): void {
    if (endpoint !== undefined && this.usesDatagrams()) this.#parts.datagrams.send(endpoint, body, to)
    else void this.#sendOverTcp(to, body)
  }

  async #sendOverTcp(to: PeerId, body: Uint8Array): Promise<void> {
    const { rpc, metrics, receive, isConnected } = this.#parts
    // Gossip does not justify a handshake, because connected peers spread it.
    if (!isConnected(to) && decodeMessage(body).type === messageType.gossip) return
    if (this.#inFlight >= maxInFlight) {
      metrics.count('starling_membership_sends_dropped_total')
      return
    }
    this.#inFlight++
    try {
      const options = { timeoutMs: requestTimeoutMs, maxAnswerSizeBytes: maxProbeAnswerSizeBytes }
      const answers = await rpc.request(to, rpcProtocols.probe, body, options)
      for (const answer of answers) receive(to, answer, undefined)
    } catch {
      // The state machine treats a failed send like a lost datagram.
    } finally {
      this.#inFlight--
    }
  }
}
