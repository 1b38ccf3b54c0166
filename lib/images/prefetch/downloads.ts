// Brings the layers of one prefetch at a time from peers into containerd's content store.

import { stat } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { writeBlob } from '../../adapters/stores/containerd/blob-write.ts'
import type { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import { IngestFolder } from '../../adapters/stores/containerd/ingest-folder.ts'
import { criNamespace } from '../../adapters/stores/containerd/timed-pins.ts'
import { blobPath } from '../../adapters/stores/content-folder.ts'
import type { CatalogMark } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { sourceLabel } from '../../base/core/image-labels.ts'
import type { StoredBlob } from '../../base/core/image-writer.ts'
import { type BlobName, isSameBlob } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import { createSpool, type Spool, SpoolState } from '../../base/core/spool.ts'
import { tolerateGarbage } from '../../base/system/memory/heap-growth.ts'
import type { UnfinishedLayers } from '../../mirror/routing/unfinished.ts'
import type { BackgroundReader } from '../copies/background.ts'
import type { DownloadPace } from '../copies/download.ts'
import { pauseWhile } from '../copies/pull-priority.ts'
import type { PrefetchCluster } from './plan/cluster.ts'
import { PeerPulls } from './plan/peer-pulls.ts'
import { DownloadTurn, downloaders, soleDownloader } from './plan/turns.ts'

const pollMs = 100
/** Containerd acknowledges each write, which takes milliseconds on a busy node. */
const writeBytes = 2 ** 20
/** After this wait for a download's turn, the node's other prefetches may run. */
const maxTurnMs = 15_000
/** The store reports a written blob within this time. */
const offerMs = 3000
/** A pull's announcement arrives within this time of its request. */
const announcedMs = 1000
const maxReused = 1024

export interface DownloadSources {
  /** Undefined while the node has no peer network. */
  readonly cluster: () => PrefetchCluster | undefined
  readonly claim: (marks: readonly CatalogMark[]) => void
  readonly openPeers: (build: BlobName, pace: DownloadPace, signal: AbortSignal) => Promise<BackgroundReader>
  /** Containerd's content directory, if it is readable. */
  readonly contentPath: () => string | undefined
  /** A prefetch may stay unused, so it must not cause costs. */
  readonly mayCrossZones: () => boolean
  readonly clock: Clock
}

export interface LayerRequest {
  readonly build: BlobName
  readonly layers: readonly StoredBlob[]
  /** Whether containerd is pulling any image. */
  readonly isPulling: () => boolean
  readonly signal: AbortSignal
}

interface BegunLayer extends BlobName {
  readonly sizeBytes: number
  readonly ref: string
  /** All its data has arrived, and matches its digest. */
  isReceived?: true
}

export class LayerDownloads implements UnfinishedLayers {
  /** Why the current download waits for other nodes. */
  waitReason: string | undefined
  readonly #sources: DownloadSources
  /** The layers that the current prefetch is downloading, or has no turn for yet. */
  #wanted: readonly Digest[] = []
  #turn: DownloadTurn | undefined
  /** The last one is being written. The others stay, because the catalog lists them only a moment after their commit. */
  #begun: BegunLayer[] = []
  /** When a pull has last requested one of the wanted layers. */
  #requestedMs = -Infinity
  /** Unfinished data is unverified. If it is corrupt, the retry of the pull must not get it again. */
  readonly #reused = createLru<Digest, true>(maxReused)

  constructor(sources: DownloadSources) {
    this.#sources = sources
  }

  /** Returns why the download must wait, or undefined once it may start. `release` must follow either way. */
  async awaitTurn({
    build: { registry },
    layers,
    isPulling,
    signal,
  }: LayerRequest): Promise<string | undefined> {
    const { cluster, claim, mayCrossZones, clock } = this.#sources
    const digests = this.#remote(registry, layers)
    const turn = new DownloadTurn(registry, digests)
    this.#wanted = digests
    this.#turn = turn
    if (digests.length === 0) return undefined
    for (const untilMs = clock.monotonicMs() + maxTurnMs; ; await delay(pollMs, undefined, { signal })) {
      const view = cluster()
      const holders = digests.map((digest) => view?.holders(registry, digest))
      if (view === undefined || holders.some((one) => !one?.all)) return 'no peer has all its layers'
      if (!mayCrossZones() && holders.some((one) => !one?.near))
        return 'its layers are only in other zones, and transfer.metered is set'
      // A node that is pulling would only block the others.
      if (isPulling()) return 'containerd is pulling an image'
      const mayStart = turn.step(view, clock.monotonicMs())
      claim(turn.claims())
      this.waitReason = mayStart ? undefined : 'other nodes download it first'
      if (mayStart || clock.monotonicMs() >= untilMs) return this.waitReason
    }
  }

  release(): void {
    this.#wanted = []
    this.#begun = []
    this.waitReason = undefined
    this.#sources.claim([])
  }

  /**
   * Call after `awaitTurn`. Returns why the remaining layers must wait, if they get no further turn.
   * @param onStored `source` is `copy` for a layer of a kept copy, and `pull` for one that a pull has stored meanwhile
   * @throws StarlingError NOT_FOUND, PEER_UNREACHABLE, STORE_UNAVAILABLE, DISK_FULL
   */
  async download(
    request: LayerRequest,
    client: ContainerdClient,
    lease: string,
    onStored: (layer: StoredBlob, source: 'peer' | 'copy' | 'pull') => void,
  ): Promise<string | undefined> {
    const { build, layers, isPulling, signal } = request
    if (layers.length === 0) return undefined
    using _ = tolerateGarbage()
    using peers = await this.#sources.openPeers(build, this.#paceOf(request), signal)
    // As after a pull, the label limits a private layer to its repository.
    const labels = Object.fromEntries([sourceLabel({ ...build, tag: undefined })])
    for (const [index, layer] of layers.entries()) {
      const { digest, sizeBytes } = layer
      if (this.#wanted.includes(digest) && !this.#turn?.covers(digest)) {
        if (this.#turn?.isExclusive) await this.#offered({ ...request, layers: layers.slice(0, index) })
        const obstacle = await this.awaitTurn({ ...request, layers: layers.slice(index) })
        if (obstacle !== undefined) return obstacle
      }
      // A ref that ends in the digest would look like a pull's download.
      const ref = `${lease}-${digest.slice(-16)}`
      await pauseWhile(isPulling, signal)
      const isNew = !(await client.contentInfo(criNamespace, digest))
      if (isNew) {
        const begun: BegunLayer = { ...build, digest, sizeBytes, ref }
        this.#begun.push(begun)
        // Only the mirror decides whether this repository may have a blob, so even a kept one is read through it.
        async function* data() {
          yield* peers.read('blobs', digest, sizeBytes)
          begun.isReceived = true
        }
        const place = { namespace: criNamespace, lease, ref }
        await writeBlob(client, place, data(), labels, { chunkBytes: writeBytes, digest })
      }
      onStored(layer, !isNew ? 'pull' : this.#wanted.includes(digest) ? 'peer' : 'copy')
    }
    await this.#offered(request)
    return undefined
  }

  /** A turn ends only when peers can see the new holder, or another node would cross the zones too. */
  async #offered({ build, layers, signal }: LayerRequest): Promise<void> {
    const { clock } = this.#sources
    const untilMs = clock.monotonicMs() + offerMs
    while (this.#remote(build.registry, layers).length > 0 && clock.monotonicMs() < untilMs)
      await delay(pollMs / 4, undefined, { signal })
  }

  #paceOf({ build: { registry }, isPulling, signal }: LayerRequest): DownloadPace {
    const { cluster, claim, clock } = this.#sources
    let peerPulls = new PeerPulls()
    const mustPause = () => {
      // That pull needs the same layers, so no turn may overlap it.
      if (clock.monotonicMs() - this.#requestedMs < announcedMs) {
        peerPulls = new PeerPulls()
        return true
      }
      const [view, digest] = [cluster(), this.#begun.at(-1)?.digest]
      claim(this.#turn?.claims((one) => view?.offers(registry, one) === true) ?? [])
      const yields =
        view &&
        digest &&
        !view.offers(registry, digest) &&
        peerPulls.mustPause(view, registry, view.holders(registry, digest).near === 0, clock.monotonicMs())
      this.waitReason = yields ? 'another node is pulling an image' : undefined
      return yields || isPulling()
    }
    return { mustPause, before: () => pauseWhile(mustPause, signal) }
  }

  #remote(registry: string, layers: readonly StoredBlob[]): Digest[] {
    const cluster = this.#sources.cluster()
    return layers.flatMap(({ digest }) => (cluster?.offers(registry, digest) ? [] : digest))
  }

  /** Whether a peer in this zone is downloading one of the blobs for its prefetch. */
  isClaimed(registry: string, digests: readonly Digest[]): boolean {
    const view = this.#sources.cluster()
    return digests.some((digest) => view && downloaders(view, registry, digest).length > 0)
  }

  sourceOf(blob: BlobName, includesPeers: boolean): PeerId | undefined {
    const view = this.#reused.has(blob.digest) ? undefined : this.#sources.cluster()
    if (view === undefined) return undefined
    let source = this.#named(blob) && view.self
    if (includesPeers) source ??= soleDownloader(view, blob.registry, blob.digest)
    if (source !== undefined) this.#reused.set(blob.digest, true)
    return source as PeerId | undefined
  }

  async spoolOf(blob: BlobName): Promise<Spool | undefined> {
    if (this.#wanted.includes(blob.digest)) this.#requestedMs = this.#sources.clock.monotonicMs()
    const [layer, contentPath] = [this.#named(blob), this.#sources.contentPath()]
    if (layer === undefined || contentPath === undefined) return undefined
    const ingest = await new IngestFolder(contentPath).dataPath(layer.ref).catch(() => undefined)
    // Unless a peer has served the layer, a committed file may belong to another repository.
    for (const path of [ingest, layer.isReceived && blobPath(contentPath, layer.digest)]) {
      const file = path && (await stat(path).catch(() => undefined))
      if (!file) continue
      const state = new SpoolState(
        createSpool({ digest: layer.digest, sizeBytes: layer.sizeBytes, start: 0, path }),
      )
      state.end = file.size
      state.phase = 'stopped'
      return state.spool
    }
    return undefined
  }

  /** A peer has authorized the data only for the repository of the prefetch. */
  #named(blob: BlobName): BegunLayer | undefined {
    return this.#begun.find((one) => isSameBlob(one, blob))
  }
}
