import type { BlobAccess } from '../../../lib/adapters/upstream/availability.ts'
import type { CatalogService, MembershipService } from '../../../lib/base/core/cluster.ts'
import type { BlobReader, StoreBlob } from '../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import type { RegistryControl } from '../../../lib/base/core/lookup.ts'
import type { DatagramTransport } from '../../../lib/base/core/messaging.ts'
import type { Member, MemberRecord } from '../../../lib/base/core/peer.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import type { Logger, Metrics } from '../../../lib/base/core/ports.ts'
import type { OfferFilter } from '../../../lib/base/core/reference.ts'
import { createFlightsService, type FlightsService } from '../../../lib/mirror/flights/service.ts'
import { defaultRegistryLimits } from '../../../lib/mirror/registry/limits.ts'
import type { Scheduler } from '../../../lib/mirror/registry/transfer/scheduler.ts'
import { TransferBudget } from '../../../lib/mirror/registry/transfer/transfer-budget.ts'
import { OwnLink } from '../../../lib/mirror/routing/capacity/own-link.ts'
import { CapacityTests } from '../../../lib/mirror/routing/capacity/service.ts'
import { RateService } from '../../../lib/mirror/routing/rates/service.ts'
import { ReadAhead } from '../../../lib/mirror/routing/read-ahead.ts'
import { SourceSelector } from '../../../lib/mirror/routing/source-selector.ts'
import { digestOf, peer } from '../../mirror/flights/planner/support.ts'
import { testControl } from '../../support/registry-control.ts'
import { Containerd } from './containerd.ts'
import { Connection, Link } from './links.ts'
import type { Download, Fault, Machine, World } from './machine.ts'
import { imageName, type Layer, mbit } from './network.ts'
import { Cpu, Stage, virtualScheduler } from './resources.ts'
import { receiveSample } from './samples.ts'
import { type Handlers, transportsOf } from './transports.ts'

/** A node knows the round trip of only this many members, because it probes one per second. */
const probedMembers = 30
/** The time until the store reports that containerd does not respond. */
const stalledAfterMs = 5000
const ignore = () => {}
const metrics: Metrics = { count: ignore, observe: ignore, set: ignore }

/** One machine: the real control plane, connected to models of everything around it. */
export class SimNode implements Machine {
  readonly cluster: World
  readonly index: number
  readonly name: string
  readonly peerId: PeerId
  readonly zone: number
  readonly record: MemberRecord
  readonly up: Link
  readonly down: Link
  /** The rate of its path to the registry without a fault. */
  readonly registryRate: number
  /** `transfer.upload.bytesPerSecond`. */
  readonly uploadLimit = new Link(Number.POSITIVE_INFINITY)
  /** Starling's CPU. */
  readonly cpu = new Cpu()
  readonly containerdCpu = new Cpu()
  readonly disk = new Stage()
  readonly scheduler: Scheduler
  readonly budget = new TransferBudget(defaultRegistryLimits.transferMemoryBytes)
  readonly containerd: Containerd = new Containerd(this)
  readonly selector: SourceSelector
  readonly rates: RateService
  readonly flights: FlightsService
  readonly readAhead: ReadAhead
  readonly control: RegistryControl
  /** The running responses to peers. */
  readonly uploads = new Map<object, Machine>()
  /** Bytes from the registry and from peers in this zone and in others. */
  received = { registry: 0, near: 0, far: 0 }
  fault: Fault | undefined
  faultAtMs = 0
  /** True on a plain host. A pod cannot see containerd's process. */
  seesContainerd = false
  isKnownDead = false
  onDatagram: Parameters<DatagramTransport['onDatagram']>[0] = ignore
  readonly handlers: Handlers = new Map()
  #layers: readonly Layer[] = []
  readonly #members = new Map<PeerId, Member>()
  readonly #idle = new Map<Machine | undefined, Connection[]>()

  constructor(cluster: World, index: number) {
    const { network, time, rng } = cluster
    this.cluster = cluster
    this.index = index
    this.name = `node-${index}`
    this.peerId = peer(index)
    this.zone = network.zones[index] ?? 0
    this.scheduler = virtualScheduler(time, this, this.cpu)
    this.up = new Link(network.nodeMbit * mbit)
    this.down = new Link(network.nodeMbit * mbit)
    const { registryMbit, nodeMbit, zoneMbit } = network
    this.registryRate = Math.min(registryMbit, nodeMbit, this.zone > 0 ? zoneMbit : nodeMbit) * mbit
    const zone = network.hasZoneLabels ? `zone-${this.zone}` : ''
    const record = { peerId: this.peerId, name: this.name, zone, registryPort: 5000 }
    this.record = { ...record, certificateKeyHash: new Uint8Array(0) } as MemberRecord
    const clock = { monotonicMs: () => time.nowMs, wallMs: () => time.nowMs }
    const write = (fields: object, message: string) =>
      cluster.trace && this.trace(`${message} ${JSON.stringify(fields)}`)
    const log: Logger = { debug: write, info: write, warn: write, error: write, child: () => log }
    const hasLocal = (_: string, digest: Digest) => this.containerd.downloads.get(digest)?.state === 'done'
    const catalog = {
      hasLocal,
      expect: ignore,
      summaries: () => [],
      registries: () => [imageName.registry],
      findHolders: (_: string, digest: Digest, limit: number) => this.#findHolders(digest, limit),
    } as Partial<CatalogService> as CatalogService
    const membership = {
      get: (peerId: PeerId) => this.member(peerId),
      self: () => this.member(this.peerId),
      members: () => cluster.nodes.map(({ peerId }) => this.member(peerId)),
      hint: ignore,
    } as Partial<MembershipService> as MembershipService
    const common = { catalog, membership, clock, rng, log, metrics }
    const transports = transportsOf(this, this.handlers, (peerId) => this.selector.roundTripMs(peerId))
    this.rates = new RateService({
      ...common,
      rpc: transports.rpc,
      file: { load: async () => [], save: async () => {} },
      // A blob shares the link with the pull's other downloads.
      originOf: async () => ({ downloadRate: this.registryRate / network.slots }),
    })
    this.selector = new SourceSelector({
      ...common,
      rates: this.rates,
      capacity: new CapacityTests({
        ...common,
        rpc: transports.rpc,
        isDownloading: () => this.flights.hasRoles(),
        store: {
          testWrite: (sizeBytes, timeoutMs) =>
            time.sleep(this.isContainerdRunning ? this.disk.add(sizeBytes, time.nowMs) : timeoutMs + 1, this),
        },
      }),
      ownLink: new OwnLink({ ...common, rpc: transports.rpc }),
      downloads: () => this.flights,
      settings: () => ({
        stallTimeoutMs: defaultRegistryLimits.stallTimeoutMs,
        isMetered: network.isMetered,
      }),
      seesDownloads: network.hasTrials,
      cpuTimes: () =>
        this.seesContainerd
          ? { containerd: this.containerdCpu.totals(time.nowMs), mirror: this.cpu.totals(time.nowMs) }
          : undefined,
      isReachable: async () => network.registry !== 'unreachable',
      sampleBlob: (_, limits) => receiveSample(this, undefined, limits),
      readManifest: async () => ({
        mediaType: '',
        children: this.#layers.map(({ digest }) => digest),
        childSizes: this.#layers.map(({ sizeBytes }) => sizeBytes),
      }),
      checkAccess: () => this.#checkAccess(),
    })
    const reader = {
      openGrowing: async (digest: Digest) => this.#openGrowing(digest),
      listGrowing: async () =>
        [...this.containerd.downloads.values()]
          .filter(({ state }) => state === 'open')
          .map(({ digest, sizeBytes, writtenBytes }) => ({ digest, sizeBytes, reachedBytes: writtenBytes })),
      close: async () => {},
    }
    this.readAhead = new ReadAhead({
      ...common,
      hasLocal,
      sources: this.selector.sources,
      flights: () => this.flights,
      nameOf: (peerId) => cluster.node(peerId).name,
      maxBytes: () => network.readAheadBytes,
      createFile: async () => ({ path: '', close: ignore }),
    })
    this.flights = createFlightsService({
      ...common,
      ...transports,
      self: this.peerId,
      sources: this.selector,
      hasLocal,
      members: membership.members,
      memberOf: membership.get,
      registriesOf: () => [imageName.registry],
      spoolOf: (digest) => this.readAhead.spools.get(digest),
      isNamed: () => true,
      isEnabled: () => true,
      isWithheld: () => false,
      maxConcurrentUploads: () => defaultRegistryLimits.transfer.upload.atOnce,
      store: {
        reader: () => reader as Partial<BlobReader> as BlobReader,
        status: () => ({ state: 'connected', problem: undefined }),
        pollStalled: () => this.fault === 'paused' && time.nowMs - this.faultAtMs >= stalledAfterMs,
      },
    })
    this.control = testControl({
      ...common,
      selector: this.selector,
      flights: this.flights,
      readAhead: this.readAhead,
      mirrors: () => ({ names: [imageName.registry], wildcard: false }),
      filter: { excludesAny: false } as OfferFilter,
    })
  }

  runsAt(atMs: number): number {
    return this.cpu.runsAt(this.#resumesAt(atMs))
  }

  #resumesAt(atMs: number): number {
    const isStopped = this.fault === 'killed' || this.fault === 'frozen'
    return isStopped ? Number.POSITIVE_INFINITY : this.cluster.pauses.runsAt(this.index, atMs)
  }

  get provesAlive(): boolean {
    return this.#resumesAt(this.cluster.time.nowMs) === this.cluster.time.nowMs
  }

  get writeRate(): number {
    return Math.min(this.cpu.bytesPerSecond, this.containerdCpu.bytesPerSecond, this.disk.bytesPerSecond)
  }

  get isContainerdRunning(): boolean {
    return this.fault !== 'killed' && this.fault !== 'paused'
  }

  /** Whether containerd is downloading from the registry. */
  get isLeading(): boolean {
    return this.containerd.running.values().some(({ host }) => host === 'registry')
  }

  /** Containerd resolves the image at the mirror, and then downloads its blobs. */
  pull(layers: readonly Layer[], config: Layer | undefined): void {
    const [first] = config === undefined ? layers : [config]
    const target = {
      kind: 'digest',
      repository: imageName.repository,
      digest: first?.digest as Digest,
    } as const
    // The manifest's own download is not modelled.
    const manifest = digestOf(`manifest at ${this.cluster.time.nowMs}`)
    void this.control
      .lookup({ registry: imageName.registry, target, from: 'containerd', head: true })
      .then(() =>
        this.selector.sources.pulls.of({ ...imageName, digest: manifest }).manifests.set(manifest, undefined),
      )
    this.#layers = layers
    this.containerd.pull(layers, config)
  }

  trace(line: string): void {
    this.cluster.trace?.(`${(this.cluster.time.nowMs / 1000).toFixed(2)} ${this.name} ${line}`)
  }

  /** This node's view of a member. */
  member(peerId: PeerId): Member {
    const other = this.cluster.node(peerId)
    const state = other.isKnownDead ? 'dead' : 'alive'
    const known = this.#members.get(peerId)
    if (known?.state === state) return known
    const isProbed = this.cluster.rng.next() * this.cluster.nodes.length < probedMembers
    const member: Member = {
      record: other.record,
      state,
      incarnation: 0,
      sinceMs: 0,
      self: other === this,
      endpoints: [{ host: other.name, port: other.index }],
      rttMs: isProbed && other !== this ? this.cluster.roundTripMs(this, other) : undefined,
    }
    this.#members.set(peerId, member)
    return member
  }

  hasConnection(from: Machine): boolean {
    return (this.#idle.get(from)?.length ?? 0) > 0
  }

  /** Returns an idle or a new connection for downloads from a peer, or from the registry. */
  connect(from: Machine | undefined): Connection {
    const { cluster } = this
    return (
      this.#idle.get(from)?.pop() ??
      new Connection(
        [...cluster.path(from, this), ...(from === undefined ? [this.containerdCpu, this.disk] : [])],
        cluster.roundTripMs(this, from),
      )
    )
  }

  keep(from: Machine | undefined, connection: Connection): void {
    this.#idle.set(from, [...(this.#idle.get(from) ?? []), connection])
  }

  stored({ digest, sizeBytes }: Download): void {
    this.trace(`${digest.slice(7, 11)} is stored (${sizeBytes} bytes)`)
    const blob = { digest, sizeBytes } as StoreBlob
    const notify = () => {
      this.selector.storeChanged({ type: 'blob-put', blob })
      this.flights.storeChanged({ type: 'blob-put', blob })
      this.cluster.announce(this, digest)
    }
    this.cluster.time.after(0, notify, this)
  }

  #findHolders(digest: Digest, limit: number) {
    const { time, rng } = this.cluster
    const peers = this.cluster
      .holdersOf(digest)
      .filter(
        ({ node, atMs }) =>
          node !== this && !node.isKnownDead && atMs + this.cluster.roundTripMs(this, node) / 2 <= time.nowMs,
      )
      .map(({ node }) => node.peerId)
    const holders = peers.length
    const draw = () => peers.splice(Math.floor(rng.next() * peers.length), 1)[0] as PeerId
    return { holders, peers: Array.from({ length: Math.min(limit, holders) }, draw) }
  }

  #openGrowing(digest: Digest) {
    const download = this.containerd.downloads.get(digest)
    if (download === undefined || download.state === 'gone') return undefined
    const { attemptMs, sizeBytes } = download
    const look = async () => ({ state: download.state, reachedBytes: download.writtenBytes, sizeBytes })
    return { attemptMs, look, read: async () => 0, close: async () => {} }
  }

  async #checkAccess(): Promise<BlobAccess> {
    const { time, network } = this.cluster
    const durationMs = this.cluster.roundTripMs(this, undefined)
    await time.sleep(3 * durationMs, this)
    if (network.registry === 'private') return { access: 'denied', durationMs }
    const isDown =
      network.registry === 'unreachable' || this.cluster.isRegistryStalled || this.fault === 'hung'
    return { access: isDown ? 'absent' : 'serves', durationMs }
  }
}
