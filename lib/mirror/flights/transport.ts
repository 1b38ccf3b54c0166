import { ignoreErrors } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import {
  type DatagramTransport,
  maxDatagramBodySizeBytes,
  type PeerRpc,
  rpcProtocols,
} from '../../base/core/messaging.ts'
import type { Endpoint, Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Metrics } from '../../base/core/ports.ts'
import { bundle, bundleOverheadBytes, unbundle } from './bundle.ts'
import { decodeFlightMessage, encodeFlightMessage, type FlightMessage } from './planner/messages.ts'

const requestTimeoutMs = 2000
const maxInFlight = 64
/**
 * A firewall may block UDP, so messages go over TCP once this many requests have had no response for this long. The time
 * grows while other peers respond late, because TCP handshakes would add to the overload that delays them.
 */
const lostQuestions = 2
const lostAfterMs = 450
/** The weight of earlier response times. A slower response replaces the estimate immediately. */
const decay = 15 / 16

export interface FlightTransportParts {
  readonly datagrams: DatagramTransport
  readonly rpc: PeerRpc
  readonly memberOf: (peerId: PeerId) => Member | undefined
  readonly clock: Clock
  readonly metrics: Metrics
  readonly receive: (from: PeerId, message: FlightMessage) => void
}

/** The messages that will share one datagram. */
interface Outgoing {
  readonly endpoint: Endpoint
  readonly first: Uint8Array
  readonly others: Uint8Array[]
  sizeBytes: number
}

/** Sends the messages of flights as datagrams, or over libp2p streams if datagrams don't work. The planner handles losses. */
export class FlightTransport {
  readonly #parts: FlightTransportParts
  /** The UDP requests to each peer since its last datagram, and the time of the first. */
  readonly #unanswered = createLru<PeerId, { count: number; sinceMs: number }>(4096)
  /** The recent response time of the slower peers. */
  #responseMs = 0
  #inFlight = 0
  readonly #outbox = new Map<PeerId, Outgoing>()
  /** The peer whose stream request is being handled. Messages for it are returned on that stream. */
  #answering: { readonly to: PeerId; readonly bodies: Uint8Array[] } | undefined

  constructor(parts: FlightTransportParts) {
    this.#parts = parts
    parts.datagrams.onDatagram((from, body) => {
      const nowMs = parts.clock.monotonicMs()
      const tookMs = nowMs - (this.#unanswered.get(from)?.sinceMs ?? nowMs)
      this.#responseMs = Math.max(Math.min(tookMs, requestTimeoutMs), decay * this.#responseMs)
      this.#unanswered.delete(from)
      for (const one of [body, ...unbundle(body)]) this.#received(from, one)
    })
    parts.rpc.handle(rpcProtocols.flights, (from, body) => this.#answer(from, body))
  }

  send(to: PeerId, message: FlightMessage): void {
    const { datagrams, memberOf, clock } = this.#parts
    const body = encodeFlightMessage(message)
    if (this.#answering?.to === to) {
      this.#answering.bodies.push(body)
      return
    }
    const member = memberOf(to)
    if (member === undefined) return
    const [endpoint] = member.endpoints
    const nowMs = clock.monotonicMs()
    const { count = 0, sinceMs = nowMs } = this.#unanswered.get(to) ?? {}
    const isBlocked = count >= lostQuestions && nowMs - sinceMs >= lostAfterMs + 2 * this.#responseMs
    if (endpoint === undefined || !datagrams.available() || isBlocked) {
      void this.#request(to, body)
      return
    }
    if (message.type === 'claim' || message.type === 'ask')
      this.#unanswered.set(to, { count: count + 1, sinceMs })
    this.#post(to, endpoint, body)
  }

  /** Messages for one peer share a datagram if they arise together. None waits for a timer. */
  #post(to: PeerId, endpoint: Endpoint, body: Uint8Array): void {
    const sizeBytes = body.length + bundleOverheadBytes
    const queued = this.#outbox.get(to)
    if (queued !== undefined && queued.sizeBytes + sizeBytes <= maxDatagramBodySizeBytes) {
      queued.others.push(body)
      queued.sizeBytes += sizeBytes
      return
    }
    this.#flush(to)
    if (sizeBytes > maxDatagramBodySizeBytes) this.#parts.datagrams.send(endpoint, body, to)
    else this.#outbox.set(to, { endpoint, first: body, others: [], sizeBytes })
    queueMicrotask(() => this.#flush(to))
  }

  #flush(to: PeerId): void {
    const queued = this.#outbox.get(to)
    this.#outbox.delete(to)
    if (queued !== undefined)
      this.#parts.datagrams.send(queued.endpoint, bundle(queued.first, queued.others), to)
  }

  async #request(to: PeerId, body: Uint8Array): Promise<void> {
    if (this.#inFlight >= maxInFlight) return
    this.#inFlight++
    try {
      const options = { timeoutMs: requestTimeoutMs, maxAnswerSizeBytes: 4 * maxDatagramBodySizeBytes }
      const answers = await this.#parts.rpc.request(to, rpcProtocols.flights, body, options)
      for (const answer of answers) this.#received(to, answer)
    } catch {
      // The planner handles the missing response.
    } finally {
      this.#inFlight--
    }
  }

  #answer(from: PeerId, body: Uint8Array): Uint8Array[] {
    const answering = { to: from, bodies: [] as Uint8Array[] }
    this.#answering = answering
    try {
      this.#received(from, body)
    } finally {
      this.#answering = undefined
    }
    return answering.bodies
  }

  #received(from: PeerId, body: Uint8Array): void {
    const message = ignoreErrors(() => decodeFlightMessage(body))
    // The released label value for a status is `word`.
    const type = message?.type === 'status' ? 'word' : (message?.type ?? 'unusable')
    this.#parts.metrics.count('starling_flight_messages_total', { type })
    if (message !== undefined) this.#parts.receive(from, message)
  }
}
