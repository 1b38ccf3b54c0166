import type { PeerId } from '../../../lib/core/peer-id.ts'
import { Claimant } from '../../../lib/flights/planner/claimant.ts'
import type { ClaimantEffect, ClaimantEvent } from '../../../lib/flights/planner/claimant-events.ts'
import { type FlightKey, keyText } from '../../../lib/flights/planner/flight-key.ts'
import type { FlightMessage, Progress } from '../../../lib/flights/planner/messages.ts'
import { chooseStewards, contender } from '../../../lib/flights/planner/rendezvous.ts'
import { defaultFlightSettings } from '../../../lib/flights/planner/settings.ts'
import { Steward } from '../../../lib/flights/planner/steward.ts'
import { peer } from '../../flights/planner/support.ts'
import { EventQueue } from '../event-queue.ts'
import { seededRng } from '../random.ts'

const stepBytes = 2 ** 20
const tickMs = 20
const slowLinkRate = 250_000

export interface Layer {
  readonly key: FlightKey
  readonly sizeBytes: number
}

export interface SlotOptions {
  /** The layers that each node pulls, in order. */
  readonly pulls: readonly (readonly Layer[])[]
  /** Containerd's `max_concurrent_downloads`. */
  readonly slots: number
  /** Bytes per second from the registry, and on each link. */
  readonly upstreamRate: number
  readonly linkRate: number
  /** The nodes start within this time. */
  readonly spreadMs: number
  readonly lossRate?: number
  /** False models a mirror that never requeues a request. */
  readonly requeues?: boolean
  readonly seed: number
}

interface Download extends Layer {
  readonly node: SlotNode
  /** The host of containerd's current or next request. */
  host: 'mirror' | 'registry'
  parent: Download | undefined
  offset: number
  /** The offset at which the current request began. */
  requestOffset: number
  emptyResponses: number
  lost: PeerId[]
}

export interface SlotNode {
  readonly peerId: PeerId
  readonly claimant: Claimant
  readonly steward: Steward
  readonly downloads: Map<string, Download>
  readonly queue: Download[]
  readonly running: Set<Download>
  /** `paused`: containerd is stopped. `isolated`: TCP to peers is dropped, while UDP and the registry work. `slow`: its link has 2 Mbit/s. */
  fault: 'killed' | 'paused' | 'isolated' | 'slow' | undefined
  /** When its peers learn that it is dead. */
  knownDeadAtMs: number
}

const isDone = ({ offset, sizeBytes }: Download) => offset >= sizeBytes
const isWorking = ({ fault }: SlotNode) => fault !== 'killed' && fault !== 'paused'

function progressOf(download: Download): Progress {
  const { offset, sizeBytes } = download
  if (isDone(download)) return { state: 'done', offset: sizeBytes, sizeBytes }
  return { state: 'open', offset: Math.floor(offset / stepBytes) * stepBytes, sizeBytes }
}

/** Runs the real claimants and stewards against a model of containerd 2.1, which queues each request for a slot. */
export class SlotCluster {
  readonly nodes: readonly SlotNode[]
  nowMs = 0
  upstreamBytes = 0
  /** How long some download was blocked by a cycle of waits. */
  deadlockedMs = 0
  /** The longest time for which followers were continuously each other's parents. */
  longestFollowCycleMs = 0
  mostEmptyResponses = 0
  #followCycleMs = 0
  readonly #options: SlotOptions
  readonly #events = new EventQueue<never>()
  readonly #rng

  constructor(options: SlotOptions) {
    this.#options = options
    this.#rng = seededRng(options.seed)
    const contenders = options.pulls.map((_, index) => contender(peer(index)))
    const stewards = new Map(
      [...new Set(options.pulls.flat())].map(({ key }) => [
        key.digest,
        chooseStewards(contenders, keyText(key), 3),
      ]),
    )
    const stewardsOf = ({ digest }: FlightKey) =>
      (stewards.get(digest) ?? [])
        .filter((peerId) => this.nowMs < this.#node(peerId).knownDeadAtMs)
        .slice(0, 2)
    this.nodes = options.pulls.map((layers, index) => {
      const downloads = new Map<string, Download>()
      const isHeld = ({ digest }: FlightKey) => isDone(downloads.get(digest) as Download)
      const claimant = new Claimant(defaultFlightSettings, { stewardsOf, isHeld })
      const steward = new Steward(defaultFlightSettings)
      const node: SlotNode = {
        peerId: peer(index),
        claimant,
        steward,
        downloads,
        queue: [],
        running: new Set(),
        fault: undefined,
        knownDeadAtMs: Number.POSITIVE_INFINITY,
      }
      const fresh = {
        node,
        host: 'mirror',
        parent: undefined,
        offset: 0,
        requestOffset: 0,
        emptyResponses: 0,
      } as const
      for (const layer of layers) downloads.set(layer.key.digest, { ...layer, ...fresh, lost: [] })
      this.#events.push(this.#rng.next() * options.spreadMs, () => {
        node.queue.push(...downloads.values())
        this.#fillSlots(node)
      })
      return node
    })
  }

  get isDone(): boolean {
    return this.nodes.every(
      (node) => !isWorking(node) || node.fault === 'slow' || node.downloads.values().every(isDone),
    )
  }

  /** Runs until this time, or until every working node has its layers. */
  run(untilMs: number): void {
    while (this.nowMs < untilMs && !this.isDone) {
      const endMs = this.nowMs + tickMs
      for (
        let atMs = this.#events.nextMs();
        atMs !== undefined && atMs <= endMs;
        atMs = this.#events.nextMs()
      ) {
        this.nowMs = atMs
        this.#events.pop()?.run()
      }
      this.nowMs = endMs
      for (const node of this.nodes) {
        if ((node.claimant.wakeAtMs ?? Number.POSITIVE_INFINITY) <= endMs) this.#step(node, { type: 'wake' })
        if (endMs % 1000 === 0) node.steward.step({ type: 'tick' }, endMs)
      }
      this.#transfer()
      if (this.#isDeadlocked()) this.deadlockedMs += tickMs
      this.#followCycleMs = this.#hasFollowCycle() ? this.#followCycleMs + tickMs : 0
      this.longestFollowCycleMs = Math.max(this.longestFollowCycleMs, this.#followCycleMs)
    }
  }

  #node(peerId: PeerId): SlotNode {
    return this.nodes.find((node) => node.peerId === peerId) as SlotNode
  }

  /** Runs after a random delay, as a message between nodes or between worker threads does. */
  #soon(run: () => void): void {
    this.#events.push(this.nowMs + 0.5 + 2 * this.#rng.next(), run)
  }

  #fillSlots(node: SlotNode): void {
    while (isWorking(node) && node.running.size < this.#options.slots) {
      const download = node.queue.shift()
      if (download === undefined) return
      node.running.add(download)
      Object.assign(download, { requestOffset: download.offset, lost: [] })
      if (download.host === 'mirror') this.#soon(() => this.#claim(download))
    }
  }

  /** Frees the download's slot, and queues its next request if there is one. */
  #release(download: Download, next?: Download['host']): void {
    const { node } = download
    node.running.delete(download)
    download.parent = undefined
    if (next !== undefined) node.queue.push(Object.assign(download, { host: next }))
    this.#fillSlots(node)
  }

  #claim(download: Download): void {
    const { node, key, lost, offset, requestOffset } = download
    const holders = this.nodes
      .filter(({ downloads }) => downloads.get(key.digest)?.offset === download.sizeBytes)
      .map(({ peerId }) => peerId)
      .filter((peerId) => !lost.includes(peerId))
    const canRequeue = this.#options.requeues !== false && offset === requestOffset
    const want = { request: 1, ...key, seen: progressOf(download), slots: 4, lost, holders }
    this.#step(node, {
      type: 'want',
      ...want,
      download: canRequeue ? { attempt: 1, isInherited: false } : undefined,
    })
  }

  #step(node: SlotNode, event: ClaimantEvent): void {
    if (node.fault === 'killed') return
    for (const effect of node.claimant.step(event, this.nowMs)) this.#perform(node, effect)
  }

  #perform(node: SlotNode, effect: ClaimantEffect): void {
    if (effect.type === 'send') {
      this.#send(node, effect.to, effect.message)
      return
    }
    const { key } = effect
    const download = node.downloads.get(key.digest) as Download
    if (effect.type === 'look') {
      this.#soon(() => {
        this.#step(node, { type: 'seen', key, progress: progressOf(download) })
        if (isDone(download)) this.#step(node, { type: 'held', key })
      })
    }
    if (effect.type !== 'verdict') return
    if (effect.parent !== undefined) download.parent = this.#node(effect.parent).downloads.get(key.digest)
    else if (effect.verdict === 'requeue') {
      this.mostEmptyResponses = Math.max(this.mostEmptyResponses, ++download.emptyResponses)
      this.#release(download, 'mirror')
    } else this.#release(download, download.offset > download.requestOffset ? 'mirror' : 'registry')
  }

  #send(from: SlotNode, to: PeerId, message: FlightMessage): void {
    const node = this.#node(to)
    if (node.fault === 'killed' || (node !== from && this.#rng.next() < (this.#options.lossRate ?? 0))) return
    const event = { type: 'message', from: from.peerId, zone: '', message } as const
    this.#soon(() => {
      if (message.type !== 'claim' && message.type !== 'progress') return this.#step(node, event)
      for (const effect of node.steward.step(event, this.nowMs))
        if (effect.type === 'send') this.#send(node, effect.to, effect.message)
    })
  }

  /** The offset up to which a running download can read now. A follower whose parent is lost claims again. */
  #available(download: Download): number {
    const { node, parent, key, offset } = download
    if (parent === undefined) return download.host === 'registry' ? download.sizeBytes : 0
    const { fault, peerId } = parent.node
    if (fault === 'killed' || node.claimant.watch(key, peerId, offset, this.nowMs) === 'lost') {
      Object.assign(download, { parent: undefined, lost: [...download.lost, peerId] })
      this.#claim(download)
      return 0
    }
    if (fault === 'isolated' || node.fault === 'isolated') return 0
    return parent.host === 'registry' ? progressOf(parent).offset : parent.offset
  }

  #transfer(): void {
    const { upstreamRate, linkRate } = this.#options
    const rateOf = ({ fault }: SlotNode) => (fault === 'slow' ? slowLinkRate : linkRate)
    const flows = this.nodes
      .flatMap((node) => (isWorking(node) ? [...node.running] : []))
      .map((download) => ({ download, end: this.#available(download), from: download.parent?.node }))
      .filter(({ download, end }) => end > download.offset)
    const sending = Map.groupBy(flows, ({ from }) => from)
    const receiving = Map.groupBy(flows, ({ download }) => download.node)
    for (const { download, end, from } of flows) {
      const rate = Math.min(
        (from === undefined ? upstreamRate : rateOf(from)) / (sending.get(from)?.length ?? 1),
        rateOf(download.node) / (receiving.get(download.node)?.length ?? 1),
      )
      const bytes = Math.min(end - download.offset, Math.ceil((rate * tickMs) / 1000))
      download.offset += bytes
      if (from === undefined) this.upstreamBytes += bytes
      if (isDone(download)) this.#release(download)
    }
  }

  #hasFollowCycle(): boolean {
    return this.nodes.some(({ running }) =>
      running.values().some((download) => {
        let at: Download | undefined = download
        for (let hops = 0; at !== undefined && hops < this.nodes.length; hops++) at = at.parent
        return at !== undefined
      }),
    )
  }

  /** Whether some nodes have every slot waiting for a registry request that is queued on one of those same nodes. */
  #isDeadlocked(): boolean {
    const blockerOf = (download: Download): SlotNode | undefined => {
      let root = download
      for (let hops = 0; root.parent !== undefined && hops < this.nodes.length; hops++) root = root.parent
      const leads = root.node.claimant.roles.get(keyText(root.key))?.role === 'lead'
      return leads && root.node.queue.includes(root) ? root.node : undefined
    }
    let blocked = this.nodes.filter((node) => isWorking(node) && node.running.size === this.#options.slots)
    for (let size = 0; size !== blocked.length; ) {
      const others = blocked
      size = others.length
      blocked = others.filter(({ running }) =>
        running.values().every((one) => others.includes(blockerOf(one) as SlotNode)),
      )
    }
    return blocked.length > 0
  }
}
