// Runs the real reconciler, placement and store operations in virtual time. Announcements, downloads and the ConfigMap are delayed.

import { hash } from 'node:crypto'
import { setImmediate as turn } from 'node:timers/promises'
import type { Digest } from '../../../lib/core/digest.ts'
import { StarlingError } from '../../../lib/core/errors.ts'
import { imageLabels } from '../../../lib/core/image-labels.ts'
import { mediaTypes } from '../../../lib/core/media-types.ts'
import type { Logger, Rng } from '../../../lib/core/ports.ts'
import { copyBlobs, type PeerContent } from '../../../lib/import/cluster/fetch.ts'
import { listImports, storeBuild, unpinBuild } from '../../../lib/import/cluster/pins.ts'
import { ImportReconciler, type SavedEntries } from '../../../lib/import/cluster/reconciler.ts'
import { type Build, type Entry, mergeEntries, spareBytes } from '../../../lib/import/desired/entries.ts'
import { declareBuilds, nextRevision, placeBuilds } from '../../../lib/import/desired/placement.ts'
import { type Change, type ImportCluster, markText } from '../../../lib/import/desired/reconcile.ts'
import { planRemoval } from '../../../lib/import/name-plan.ts'
import { hostPlatform } from '../../../lib/import/platform.ts'
import { applyChanges, relatedNames } from '../../../lib/import/stored-names.ts'
import { MemoryStore } from './memory-store.ts'

const tickMs = 2000
const log: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => log }
const nothingSaved: SavedEntries = { entries: [], removing: [] }

export class SimulatedNode {
  readonly name: string
  readonly zone: string
  readonly architecture: string
  store = new MemoryStore()
  saved = nothingSaved
  /** Undefined while the node is down. */
  reconciler: ImportReconciler | undefined
  isFull = false
  /** Nodes reach only their own side. The operator is on side 0. */
  side = 0
  marks = new Set<string>()
  /** The state that peers know, one tick late. */
  announced = { marks: new Set<string>(), blobs: new Set<Digest>() }

  constructor(index: number, architecture: string) {
    this.name = `node-${index}`
    this.zone = `zone-${index % 2}`
    this.architecture = architecture
  }

  get platform(): string {
    return `linux/${this.architecture}`
  }

  get disk() {
    return { freeBytes: this.isFull ? 2e8 : 1e9, sizeBytes: 1e9 }
  }

  stop(): void {
    void this.reconciler?.stop()
    this.reconciler = undefined
    this.marks = new Set()
  }

  wipe(): void {
    this.stop()
    this.store = new MemoryStore()
    this.saved = nothingSaved
  }
}

export class SimulatedCluster {
  readonly nodes: SimulatedNode[]
  readonly architectureOf = new Map<Digest, string>()
  /** The layers that nodes have copied, and whether the disk was full when the copy began. */
  readonly copies: { readonly wasFull: boolean }[] = []
  readonly #rng: Rng
  #configMap: Entry[] = []
  #nowMs = 0
  #nextTick = Promise.withResolvers<void>()

  constructor(architectures: readonly string[], rng: Rng) {
    this.#rng = rng
    this.nodes = architectures.map((architecture, index) => new SimulatedNode(index, architecture))
    for (const node of this.nodes) this.start(node)
  }

  live(side = 0): SimulatedNode[] {
    return this.nodes.filter((node) => node.reconciler !== undefined && node.side === side)
  }

  start(node: SimulatedNode): void {
    if (node.reconciler !== undefined) return
    const { store, platform } = node
    node.reconciler = new ImportReconciler({
      platform,
      log,
      clock: { monotonicMs: () => this.#nowMs, wallMs: () => this.#nowMs },
      cluster: () => this.#factsOf(node),
      disk: async () => node.disk,
      list: () => listImports(store.writer, hostPlatform(node.architecture)),
      apply: (change, signal) => this.#apply(node, change, signal),
      announce(marks) {
        node.marks = new Set(marks.map(markText))
      },
      async save(state) {
        node.saved = state
      },
    })
    node.reconciler.restore(node.saved)
  }

  #factsOf(self: SimulatedNode): ImportCluster {
    const live = this.live(self.side)
    const peers = live.filter((node) => node !== self)
    return {
      self,
      peers,
      hasAbsentNodes: live.length < this.nodes.length,
      holders: ({ digest }) =>
        live.flatMap((node) =>
          (node === self ? node.store : node.announced).blobs.has(digest) ? node.name : [],
        ),
      marked(mark) {
        const text = markText(mark)
        return peers.filter(({ announced }) => announced.marks.has(text))
      },
      isDamaged: ({ digest }) => !self.store.has(digest),
    }
  }

  async #apply(node: SimulatedNode, change: Change, signal: AbortSignal): Promise<void> {
    const { writer } = node.store
    if (change.type === 'remove')
      return applyChanges(
        writer,
        change.name,
        planRemoval(change.name, await relatedNames(writer, [change.name])),
      )
    if (change.type === 'unpin') return unpinBuild(writer, change.build)
    const wasFull = node.isFull
    const find = (digest: Digest) =>
      this.live(node.side).flatMap(({ store }) => store.blobs.get(digest) ?? [])[0]
    const download = async (digest: Digest) => {
      while (this.#rng.next() < 0.5) await this.#nextTick.promise
      signal.throwIfAborted()
      const bytes = find(digest)
      if (bytes === undefined) throw new Error('no holder')
      if (String(bytes).includes('"data"')) this.copies.push({ wasFull })
      return bytes
    }
    const peers: PeerContent = {
      has: async (_, digest) => find(digest) !== undefined,
      async *read(_, digest) {
        yield await download(digest)
      },
    }
    const host = hostPlatform(node.architecture)
    const job = { change, spareBytes: spareBytes(node.disk, change.build.maxDiskPercent) }
    await storeBuild(writer, change, host, (transaction) => copyBlobs(job, host, peers, transaction))
  }

  async run(durationMs: number, afterTick: () => void = () => {}): Promise<void> {
    for (const untilMs = this.#nowMs + durationMs; this.#nowMs < untilMs; afterTick()) {
      this.#nowMs += tickMs
      this.#nextTick.resolve()
      this.#nextTick = Promise.withResolvers()
      for (const node of this.nodes)
        node.announced = { marks: node.marks, blobs: new Set(node.store.blobs.keys()) }
      for (const [index, { side, reconciler }] of this.nodes.entries()) {
        if (side === 0 && (this.#nowMs / tickMs + 7 * index) % 30 === 0)
          void reconciler?.declare(this.#configMap)
        void reconciler?.step()
      }
      await turn()
    }
  }

  /** Stores a new image without a name. */
  createImage({ store }: SimulatedNode, architecture: string): Digest {
    const add = (content: object) => {
      const bytes = Buffer.from(JSON.stringify(content))
      const digest = `sha256:${hash('sha256', bytes)}` as Digest
      store.blobs.set(digest, bytes)
      return { mediaType: 'application/octet-stream', digest, size: bytes.length }
    }
    const id = this.architectureOf.size
    const parts = { config: add({ os: 'linux', architecture, id }), layers: [add({ data: id })] }
    const { digest } = add({ schemaVersion: 2, mediaType: mediaTypes.ociManifest, ...parts })
    this.architectureOf.set(digest, architecture)
    return digest
  }

  /** Returns as soon as the entry is declared, like an interrupted plugin. Undefined if the import is refused. */
  import(receiver: SimulatedNode, name: string, architecture: string, copies?: string): Build | undefined {
    const digest = this.createImage(receiver, architecture)
    const nodes = this.live().map(({ name, zone, platform, disk }) => ({
      name,
      zone,
      platform,
      disk,
      entries: [],
      pinned: [],
    }))
    const staged = { name, digest, platforms: [`linux/${architecture}`], sizeBytes: 1000 }
    const skewedMs = this.#nowMs + this.#rng.next() * 600_000
    try {
      const builds = declareBuilds([staged], { copies }, this.#configMap, skewedMs)
      const [holders = []] = placeBuilds(builds, nodes, { copies, staged: receiver.name })
      receiver.store.name(`r.test/staged@${digest}`, digest, { [imageLabels.managed]: 'managed' })
      this.#declare(builds, holders)
      return builds[0]
    } catch (error) {
      if (error instanceof StarlingError) return undefined
      throw error
    }
  }

  remove(name: string): void {
    this.#declare([{ name, revision: nextRevision(name, this.#configMap, this.#nowMs) }], [])
  }

  #declare(entries: readonly Entry[], holders: readonly string[]): void {
    this.#configMap = mergeEntries([...this.#configMap, ...entries])
    for (const { name, reconciler } of this.live())
      void reconciler?.declare(entries, holders.includes(name) ? 'hold' : 'release')
  }

  /** A pod gets the declared build if a live node has it, and otherwise the registry's. CRI replaces the tag's labels. */
  pull(node: SimulatedNode, name: string): void {
    const declared = node.reconciler?.buildOf(name)?.digest
    const source = this.live(node.side).find(({ store }) => store.has(declared))?.store
    const digest = (source && declared) ?? this.createImage(node, node.architecture)
    for (const [part, bytes] of source?.blobs ?? [])
      if (source?.partsOf(digest).includes(part)) node.store.blobs.set(part, bytes)
    for (const as of [name, `${name.replace(/:\w+$/, '')}@${digest}`]) node.store.name(as, digest)
    node.reconciler?.storeChanged()
  }
}
