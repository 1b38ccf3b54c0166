import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { mirrorAccess } from '../../adapters/hosts-toml/mirror-access.ts'
import { imageParts } from '../../base/archive/image-parts.ts'
import { advice } from '../../base/core/advice.ts'
import { retryDelayMs } from '../../base/core/backoff.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { spareBytes } from '../../base/core/disk-space.ts'
import { describeError } from '../../base/core/errors.ts'
import { sourceLabel } from '../../base/core/image-labels.ts'
import type { RequestReport } from '../../base/core/lookup.ts'
import type { Clock, Logger, Metrics, Rng, Service } from '../../base/core/ports.ts'
import { formatReference, parseReference, type Reference } from '../../base/core/reference.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { StateFile } from '../../base/system/state-file.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { limitStreams } from '../copies/disk-guard.ts'
import { contentDisk } from '../copies/disk-watch.ts'
import { localMirror } from '../copies/mirror-client.ts'
import { peerContent, waitingForHolders } from '../copies/peer-content.ts'

const maxLayers = 4096
/**
 * A copy waits until lazy reads have paused for this long, or for `maxWaitMs`, because it would slow down a starting
 * container.
 */
const quietMs = 2000
const maxWaitMs = 10_000
const backoff = { firstMs: 1000, maxMs: 300_000 }
/** The image appears only when its pull ends. After this many attempts without it, the layer is dropped. */
const maxAttemptsWithoutImage = 10

type Layer = Reference & { readonly digest: Digest }

interface Pending {
  readonly layer: Layer
  readonly sinceMs: number
  dueMs: number
  attempts: number
}

export interface LazyCopiesOptions {
  readonly config: () => NodeConfig
  readonly network: () => PeerNetwork | undefined
  readonly clock: Clock
  readonly rng: Rng
  readonly log: Logger
  readonly metrics: Metrics
}

/**
 * Copies the layers of lazily mounted images into containerd's store, one at a time, so that their containers outlive the
 * holders. The queue is saved, because a mounted layer may not be read again before its last holder is gone.
 */
export class LazyCopies implements Service {
  readonly #options: LazyCopiesOptions
  readonly #pending = new Map<Digest, Pending>()
  readonly #file: StateFile<readonly Layer[]>
  readonly #stopped = new AbortController()
  #readMs = Number.NEGATIVE_INFINITY
  /** Reads can arrive before `start`, and must not overwrite the saved queue. */
  #isLoaded = false
  #working: Promise<void> | undefined

  constructor(options: LazyCopiesOptions) {
    this.#options = options
    const format = {
      what: 'lazily mounted layers',
      maxSizeBytes: 4 * 2 ** 20,
      encode: (layers: readonly Layer[]) => JSON.stringify(layers.map(formatReference)),
      decode: (bytes: Buffer) =>
        (JSON.parse(bytes.toString()) as string[])
          .map((name) => parseReference(name))
          .filter((layer): layer is Layer => layer.digest !== undefined),
    }
    this.#file = new StateFile(join(options.config().dataDir, 'lazy-layers.json'), format, options.log)
  }

  async start(): Promise<void> {
    for (const layer of (await this.#file.load()) ?? []) this.#add(layer)
    this.#isLoaded = true
    if (this.#pending.size > 0) this.#changed()
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    await this.#working
    await this.#file.settled()
  }

  requested(report: RequestReport): void {
    const { lazy, source, registry } = report
    if (lazy !== true || source !== 'peer' || registry === undefined) return
    const { transfer, store } = this.#options.config()
    const { repository = '', target: digest = '' } = report.content ?? {}
    if (!transfer.lazyPulls || store.type !== 'containerd' || !isDigest(digest)) return
    this.#readMs = this.#options.clock.monotonicMs()
    this.#add({ registry, repository, tag: undefined, digest })
  }

  #add(layer: Layer): void {
    if (this.#pending.has(layer.digest) || this.#pending.size >= maxLayers) return
    const nowMs = this.#options.clock.monotonicMs()
    this.#pending.set(layer.digest, { layer, sinceMs: nowMs, dueMs: nowMs, attempts: 0 })
    this.#changed()
    this.#working ??= this.#work()
  }

  #changed(): void {
    this.#options.metrics.set('starling_lazy_layers_pending', this.#pending.size)
    if (this.#isLoaded) void this.#file.save(() => [...this.#pending.values()].map(({ layer }) => layer))
  }

  async #work(): Promise<void> {
    const { signal } = this.#stopped
    do {
      await delay(quietMs / 2, undefined, { signal }).catch(() => {})
      for (const pending of this.#pending.values()) {
        const nowMs = this.#options.clock.monotonicMs()
        const isStarting = nowMs - this.#readMs < quietMs && nowMs - pending.sinceMs < maxWaitMs
        if (!signal.aborted && !isStarting && nowMs >= pending.dueMs) await this.#attempt(pending)
      }
    } while (this.#pending.size > 0 && !signal.aborted)
    this.#working = undefined
  }

  async #attempt(pending: Pending): Promise<void> {
    const { clock, rng, log } = this.#options
    const network = this.#options.network()
    if (network?.hasInventory() !== true) return
    try {
      const hasImage = await this.#copy(pending.layer, network)
      if (hasImage || pending.attempts >= maxAttemptsWithoutImage) {
        this.#pending.delete(pending.layer.digest)
        this.#changed()
      }
    } catch (error) {
      if (this.#stopped.signal.aborted) return
      const fields = { layer: formatReference(pending.layer), reason: describeError(error) }
      log.warn(fields, 'cannot copy a lazily mounted layer; its containers still depend on a holder')
    }
    pending.dueMs = clock.monotonicMs() + retryDelayMs(pending.attempts++, backoff, rng)
  }

  /** Returns false if no local image has the layer. */
  async #copy(layer: Layer, { catalog, manifests, control, store }: PeerNetwork): Promise<boolean> {
    const { registry, repository, digest } = layer
    const manifest = catalog.localAncestors(digest).find((ancestor) => ancestor !== digest)
    if (manifest === undefined) return false
    const read = (part: Digest) => manifests.read({ registry, repository, digest: part })
    const missing = (await imageParts(manifest, hostPlatform(), read)).filter(
      (part) => part.kind === 'layer' && !catalog.hasBlob(part.digest),
    )
    const lookUp = (digest: Digest) =>
      control.lookup({ registry, target: { kind: 'digest', repository, digest }, from: 'containerd' })
    // Also queues the image's other missing layers. A snapshotter may skip them without reading them from this mirror, and a
    // holder needs every layer.
    for (const { digest } of missing)
      if (!this.#pending.has(digest) && (await lookUp(digest)).found) this.#add({ ...layer, digest })
    const sizeBytes = missing.find((part) => part.digest === digest)?.sizeBytes
    const source = store.source()
    if (sizeBytes == null || source.kind !== 'containerd') return catalog.hasBlob(digest)
    const answer = await lookUp(digest)
    if (!answer.found) throw new Error(answer.detail)
    const config = this.#options.config()
    const maxPercent = config.transfer.lazyMaxDiskPercent
    const noSpace = () =>
      new Error(
        `the copy would raise the disk usage of ${source.contentPath} above ${maxPercent}%; free disk space or increase ${advice.key('transfer.lazyMaxDiskPercent')}`,
      )
    if (sizeBytes > spareBytes(await contentDisk(source), maxPercent)) throw noSpace()
    const limited = limitStreams(() => contentDisk(source), maxPercent, noSpace)
    using mirror = localMirror(() => mirrorAccess(config), this.#stopped.signal)
    // The queue has its own backoff.
    const peers = peerContent(waitingForHolders(mirror), layer, { patienceMs: 0 })
    const { storeLayer } = await import('../../adapters/stores/containerd/layer-copy.ts')
    const labels = Object.fromEntries([sourceLabel(layer)])
    await storeLayer(source, {
      digest,
      manifest,
      labels,
      bytes: limited(peers.read('blobs', digest, sizeBytes)),
    })
    this.#options.log.info({ layer: formatReference(layer), sizeBytes }, 'copied a lazily mounted layer')
    return true
  }
}
