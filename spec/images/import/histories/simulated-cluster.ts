// Runs the real reconciler, placement and store operations in virtual time. Announcements, downloads and the ConfigMap are delayed.

import { hash } from 'node:crypto'
import { setImmediate as turn } from 'node:timers/promises'
import { type Build, type Entry, mergeEntries } from '../../../../lib/base/archive/import-entries.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { StarlingError } from '../../../../lib/base/core/errors.ts'
import { imageLabels } from '../../../../lib/base/core/image-labels.ts'
import type { Labels } from '../../../../lib/base/core/image-writer.ts'
import { mediaTypes } from '../../../../lib/base/core/media-types.ts'
import type { Logger, Rng } from '../../../../lib/base/core/ports.ts'
import { hostPlatform } from '../../../../lib/base/system/host-platform.ts'
import type { PeerContent } from '../../../../lib/images/copies/peer-content.ts'
import { bundledTags } from '../../../../lib/images/import/bundled-tags.ts'
import { readBuildContent } from '../../../../lib/images/import/cluster/build-blobs.ts'
import { copyBlobs } from '../../../../lib/images/import/cluster/fetch.ts'
import { OutdatedContainers } from '../../../../lib/images/import/cluster/outdated-containers.ts'
import { importsIn, storeBuild, unpinBuild } from '../../../../lib/images/import/cluster/pins.ts'
import { ImportReconciler } from '../../../../lib/images/import/cluster/reconciler.ts'
import { type ImportCluster, markText } from '../../../../lib/images/import/desired/copies.ts'
import {
  declareBuilds,
  missingEntries,
  nextRevision,
  placeBuilds,
  withoutStaged,
} from '../../../../lib/images/import/desired/placement.ts'
import type { Change } from '../../../../lib/images/import/desired/plan.ts'
import { stagedTag } from '../../../../lib/images/import/name-plan.ts'
import { removeNames } from '../../../../lib/images/import/remove.ts'
import type { MemoryStore } from './memory-store.ts'
import { layerBytes, SimulatedNode } from './simulated-node.ts'

const tickMs = 2000
const log: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => log }

/** The last thing that the plugin does before it is killed: declare the entries on one node, or write the ConfigMap. */
export type Interruption = 'declared' | 'recorded'

export interface ImportOptions {
  readonly copies?: string | undefined
  readonly interruption?: Interruption | undefined
  /** The archive has the configuration of this build, in another manifest. */
  readonly like?: { readonly store: MemoryStore; readonly digest: Digest }
}

export class SimulatedCluster {
  readonly nodes: SimulatedNode[]
  readonly architectureOf = new Map<Digest, string>()
  /** The layers that nodes have copied, and whether the disk was above the limit although the node lacked the tag. */
  readonly copies: { readonly exceedsLimit: boolean }[] = []
  configMap: readonly Entry[] = []
  /** The error of the last import. */
  refusal: StarlingError | undefined
  readonly #rng: Rng
  #replaced = 0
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
      readManifest: async (_, digest) => this.#find(node, digest),
      list: async () => importsIn(await store.writer.images()),
      apply: (change, signal) => this.#apply(node, change, signal),
      announce(marks) {
        node.marks = new Set(marks.map(markText))
      },
      async save(state) {
        node.saved = state
      },
    })
    node.outdated = new OutdatedContainers({
      host: hostPlatform(node.architecture),
      list: async () => node.containers,
      buildOf: (name) => node.reconciler?.buildOf(name),
      readManifest: async (_, digest) => this.#find(node, digest),
    })
    // A node that is cut off from the API server learns nothing new.
    void node.reconciler.restore(node.saved, node.side === 0 ? this.configMap : node.saved.entries)
  }

  /** The distribution loads its bundles, and the kubelet starts a pod before Starling runs. */
  reboot(node: SimulatedNode, name: string): void {
    node.stop()
    node.distribution.start(node.store)
    node.run(name)
    this.start(node)
  }

  /** Puts an empty node with another name in a node's place. The old one never returns. */
  replace(node: SimulatedNode): void {
    node.wipe()
    node.name = `new-${++this.#replaced}`
    this.start(node)
  }

  #find({ side }: SimulatedNode, digest: Digest): Uint8Array | undefined {
    return this.live(side).flatMap(({ store }) => store.blobs.get(digest) ?? [])[0]
  }

  #factsOf(self: SimulatedNode): ImportCluster {
    const live = this.live(self.side)
    const peers = live.filter((node) => node !== self)
    return {
      self,
      peers,
      hasAbsentNodes: live.length < this.nodes.length + this.#replaced,
      holders: (_, digests) =>
        live.flatMap((node) =>
          digests.every((one) => (node === self ? node.store : node.announced).blobs.has(one))
            ? node.name
            : [],
        ),
      tagged: (name) =>
        live.flatMap((node) => {
          const digest = node.store.images.get(name)?.target
          return digest === undefined ? [] : { node: node.name, digest }
        }),
      isStored: (digest) => self.store.blobs.has(digest),
      marked(mark) {
        const text = markText(mark)
        return peers.filter(({ announced }) => announced.marks.has(text))
      },
      isDamaged: ({ digest }) => !self.store.has(digest),
    }
  }

  async #apply(node: SimulatedNode, change: Change, signal: AbortSignal): Promise<void> {
    const { writer } = node.store
    const host = hostPlatform(node.architecture)
    if (change.type === 'remove') return void (await removeNames(writer, change.name, change))
    if (change.type === 'unpin') return unpinBuild(writer, change.build)
    const { disk } = node
    const exceedsLimit =
      disk.freeBytes - layerBytes < 0.2 * disk.sizeBytes && !node.store.images.has(change.build.name)
    const find = (digest: Digest) => this.#find(node, digest)
    const download = async (digest: Digest) => {
      while (this.#rng.next() < 0.5) await this.#nextTick.promise
      signal.throwIfAborted()
      const bytes = find(digest)
      if (bytes === undefined) throw new Error('no holder')
      if (String(bytes).includes('"data"')) this.copies.push({ exceedsLimit })
      return bytes
    }
    const peers: PeerContent = {
      has: async (_, digest) => find(digest) !== undefined,
      async *read(_, digest) {
        yield await download(digest)
      },
    }
    const job = { change, disk }
    await storeBuild(writer, change, host, (transaction) => copyBlobs(job, host, peers, transaction))
  }

  async run(durationMs: number, afterTick: () => void = () => {}): Promise<void> {
    for (const untilMs = this.#nowMs + durationMs; this.#nowMs < untilMs; afterTick()) {
      this.#nowMs += tickMs
      this.#nextTick.resolve()
      this.#nextTick = Promise.withResolvers()
      for (const node of this.nodes)
        node.announced = { marks: node.marks, blobs: new Set(node.store.blobs.keys()) }
      for (const [index, { side, reconciler, outdated }] of this.nodes.entries()) {
        if (side === 0 && (this.#nowMs / tickMs + 7 * index) % 30 === 0)
          void reconciler?.record(this.configMap)
        void reconciler?.step()
        if (this.#nowMs % 10_000 === 0) void outdated?.check()
      }
      await turn()
    }
  }

  /** Stores a new image without a name. Every second image has the same base layer. */
  createImage({ store }: SimulatedNode, architecture: string, like?: ImportOptions['like']): Digest {
    const add = (content: object) => {
      const bytes = Buffer.from(JSON.stringify(content))
      const digest = `sha256:${hash('sha256', bytes)}` as Digest
      store.blobs.set(digest, bytes)
      return { mediaType: 'application/octet-stream', digest, size: bytes.length }
    }
    const id = this.architectureOf.size
    const padding = 'x'.repeat(layerBytes)
    const layers = [...(id % 2 === 0 ? [add({ base: padding })] : []), add({ data: id, padding })]
    const config = like && JSON.parse(String(like.store.blobs.get(like.store.idOf(like.digest))))
    const parts = { config: add(config ?? { os: 'linux', architecture, id }), layers }
    const { digest } = add({ schemaVersion: 2, mediaType: mediaTypes.ociManifest, ...parts })
    this.architectureOf.set(digest, architecture)
    return digest
  }

  /** Imports a bundle, and returns as soon as its entries are declared. The result is empty if the import is refused. */
  async import(
    receiver: SimulatedNode,
    names: readonly string[],
    architecture: string,
    { copies, interruption, like }: ImportOptions = {},
  ): Promise<Build[]> {
    const { store } = receiver
    const before = new Set(store.blobs.keys())
    const staged = names.map((name) => {
      const digest = this.createImage(receiver, architecture, like)
      const tag = name.replace(/:\w+$/, `:${stagedTag(name, digest.slice(-8))}@${digest}`)
      store.name(tag, digest, { [imageLabels.managed]: 'managed' })
      return { name, tag, digest, platforms: [`linux/${architecture}`], sizeBytes: 2.5 * layerBytes }
    })
    const nodes = await Array.fromAsync(this.live(), async (node) => {
      const { name, zone, platform, disk, reconciler } = node
      const pinned = reconciler?.pins().map(({ digest }) => digest) ?? []
      const bundled = await bundledTags(node.store.writer, names, hostPlatform(node.architecture))
      return { name, zone, platform, disk, entries: reconciler?.entries() ?? [], pinned, bundled }
    })
    this.refusal = undefined
    const skewedMs = this.#nowMs + this.#rng.next() * 600_000
    const facts = this.#factsOf(receiver)
    try {
      const declared = declareBuilds(staged, { copies }, this.configMap, skewedMs)
      const builds = await Array.fromAsync(declared, async (build) => {
        const { blobs = [] } = (await readBuildContent(build, store.writer.readSmall)) ?? {}
        return {
          build,
          blobs: blobs.map((blob) => ({ ...blob, holders: facts.holders(build, [blob.digest]) })),
          tagged: facts.tagged(build.name).map(({ node }) => node),
        }
      })
      const fresh = new Set(store.blobs.keys()).difference(before)
      const surveyed = withoutStaged({ builds, nodes }, receiver.name, fresh)
      const holders = placeBuilds(surveyed.builds, surveyed.nodes, { copies, staged: receiver.name })
      for (const [index, build] of declared.entries())
        for (const { name, reconciler } of interruption === undefined ? this.live() : [receiver])
          void reconciler?.declare([build], holders[index]?.includes(name) ? 'hold' : 'release')
      if (interruption !== 'declared') this.#record(declared)
      return declared
    } catch (error) {
      if (!(error instanceof StarlingError)) throw error
      this.refusal = error
      store.remove(staged.map(({ tag }) => tag))
      return []
    }
  }

  /** @param reached the nodes that the plugin contacts */
  remove(name: string, keepsImage = false, reached = this.live()): void {
    const revision = nextRevision(name, this.configMap, this.#nowMs)
    const removal = { name, revision, ...(keepsImage && { keepsImage }) }
    for (const { reconciler } of reached) void reconciler?.remove(removal, [])
    this.#record([removal])
  }

  /** `import --repair` */
  repair(): void {
    const known = this.live().flatMap(({ reconciler }) => reconciler?.unrecorded() ?? [])
    this.#record(missingEntries(this.configMap, known))
  }

  #record(entries: readonly Entry[]): void {
    this.configMap = mergeEntries([...this.configMap, ...entries])
  }

  /** A pod gets the declared build if a live node has it, and otherwise the registry's. CRI replaces the tag's labels. */
  pull(node: SimulatedNode, name: string, labels: Labels = {}): void {
    const declared = node.reconciler?.buildOf(name)?.digest
    const source = this.live(node.side).find(({ store }) => store.has(declared))?.store
    const digest = (source && declared) ?? this.createImage(node, node.architecture)
    for (const [part, bytes] of source?.blobs ?? [])
      if (source?.partsOf(digest).includes(part)) node.store.blobs.set(part, bytes)
    for (const as of [name, `${name.replace(/:\w+$/, '')}@${digest}`]) node.store.name(as, digest, labels)
    node.reconciler?.storeChanged()
  }
}
