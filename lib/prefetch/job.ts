// One build's way into containerd: its lease, its blobs and its snapshots. It writes no image, manifest or configuration, so the
// kubelet still pulls, and the registry still authorizes that.

import { hash } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { PeerContent } from '../copies/peer-content.ts'
import { estimateDiskBytes } from '../copies/plan/disk-space.ts'
import type { CatalogMark } from '../core/cluster.ts'
import type { Digest } from '../core/digest.ts'
import { sourceLabel } from '../core/image-labels.ts'
import type { BlobName } from '../core/lookup.ts'
import type { PrefetchView } from '../core/ops-view.ts'
import type { Clock } from '../core/ports.ts'
import { formatSize } from '../core/units.ts'
import { writeBlob } from '../stores/containerd/blob-write.ts'
import type { ContainerdClient } from '../stores/containerd/client.ts'
import { leasePrefetch } from '../stores/containerd/prefetch-leases.ts'
import { type ChainedLayer, Snapshots, unpackObstacle } from '../stores/containerd/snapshots.ts'
import { criNamespace } from '../stores/containerd/timed-pins.ts'
import { hostPlatform } from '../system/host-platform.ts'
import type { PrefetchCluster } from './plan/cluster.ts'
import { chainedLayers } from './plan/layers.ts'
import type { WantedBuild } from './plan/planner.ts'
import { DownloadTurn } from './plan/turns.ts'
import type { PullYield } from './pull-yield.ts'

const pollMs = 100
/** Each write waits for containerd's acknowledgement, which takes milliseconds on a busy node. */
const writeBytes = 2 ** 20
/** After this wait for a download's turn, the node's other prefetches may run. */
const maxTurnMs = 15_000
/** The store reports a written blob within this time. */
const offerMs = 3000
/** A lease is replaced once the update's progress would extend it by this much. */
const renewalMs = 240_000

export interface JobSources {
  /** Undefined while the node has no peer network. */
  readonly cluster: () => PrefetchCluster | undefined
  readonly claim: (marks: readonly CatalogMark[]) => void
  /** The manifest for this node's platform, and its configuration. Undefined while no node serves them. */
  readonly readImage: (build: BlobName) => Promise<readonly [Uint8Array, Uint8Array] | undefined>
  /** @param before is awaited ahead of each piece of a blob */
  readonly openPeers: (
    build: BlobName,
    before: () => Promise<void>,
    signal: AbortSignal,
  ) => Promise<Pick<PeerContent, 'read'> & Disposable>
  /** The bytes that may be written to the image disk. Undefined if the node cannot measure it. */
  readonly spareBytes: () => Promise<number | undefined>
  /** A download across zones shares their link with the pulls of other nodes, which cannot use its unfinished layer. */
  readonly mayCrossZones: () => boolean
  /** Whether an image on this node needs a blob. */
  readonly isInImage: (registry: string, digest: Digest) => boolean
  readonly clock: Clock
}

export const jobIdOf = ({ registry, repository, digest, snapshotter }: WantedBuild) =>
  hash('sha256', `${snapshotter} ${registry}/${repository}@${digest}`).slice(0, 24)

export class PrefetchJob {
  readonly id: string
  wanted: WantedBuild
  state: PrefetchView['state'] = 'waiting'
  reason: string | undefined
  /** The size of the blobs and snapshots that it has written or taken over. */
  writtenBytes = 0
  /** Whether containerd may have a lease of it. */
  isLeased = false
  readonly #sources: JobSources
  #layers: readonly ChainedLayer[] | undefined
  #unpackedBytes = 0
  #lease: { readonly name: string; readonly untilMs: number } | undefined

  constructor(wanted: WantedBuild, sources: JobSources) {
    this.id = jobIdOf(wanted)
    this.wanted = wanted
    this.#sources = sources
  }

  get reference(): string {
    const { registry, repository, digest } = this.wanted
    return `${registry}/${repository}@${digest}`
  }

  get hasWork(): boolean {
    // A private image goes only to a node on which its workload is running.
    if (!this.wanted.mayStart && this.writtenBytes === 0) return false
    return this.state === 'ready' ? this.#needsLease() : this.state !== 'skipped'
  }

  #needsLease(): boolean {
    return this.#lease === undefined || this.wanted.untilMs - this.#lease.untilMs >= renewalMs
  }

  view(): PrefetchView {
    const { reference, state, reason, wanted } = this
    const sizeBytes = this.#layers ? sizeOf(this.#layers) : null
    const progress = { bytes: this.#unpackedBytes, sizeBytes }
    return { reference, workload: wanted.workload, state, ...(reason && { reason }), ...progress }
  }

  set(state: PrefetchView['state'], reason?: string): void {
    this.state = state
    this.reason = reason
  }

  /** Call after a failure, which may have been the loss of the lease. */
  failed(reason: string): void {
    this.#lease = undefined
    this.set('waiting', reason)
  }

  /**
   * Continues from the state of the store. It ends `ready`, `skipped`, or `waiting` if it should be repeated.
   * @throws StarlingError NOT_FOUND, PEER_UNREACHABLE, STORE_UNAVAILABLE, STORE_INVALID, DISK_FULL
   */
  async run(client: ContainerdClient, pulls: PullYield, signal: AbortSignal): Promise<void> {
    const { snapshotter } = this.wanted
    if (this.#layers === undefined) {
      const obstacle = unpackObstacle(await client.version(), snapshotter)
      if (obstacle !== undefined) return this.set('skipped', obstacle)
      const image = await this.#sources.readImage(this.wanted)
      if (image === undefined) return this.set('waiting', 'no peer has the image for this platform')
      this.#layers = chainedLayers(...image, hostPlatform())
      if (this.#layers === undefined) return this.set('skipped', 'it is no ordinary image for this platform')
    }
    const layers = this.#layers
    if ((await this.#sources.spareBytes()) === 0) return this.set('waiting', 'the disk is too full')
    const lease = await this.#hold(client, layers)
    const snapshots = new Snapshots(client, snapshotter)
    const [packed, missing] = [[] as ChainedLayer[], new Map<Digest, ChainedLayer>()]
    for (const layer of layers) {
      if (await snapshots.has(layer.chainId)) continue
      packed.push(layer)
      if (!(await client.contentInfo(criNamespace, layer.digest))) missing.set(layer.digest, layer)
    }
    if (this.writtenBytes === 0)
      this.writtenBytes = await this.#earlierBytes(client, snapshots, layers, packed)
    this.#unpackedBytes = sizeOf(layers) - sizeOf(packed)
    const blobs = [...missing.values()]
    using claimed = new DisposableStack()
    claimed.defer(() => this.#sources.claim([]))
    const obstacle =
      (await this.#spaceObstacle(blobs, packed)) ??
      (await this.#awaitTurn(this.#remote(blobs), pulls, signal))
    if (obstacle !== undefined) return this.set('waiting', obstacle)

    // Each layer is unpacked while the later ones arrive. The first failure stops both.
    const failure = new AbortController()
    const both = AbortSignal.any([signal, failure.signal])
    const unpack = async () => {
      for (const layer of packed) {
        while (missing.has(layer.digest)) await delay(pollMs / 4, undefined, { signal: both })
        this.set('unpacking')
        await pulls.run((step) => snapshots.unpack(layer, lease, step), both)
        this.#unpackedBytes += layer.sizeBytes
        const snapshotBytes = await snapshots.sizeBytes(layer.chainId)
        this.writtenBytes += snapshotBytes
      }
    }
    if (blobs.length > 0) this.set('downloading')
    const download = this.#download(client, lease, missing, pulls, both).finally(() => claimed.dispose())
    await Promise.all([download, unpack()].map((work) => work.catch((error) => failure.abort(error))))
    failure.signal.throwIfAborted()
    this.set('ready')
  }

  /** Leases the layers before anything relies on them, because the kubelet may collect the image that shares some. */
  async #hold(client: ContainerdClient, layers: readonly ChainedLayer[]): Promise<string> {
    if (this.#lease === undefined || this.#needsLease()) {
      const { untilMs, snapshotter } = this.wanted
      this.isLeased = true
      const resources = layers.flatMap(({ digest, chainId }) => [
        { id: digest, type: 'content' } as const,
        { id: chainId, type: `snapshots/${snapshotter}` } as const,
      ])
      this.#lease = { name: await leasePrefetch(client, this.id, untilMs, resources), untilMs }
    }
    return this.#lease.name
  }

  /** The size of the data that an earlier process has prefetched: the stored layers that belong to no image. */
  async #earlierBytes(
    client: ContainerdClient,
    snapshots: Snapshots,
    layers: readonly ChainedLayer[],
    packed: readonly ChainedLayer[],
  ): Promise<number> {
    let bytes = 0
    for (const layer of layers) {
      if (this.#sources.isInImage(this.wanted.registry, layer.digest)) continue
      if (!(await client.contentInfo(criNamespace, layer.digest))) continue
      bytes += layer.sizeBytes + (packed.includes(layer) ? 0 : await snapshots.sizeBytes(layer.chainId))
    }
    return bytes
  }

  async #spaceObstacle(missing: readonly ChainedLayer[], packed: readonly ChainedLayer[]) {
    if (packed.length === 0) return undefined
    const neededBytes = estimateDiskBytes(sizeOf(missing), sizeOf(packed))
    const spareBytes = await this.#sources.spareBytes()
    if (spareBytes === undefined) return 'the node cannot measure its image disk'
    return neededBytes <= spareBytes ? undefined : `the disk cannot spare ${formatSize(neededBytes)}`
  }

  #remote(layers: readonly ChainedLayer[]): Digest[] {
    const cluster = this.#sources.cluster()
    return layers.flatMap(({ digest }) => (cluster?.offers(this.wanted.registry, digest) ? [] : digest))
  }

  /** Removes each layer from `missing` once it is stored. */
  async #download(
    client: ContainerdClient,
    lease: string,
    missing: Map<Digest, ChainedLayer>,
    pulls: PullYield,
    signal: AbortSignal,
  ): Promise<void> {
    if (missing.size === 0) return
    const { openPeers, clock } = this.#sources
    const layers = [...missing.values()]
    using peers = await openPeers(this.wanted, () => pulls.turn(signal), signal)
    // As after a pull, the label limits a private layer to its repository.
    const labels = Object.fromEntries([sourceLabel({ ...this.wanted, tag: undefined })])
    for (const { digest, sizeBytes } of layers) {
      // A ref that ends in the digest would look like a pull's download.
      const place = { namespace: criNamespace, lease, ref: `${lease}-${digest.slice(-16)}` }
      await pulls.turn(signal)
      if (!(await client.contentInfo(criNamespace, digest))) {
        // Only the mirror decides whether this repository may have a blob, so even a kept one is read through it.
        await writeBlob(client, place, peers.read('blobs', digest, sizeBytes), labels, writeBytes)
        this.writtenBytes += sizeBytes
      }
      missing.delete(digest)
    }
    // The claim ends only when peers can see the new holder, or another node would cross the zones too.
    const untilMs = clock.monotonicMs() + offerMs
    while (this.#remote(layers).length > 0 && clock.monotonicMs() < untilMs)
      await delay(pollMs / 4, undefined, { signal })
  }

  /** Returns why the download must wait, or undefined once it may start. */
  async #awaitTurn(digests: readonly Digest[], pulls: PullYield, signal: AbortSignal) {
    const { cluster, claim, mayCrossZones, clock } = this.#sources
    const { registry } = this.wanted
    if (digests.length === 0) return undefined
    const turn = new DownloadTurn(registry, digests)
    await pulls.turn(signal)
    for (const untilMs = clock.monotonicMs() + maxTurnMs; ; await delay(pollMs, undefined, { signal })) {
      const view = cluster()
      const holders = digests.map((digest) => view?.holders(registry, digest))
      if (view === undefined || holders.some((one) => !one?.all)) return 'no peer has all its layers'
      if (!mayCrossZones() && holders.some((one) => !one?.near)) return 'its layers are only in other zones'
      const mayStart = turn.step(view, clock.monotonicMs())
      claim(turn.claims())
      if (mayStart) return undefined
      this.set('waiting', 'other nodes download it first')
      if (clock.monotonicMs() >= untilMs) return this.reason
    }
  }
}

const sizeOf = (layers: readonly ChainedLayer[]) => layers.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
