import type { Digest } from '../../../lib/base/core/digest.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import type { Rng } from '../../../lib/base/core/ports.ts'
import { seededRng } from '../random.ts'
import { Flows, Link } from './links.ts'
import { Download, type Fault, type Machine, type World } from './machine.ts'
import { configOf, type Layer, mbit, type Network, sizeOf } from './network.ts'
import { SimNode } from './node.ts'
import { Pauses } from './pauses.ts'
import { VirtualTime } from './virtual-time.ts'

const stepMs = 20
const observationMs = 100
/** The mean time from a commit until the catalog's announcement leaves the node. Layers are batched during a flight. */
const announceMs = 1500
const slowFactor = 50
const maxPullMs = 400_000

/** The figures of one rollout. Copies are multiples of the image's size. */
export interface Outcome {
  /** Until the last healthy node has the image. Infinite if its pull has failed or has not finished. */
  readonly seconds: number
  /** Includes a faulty node's downloads. */
  readonly registryCopies: number
  /** For each zone, the copies that came from other zones or from the registry. */
  readonly zoneCopies: readonly number[]
  /** The copies that all zones together read from peers in other zones. */
  readonly crossZoneCopies: number
  /** The failed pulls of all nodes that were not killed, and the unfinished ones of healthy nodes. */
  readonly errors: readonly string[]
}

/** Nodes that pull images over a modelled network, in virtual time. */
export class Cluster implements World {
  readonly network: Network
  readonly time = new VirtualTime()
  readonly flows = new Flows(this.time, stepMs)
  readonly rng: Rng
  readonly pauses: Pauses
  readonly nodes: readonly SimNode[]
  /** The registry accepts requests, but sends no data. */
  isRegistryStalled = false
  messages = 0
  requeues = 0
  /** Receives the log lines of all nodes. */
  trace: ((line: string) => void) | undefined
  readonly registry: Link
  readonly #zoneLinks: readonly { readonly up: Link; readonly down: Link }[]
  readonly #byId: ReadonlyMap<PeerId, SimNode>
  readonly #holders = new Map<Digest, { readonly node: Machine; readonly atMs: number }[]>()
  #rollout = { startedMs: 0, sizeBytes: 0, pullers: [] as readonly SimNode[] }

  constructor(network: Network) {
    const { seed, zones, pauseMs, zoneMbit } = network
    this.network = network
    this.rng = seededRng(seed)
    this.pauses = new Pauses(zones.length, pauseMs, seed)
    this.registry = new Link(network.registryMbit * mbit)
    this.#zoneLinks = Array.from({ length: Math.max(...zones) + 1 }, () => ({
      up: new Link(zoneMbit * mbit),
      down: new Link(zoneMbit * mbit),
    }))
    this.nodes = zones.map((_, index) => new SimNode(this, index))
    this.#byId = new Map(this.nodes.map((node) => [node.peerId, node]))
    for (const { flights, rates } of this.nodes) for (const service of [flights, rates]) void service.start()
  }

  node(id: PeerId | number): SimNode {
    return (typeof id === 'number' ? this.nodes[id] : this.#byId.get(id)) as SimNode
  }

  /** The links from a peer, or from the registry, to a node. */
  path(from: Machine | undefined, to: SimNode): Link[] {
    const links = from === undefined ? [this.registry, to.down] : [from.up, to.down]
    for (const limit of from ? [from.uploadLimit, from.cpu] : [])
      if (Number.isFinite(limit.bytesPerSecond)) links.push(limit)
    const zone = from?.zone ?? 0
    if (zone === to.zone) return links
    const [up, down] = [this.#zoneLinks[zone]?.up, this.#zoneLinks[to.zone]?.down] as [Link, Link]
    return [...links, ...(zone > 0 ? [up] : []), ...(to.zone > 0 ? [down] : [])]
  }

  /** The longest round trip is `zoneRoundTripMs`, also between two remote zones. */
  roundTripMs(node: Machine, other: SimNode | undefined): number {
    const { nodeRoundTripMs, zoneRoundTripMs, registryRoundTripMs } = this.network
    if (other === undefined) return registryRoundTripMs + (node.zone > 0 ? zoneRoundTripMs : 0)
    return node.zone === other.zone ? nodeRoundTripMs : zoneRoundTripMs
  }

  holdersOf(digest: Digest) {
    return this.#holders.get(digest) ?? []
  }

  announce(node: Machine, digest: Digest, atMs = this.time.nowMs + announceMs): void {
    this.#holders.set(digest, [...this.holdersOf(digest), { node, atMs }])
  }

  /** Gives nodes an image that the whole cluster knows of, as if they had pulled it before Starling was installed. */
  hold(holders: readonly number[], layers: readonly Layer[]): this {
    for (const node of holders.map((index) => this.node(index))) {
      for (const layer of [...layers, configOf(layers)]) {
        const download = Object.assign(new Download(layer, node), { state: 'done', offset: layer.sizeBytes })
        node.containerd.downloads.set(layer.digest, download)
        this.announce(node, layer.digest, Number.NEGATIVE_INFINITY)
      }
    }
    return this
  }

  /** Starts a rollout on the nodes that lack the image, or on those for which the function returns layers. */
  start(image: readonly Layer[] | ((node: SimNode) => readonly Layer[])): this {
    const layersOf = (node: SimNode) =>
      (typeof image === 'function' ? image(node) : image).filter(
        ({ digest }) => node.containerd.downloads.get(digest)?.state !== 'done',
      )
    const pullers = this.nodes.filter((node) => layersOf(node).length > 0)
    const sizeBytes = sizeOf([...new Set(pullers.flatMap(layersOf))])
    this.#rollout = { startedMs: this.time.nowMs, sizeBytes, pullers }
    for (const node of this.nodes) node.received = { registry: 0, near: 0, far: 0 }
    const configFor = (node: SimNode) =>
      this.network.hasConfig ? configOf(typeof image === 'function' ? image(node) : image) : undefined
    for (const node of pullers)
      this.time.after(this.rng.next() * this.network.spreadMs, () =>
        node.pull(layersOf(node), configFor(node)),
      )
    return this
  }

  /** @param detectionMs the time until membership declares a stopped node dead */
  inject(node: SimNode, fault: Fault, detectionMs = 6000): void {
    node.trace(`is ${fault}`)
    node.fault = fault
    node.faultAtMs = this.time.nowMs
    if (fault === 'killed') node.containerd.abort('killed')
    if (fault === 'slow') for (const link of [node.up, node.down]) link.bytesPerSecond /= slowFactor
    if (fault === 'slow-disk') node.disk.bytesPerSecond = node.down.bytesPerSecond / slowFactor
    if (fault !== 'killed' && fault !== 'frozen') return
    this.time.after(detectionMs, () => {
      node.isKnownDead = true
      for (const other of this.nodes)
        this.time.after(
          0,
          () => other.flights.memberChanged({ member: other.member(node.peerId), from: 'suspect' }),
          other,
        )
    })
  }

  /** Whether a node has yet to start or to finish its pull. */
  get isRollingOut(): boolean {
    const { startedMs, pullers } = this.#rollout
    return pullers.some(({ containerd }) => containerd.isPulling || containerd.endedMs <= startedMs)
  }

  /** Lets this much time pass. */
  async run(durationMs: number): Promise<void> {
    await this.time.run(this.time.nowMs + durationMs, () => false)
  }

  /** Runs until the pulls of all healthy nodes have ended. `observe` is called at regular intervals. */
  async finish(observe?: (stepMs: number) => void, limitMs = maxPullMs): Promise<Outcome> {
    const { startedMs, sizeBytes, pullers } = this.#rollout
    const healthy = () => pullers.filter(({ fault }) => fault === undefined)
    let isOver = false
    const check = () => {
      observe?.(observationMs)
      isOver =
        this.time.nowMs > startedMs + this.network.spreadMs &&
        !healthy().some(({ containerd }) => containerd.isPulling)
      if (!isOver) this.time.after(observationMs, check)
    }
    check()
    await this.time.run(startedMs + limitMs, () => isOver)
    const errors = pullers.flatMap(({ name, fault, containerd: { error, isPulling } }) => {
      if (error !== undefined && fault !== 'killed') return `${name}: ${error}`
      return isPulling && fault === undefined ? `${name}: the pull has not finished` : []
    })
    const copies = (bytesOf: (received: SimNode['received']) => number, nodes = pullers) =>
      nodes.reduce((sum, { received }) => sum + bytesOf(received), 0) / sizeBytes
    const endedMs = Math.max(startedMs, ...healthy().map(({ containerd }) => containerd.endedMs))
    return {
      seconds: errors.length > 0 ? Number.POSITIVE_INFINITY : (endedMs - startedMs) / 1000,
      registryCopies: copies(({ registry }) => registry),
      zoneCopies: this.#zoneLinks.map((_, zone) =>
        copies(
          ({ registry, far }) => registry + far,
          pullers.filter((node) => node.zone === zone),
        ),
      ),
      crossZoneCopies: copies(({ far }) => far),
      errors,
    }
  }
}
