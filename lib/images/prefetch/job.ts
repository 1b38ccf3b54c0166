// One build's way into containerd: its lease, its blobs and its snapshots. It writes no image, manifest or configuration, so the
// kubelet still pulls, and the registry still authorizes that.

import { hash } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import { leasePrefetch } from '../../adapters/stores/containerd/prefetch-leases.ts'
import { type ChainedLayer, Snapshots, unpackObstacle } from '../../adapters/stores/containerd/snapshots.ts'
import { criNamespace } from '../../adapters/stores/containerd/timed-pins.ts'
import type { Digest } from '../../base/core/digest.ts'
import { estimateDiskBytes } from '../../base/core/disk-space.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import type { PrefetchView } from '../../base/core/ops-view.ts'
import { formatSize } from '../../base/core/units.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { pauseWhile, runBetweenPulls } from '../copies/pull-priority.ts'
import type { LayerDownloads } from './downloads.ts'
import { chainedLayers } from './plan/layers.ts'
import type { WantedBuild } from './plan/planner.ts'

const pollMs = 25
/** A lease is replaced once the update's progress would extend it by this much. */
const renewalMs = 240_000

export interface JobSources {
  readonly downloads: LayerDownloads
  /** The manifest for this node's platform, and its configuration. Undefined while no node serves them. */
  readonly readImage: (build: BlobName) => Promise<readonly [Uint8Array, Uint8Array] | undefined>
  /** The bytes that may be written to the fuller one of the image disks. Undefined if the node cannot measure them. */
  readonly spareBytes: () => Promise<number | undefined>
  /** Whether an image on this node needs a blob. */
  readonly isInImage: (registry: string, digest: Digest) => boolean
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
  /** The size of the blobs among them that came from peers. */
  downloadedBytes = 0
  /** The layers that had no snapshot when it last began to run. */
  packed: readonly ChainedLayer[] = []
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
  async run(client: ContainerdClient, isPulling: () => boolean, signal: AbortSignal): Promise<void> {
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
    this.packed = packed
    if (this.writtenBytes === 0) await this.#countEarlierData(client, snapshots, layers)
    this.#unpackedBytes = sizeOf(layers) - sizeOf(packed)
    const blobs = [...missing.values()]
    const { downloads } = this.#sources
    using claimed = new DisposableStack()
    claimed.defer(() => downloads.release())
    const failure = new AbortController()
    const both = AbortSignal.any([signal, failure.signal])
    const request = { build: this.wanted, layers: blobs, isPulling, signal: both }
    if (blobs.length > 0) await pauseWhile(isPulling, signal)
    let obstacle = (await this.#spaceObstacle(blobs, packed)) ?? (await downloads.awaitTurn(request))
    if (obstacle !== undefined) return this.set('waiting', obstacle)

    // Each layer is unpacked while the later ones arrive. The first failure stops both.
    const unpack = async () => {
      for (const layer of packed) {
        this.set('downloading')
        for (; missing.has(layer.digest); await delay(pollMs, undefined, { signal: both }))
          if (obstacle !== undefined) return
        this.set('unpacking')
        await runBetweenPulls((step) => snapshots.unpack(layer, lease, step), isPulling, both)
        this.#unpackedBytes += layer.sizeBytes
        const snapshotBytes = await snapshots.sizeBytes(layer.chainId)
        this.writtenBytes += snapshotBytes
      }
    }
    const download = async () => {
      using _ = claimed
      obstacle = await downloads.download(request, client, lease, ({ digest, sizeBytes }, source) => {
        if (source !== 'pull') this.writtenBytes += sizeBytes
        if (source === 'peer') this.downloadedBytes += sizeBytes
        missing.delete(digest)
      })
    }
    await Promise.all([download(), unpack()].map((work) => work.catch((error) => failure.abort(error))))
    failure.signal.throwIfAborted()
    this.set(obstacle === undefined ? 'ready' : 'waiting', obstacle)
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

  /** Counts the data that an earlier process has prefetched: the stored layers that belong to no image. */
  async #countEarlierData(client: ContainerdClient, snapshots: Snapshots, layers: readonly ChainedLayer[]) {
    let [blobBytes, snapshotBytes] = [0, 0]
    for (const layer of layers) {
      if (this.#sources.isInImage(this.wanted.registry, layer.digest)) continue
      if (!(await client.contentInfo(criNamespace, layer.digest))) continue
      blobBytes += layer.sizeBytes
      if (!this.packed.includes(layer)) snapshotBytes += await snapshots.sizeBytes(layer.chainId)
    }
    this.downloadedBytes = blobBytes
    this.writtenBytes = blobBytes + snapshotBytes
  }

  async #spaceObstacle(missing: readonly ChainedLayer[], packed: readonly ChainedLayer[]) {
    if (packed.length === 0) return undefined
    const neededBytes = estimateDiskBytes(sizeOf(missing), sizeOf(packed))
    const spareBytes = await this.#sources.spareBytes()
    if (spareBytes === undefined) return 'the node cannot measure its image disk'
    return neededBytes <= spareBytes ? undefined : `the disk cannot spare ${formatSize(neededBytes)}`
  }
}

const sizeOf = (layers: readonly ChainedLayer[]) => layers.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
