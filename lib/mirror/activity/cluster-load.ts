import { hash } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { ClusterActivityView, PullsView } from '../../base/core/activity-view.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import type { MembershipService } from '../../base/core/cluster.ts'
import { ignoreErrors } from '../../base/core/errors.ts'
import { type DatagramTransport, type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { UnlistedImage } from '../../base/core/outage-readiness.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import {
  decodeLoadMessage,
  encodeLoadMessage,
  type LoadMessage,
  type LoadQuery,
  maxUnlisted,
  type NodeLoad,
} from './load.ts'
import { type LostName, maxReportedLost } from './lost-names.ts'
import { type ImagePull, maxPullsPerNode, maxPullsSizeBytes } from './pull-codec.ts'
import type { RollCall } from './roll-call.ts'
import { sumTraffic, trafficView } from './traffic.ts'

interface SurveyKind {
  readonly query: LoadQuery
  readonly maxPeers: number
  /** Maximum number of peers retried over a stream. Each retry may need a new connection. */
  readonly maxStreams: number
  readonly minCacheMs: number
  /** Identifies the details that only a stream carries, if the peer has any. One stream is opened for each distinct result. */
  readonly detailsOf?: (load: NodeLoad, peerId: PeerId) => unknown
  /** Maximum number of those streams, if it is less than `maxStreams`. */
  readonly maxDetails?: number
}

const loadSurvey: SurveyKind = {
  query: { withHealth: false },
  maxPeers: 499,
  maxStreams: 32,
  minCacheMs: 10_000,
}
const healthSurvey: SurveyKind = {
  query: { withHealth: true, withDetails: true },
  maxPeers: 10_000,
  maxStreams: 256,
  minCacheMs: 1000,
  detailsOf: ({ health }, peerId) => (health?.problemCodes ? peerId : undefined),
  maxDetails: 64,
}
const pullSurvey: SurveyKind = {
  query: { withHealth: false, withPulls: true },
  maxPeers: 10_000,
  maxStreams: 32,
  minCacheMs: 500,
  detailsOf: ({ pullCount }, peerId) => (pullCount ? peerId : undefined),
}
/** Every peer that has seen the absent nodes has the same list, so a few peers suffice. */
const lostSurvey: SurveyKind = {
  query: { withHealth: false, withLost: true },
  maxPeers: 16,
  maxStreams: 16,
  minCacheMs: 1000,
  detailsOf: ({ lostCount }) => lostCount || undefined,
}
const idOf = (images: readonly UnlistedImage[]) =>
  1 + hash('sha256', JSON.stringify(images), 'buffer').readUIntBE(0, 5)
const emptyId = idOf([])
const unlistedSurvey: SurveyKind = {
  query: { withHealth: false, withUnlisted: true },
  maxPeers: 10_000,
  maxStreams: 256,
  minCacheMs: 1000,
  detailsOf: ({ unlistedId }) => (unlistedId === emptyId ? undefined : unlistedId),
}

/** A larger survey is cached for longer, so that all viewers together query at most 100 peers per second. */
const cacheMsPerPeer = 10
/** Datagrams are sent in batches, so that their responses do not overflow the socket's buffer. */
const batchSize = 20
const batchGapMs = 5
const datagramAttempts = 2
const datagramWaitMs = 300
const maxConcurrentStreams = 16
const streamTimeoutMs = 1500
/** Retries over streams start only within this time of a survey's start. */
const streamDeadlineMs = 3000

/** A larger report is shortened, because the limit of a response includes its framing. */
const maxDetailsSizeBytes = maxPullsSizeBytes / 2

/** Covers the peer's two probes of a port whose packets are dropped. */
const portCheckTimeoutMs = 4000

/** Handles the optional parts of a query. */
export interface QueryHandlers {
  rollCall(rollCall: RollCall): void
  checkPort(peerId: PeerId): Promise<void>
  pulls(): Promise<readonly ImagePull[]>
  unlisted?(): readonly UnlistedImage[]
  lost?(): Promise<readonly LostName[]>
}

export interface LoadNetwork {
  readonly membership: Pick<MembershipService, 'self' | 'members'>
  readonly datagrams: DatagramTransport
  readonly rpc: PeerRpc
}

/** One query of the reachable peers. */
export interface Survey {
  /** All peers that were known at its start. */
  readonly peers: readonly Member[]
  readonly queried: readonly Member[]
  readonly responses: ReadonlyMap<PeerId, NodeLoad>
}

/** Queries peers for their traffic, health and pulls, and responds to their queries. It sends only on request. */
export class ClusterLoad {
  readonly #clock: Clock
  readonly #own: (withHealth: boolean) => NodeLoad
  readonly #handlers: QueryHandlers | undefined
  readonly #cache = new Map<SurveyKind, Promise<Survey>>()
  /** The responses to running surveys, by query ID. */
  readonly #running = new Map<number, Map<PeerId, NodeLoad>>()
  #network: LoadNetwork | undefined
  #lastId = 0

  constructor(clock: Clock, own: (withHealth: boolean) => NodeLoad, handlers?: QueryHandlers) {
    this.#handlers = handlers
    this.#clock = clock
    this.#own = own
  }

  /** Switches to a newly created peer network and clears the cached results. */
  use(network: LoadNetwork): void {
    const { datagrams, rpc } = network
    this.#network = network
    this.#cache.clear()
    datagrams.onDatagram((from, body, replyTo) => {
      const message = decode(body)
      if (message?.type === 'response') {
        const responses = this.#running.get(message.id)
        // A late datagram must not replace the details that a stream has returned.
        if (!responses?.has(from)) responses?.set(from, message.load)
      }
      if (message?.type !== 'query') return
      this.#respond(from, message, false)
        .then((response) => datagrams.send(replyTo, response, from))
        // The sender reports the missing response.
        .catch(() => {})
    })
    rpc.handle(rpcProtocols.activity, (from, body) => this.#respondOnStream(from, decode(body)))
  }

  /** Returns the last hour's traffic of every node that responds in time. */
  async view(self: { readonly name: string; readonly peerId: string }): Promise<ClusterActivityView> {
    const { queried, responses } = await this.#cached(loadSurvey)
    const peers = queried.flatMap(({ record: { name, peerId } }) => {
      const load = responses.get(peerId)
      return load === undefined ? [] : [{ name, peerId, ...load }]
    })
    const nodes = [{ ...self, ...this.#own(false) }, ...peers].sort((a, b) => (a.name < b.name ? -1 : 1))
    return {
      asked: queried.length + 1,
      answered: nodes.length,
      ...trafficView(sumTraffic(nodes.map(({ lastHour }) => lastHour))),
      nodes: nodes.map(({ name, peerId, lastHour, uploadBytesPerSecond }) => ({
        name,
        peerId,
        ...trafficView(lastHour),
        bytesPerSecond: uploadBytesPerSecond,
      })),
    }
  }

  /** Returns the health reports of the peers that respond in time, and of this node. */
  async health(): Promise<Survey & { readonly own: NodeLoad }> {
    const survey = await this.#cached(healthSurvey)
    // A peer that has failed since the query would look unresponsive instead of down.
    const failed = new Map(
      this.peers().flatMap((peer) => (isReachable(peer.state) ? [] : [[peer.record.peerId, peer]])),
    )
    const peers = survey.peers.map((peer) => failed.get(peer.record.peerId) ?? peer)
    return { ...survey, peers, own: this.#own(true) }
  }

  /** Returns the running pulls of this node and its peers, sorted by image and node. */
  async pulls(selfName: string): Promise<PullsView> {
    const { queried, responses } = await this.#cached(pullSurvey)
    const pulls = ((await this.#handlers?.pulls()) ?? []).map((pull) => ({ node: selfName, ...pull }))
    let omitted = 0
    for (const { record } of queried) {
      const { pullCount = 0, pulls: listed = [] } = responses.get(record.peerId) ?? {}
      for (const pull of listed) pulls.push({ node: record.name, ...pull })
      omitted += Math.max(0, pullCount - listed.length)
    }
    return {
      pulls: pulls.sort((a, b) => (`${a.image} ${a.node}` < `${b.image} ${b.node}` ? -1 : 1)),
      omitted,
    }
  }

  /** Returns the images in use that the catalog may lack, and the number of peers whose list is missing. */
  async unlisted(): Promise<{ images: UnlistedImage[]; unreportedNodes: number }> {
    const { queried, responses } = await this.#cached(unlistedSurvey)
    const listed = [...responses.values()].filter(({ unlisted }) => unlisted?.length)
    const known = new Set([emptyId, ...listed.map(({ unlistedId }) => unlistedId)])
    return {
      images: [...(this.#handlers?.unlisted?.() ?? []), ...listed.flatMap(({ unlisted = [] }) => unlisted)],
      unreportedNodes: queried.filter(({ record }) => !known.has(responses.get(record.peerId)?.unlistedId))
        .length,
    }
  }

  /** Returns the images whose last holders the peers miss. It may list an image several times. */
  async lost(): Promise<LostName[]> {
    const { responses } = await this.#cached(lostSurvey)
    return [...responses.values()].flatMap(({ lost = [] }) => lost)
  }

  /** Sends a roll call to the reachable peers. */
  async announce(rollCall: RollCall): Promise<void> {
    const peers = this.peers().filter(({ state }) => isReachable(state))
    await this.#query(peers, { ...loadSurvey, query: { withHealth: false, rollCall } })
  }

  /** Whether a peer responds on a stream. With `checkPort`, it first checks this node's registry port. */
  async ping({ record }: Member, checkPort: boolean): Promise<boolean> {
    const query = encodeLoadMessage({ type: 'query', id: 0, withHealth: false, checkPort })
    return (
      (await this.#request(record.peerId, query, checkPort ? portCheckTimeoutMs : streamTimeoutMs)) !==
      undefined
    )
  }

  /** All other members of the current peer network. */
  peers(): Member[] {
    return this.#network?.membership.members().filter(({ self }) => !self) ?? []
  }

  #cached(kind: SurveyKind): Promise<Survey> {
    return this.#cache.getOrInsertComputed(kind, () => {
      const peers = this.peers()
      const queried = peers.filter(({ state }) => isReachable(state)).slice(0, kind.maxPeers)
      const cacheMs = Math.max(kind.minCacheMs, queried.length * cacheMsPerPeer)
      return this.#query(queried, kind)
        .then((responses) => ({ peers, queried, responses }))
        .finally(() => setTimeout(() => this.#cache.delete(kind), cacheMs).unref())
    })
  }

  async #query(peers: readonly Member[], kind: SurveyKind): Promise<Survey['responses']> {
    const responses = new Map<PeerId, NodeLoad>()
    if (this.#network === undefined) return responses
    const { datagrams } = this.#network
    const id = ++this.#lastId
    const query = encodeLoadMessage({ type: 'query', id, ...kind.query })
    const deadlineMs = this.#clock.monotonicMs() + streamDeadlineMs
    const pending = () => peers.filter(({ record }) => !responses.has(record.peerId))
    this.#running.set(id, responses)
    for (let attempt = 0; attempt < datagramAttempts && datagrams.available(); attempt++) {
      await sendInBatches(datagrams, pending(), query)
      const untilMs = this.#clock.monotonicMs() + datagramWaitMs
      while (responses.size < peers.length && this.#clock.monotonicMs() < untilMs) await delay(batchGapMs)
    }
    const byDetails = Map.groupBy(peers, ({ record: { peerId } }) => {
      const load = responses.get(peerId)
      return load && kind.detailsOf?.(load, peerId)
    })
    byDetails.delete(undefined)
    const codesOf = ({ record }: Member) => responses.get(record.peerId)?.health?.problemCodes ?? 0
    // Every viewer selects the same peers: those with the most problems.
    const detailed = new Set(
      [...byDetails.values()]
        .flatMap((same) => same.slice(0, 1))
        .sort((a, b) => codesOf(b) - codesOf(a) || (a.record.name < b.record.name ? -1 : 1))
        .slice(0, kind.maxDetails),
    )
    const remaining = [...detailed, ...pending()].slice(0, kind.maxStreams)
    await forEachBounded(remaining, maxConcurrentStreams, async (peer) => {
      const { peerId } = peer.record
      if ((responses.has(peerId) && !detailed.has(peer)) || this.#clock.monotonicMs() >= deadlineMs) return
      const load = await this.#request(peerId, query, streamTimeoutMs)
      if (load !== undefined) responses.set(peerId, load)
    })
    this.#running.delete(id)
    return responses
  }

  async #request(peerId: PeerId, query: Uint8Array, timeoutMs: number): Promise<NodeLoad | undefined> {
    const options = { timeoutMs, maxAnswerSizeBytes: maxPullsSizeBytes }
    const frames = await this.#network?.rpc
      .request(peerId, rpcProtocols.activity, query, options)
      .catch(() => [])
    const message = frames?.[0] && decode(frames[0])
    return message?.type === 'response' ? message.load : undefined
  }

  async *#respondOnStream(from: PeerId, message: LoadMessage | undefined): AsyncGenerator<Uint8Array> {
    if (message?.type === 'query') yield await this.#respond(from, message, true)
  }

  async #respond(
    from: PeerId,
    query: LoadQuery & { readonly id: number },
    isStream: boolean,
  ): Promise<Uint8Array> {
    if (query.rollCall !== undefined) this.#handlers?.rollCall(query.rollCall)
    if (query.checkPort) await this.#handlers?.checkPort(from)
    const pulls = query.withPulls ? await this.#handlers?.pulls() : undefined
    const unlisted = query.withUnlisted ? this.#handlers?.unlisted?.().slice(0, maxUnlisted) : undefined
    const lost = query.withLost ? await this.#handlers?.lost?.() : undefined
    const load = {
      ...(lost && { lostCount: lost.length, ...(isStream && { lost: lost.slice(0, maxReportedLost) }) }),
      ...(unlisted && { unlistedId: idOf(unlisted), ...(isStream && { unlisted }) }),
      ...this.#own(query.withHealth),
      ...(pulls && { pullCount: pulls.length }),
      ...(pulls && isStream && { pulls: pulls.slice(0, maxPullsPerNode) }),
    }
    return encodeLoadMessage(
      { type: 'response', id: query.id, load },
      isStream && query.withDetails ? maxDetailsSizeBytes : undefined,
    )
  }
}

async function sendInBatches(datagrams: DatagramTransport, peers: readonly Member[], body: Uint8Array) {
  for (let at = 0; at < peers.length; at += batchSize) {
    for (const { endpoints, record } of peers.slice(at, at + batchSize)) {
      if (endpoints[0] !== undefined) datagrams.send(endpoints[0], body, record.peerId)
    }
    await delay(batchGapMs)
  }
}

function decode(body: Uint8Array): LoadMessage | undefined {
  return ignoreErrors(() => decodeLoadMessage(body))
}
