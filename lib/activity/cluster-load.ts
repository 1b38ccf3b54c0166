import { setTimeout as delay } from 'node:timers/promises'
import type { ClusterActivityView } from '../core/activity-view.ts'
import { forEachBounded } from '../core/bounded.ts'
import type { MembershipService } from '../core/cluster.ts'
import { type DatagramTransport, type PeerRpc, rpcProtocols } from '../core/messaging.ts'
import { isReachable, type Member } from '../core/peer.ts'
import type { PeerId } from '../core/peer-id.ts'
import type { Clock } from '../core/ports.ts'
import { decodeLoadMessage, encodeLoadMessage, type LoadMessage, type NodeLoad } from './load.ts'

const maxAsked = 500
const keptMs = 10_000
/** Datagrams are sent in batches so that signing them does not block the event loop. */
const batchSize = 20
const batchGapMs = 5
const datagramWaitMs = 600
/**
 * Maximum number of peers retried over a stream after not responding over UDP. Each retry may need a new connection.
 */
const maxStreams = 32
const maxConcurrentStreams = 8
const streamTimeoutMs = 1500
const maxAnswerSizeBytes = 256

export interface LoadNetwork {
  readonly membership: Pick<MembershipService, 'self' | 'members'>
  readonly datagrams: DatagramTransport
  readonly rpc: PeerRpc
}

/**
 * Queries peers for their traffic totals of the last hour, and responds to their queries. Versions before 0.1.0 may
 * not respond.
 */
export class ClusterLoad {
  readonly #clock: Clock
  readonly #own: () => NodeLoad
  #network: LoadNetwork | undefined
  #kept: { readonly view: Promise<ClusterActivityView>; readonly untilMs: number } | undefined
  #lastId = 0
  #answers = new Map<PeerId, NodeLoad>()

  constructor(clock: Clock, own: () => NodeLoad) {
    this.#clock = clock
    this.#own = own
  }

  /** Switches to a newly created peer network and clears the cached result. */
  use(network: LoadNetwork): void {
    const { datagrams, rpc } = network
    this.#network = network
    this.#kept = undefined
    datagrams.onDatagram((from, body, replyTo) => {
      const answer = this.#receive(from, body)
      if (answer !== undefined) datagrams.send(replyTo, answer)
    })
    rpc.handle(rpcProtocols.activity, (from, body) => {
      const answer = this.#receive(from, body)
      return answer === undefined ? [] : [answer]
    })
  }

  /** Returns the last hour's traffic of every node that responds in time. The result is cached briefly. */
  view(self: { readonly name: string; readonly peerId: string }): Promise<ClusterActivityView> {
    const nowMs = this.#clock.monotonicMs()
    if (this.#kept === undefined || nowMs >= this.#kept.untilMs) {
      this.#kept = { view: this.#ask(self), untilMs: nowMs + keptMs }
    }
    return this.#kept.view
  }

  async #ask(self: { readonly name: string; readonly peerId: string }): Promise<ClusterActivityView> {
    const network = this.#network
    const others = (network?.membership.members() ?? [])
      .filter((member) => !member.self && isReachable(member.state))
      .slice(0, maxAsked - 1)
    this.#answers = new Map()
    this.#lastId++
    if (network !== undefined && others.length > 0) await this.#askAll(network, others)
    const answered = others.flatMap(({ record: { name, peerId } }) => {
      const load = this.#answers.get(peerId)
      return load === undefined ? [] : [{ name, peerId, ...load }]
    })
    const nodes = [{ ...self, ...this.#own() }, ...answered].sort((a, b) => (a.name < b.name ? -1 : 1))
    const sum = (what: keyof NodeLoad) => nodes.reduce((total, node) => total + node[what], 0)
    return {
      asked: others.length + 1,
      answered: nodes.length,
      here: sum('here'),
      neighbours: sum('neighbours'),
      upstream: sum('upstream'),
      given: sum('given'),
      nodes,
    }
  }

  async #askAll({ datagrams, rpc }: LoadNetwork, others: readonly Member[]): Promise<void> {
    const question = encodeLoadMessage({ type: 'question', id: this.#lastId })
    if (datagrams.available()) {
      for (let at = 0; at < others.length; at += batchSize) {
        for (const { endpoints } of others.slice(at, at + batchSize)) {
          if (endpoints[0] !== undefined) datagrams.send(endpoints[0], question)
        }
        await delay(batchGapMs)
      }
      const untilMs = this.#clock.monotonicMs() + datagramWaitMs
      while (this.#answers.size < others.length && this.#clock.monotonicMs() < untilMs)
        await delay(batchGapMs)
    }
    const silent = others.filter(({ record }) => !this.#answers.has(record.peerId)).slice(0, maxStreams)
    const options = { timeoutMs: streamTimeoutMs, maxAnswerSizeBytes }
    await forEachBounded(silent, maxConcurrentStreams, async ({ record: { peerId } }) => {
      const frames = await rpc.request(peerId, rpcProtocols.activity, question, options).catch(() => [])
      for (const frame of frames) this.#receive(peerId, frame)
    })
  }

  /** Returns the encoded response to a query, or records an incoming response. */
  #receive(from: PeerId, body: Uint8Array): Uint8Array | undefined {
    const message = decode(body)
    if (message?.type === 'question') {
      return encodeLoadMessage({ type: 'answer', id: message.id, load: this.#own() })
    }
    // Ignore late responses to earlier queries.
    if (message?.id === this.#lastId) this.#answers.set(from, message.load)
    return undefined
  }
}

function decode(body: Uint8Array): LoadMessage | undefined {
  try {
    return decodeLoadMessage(body)
  } catch {
    return undefined
  }
}
