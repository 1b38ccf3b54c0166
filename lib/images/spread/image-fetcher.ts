// Brings one image of a pre-pull order into this node's store.

import { setTimeout as delay } from 'node:timers/promises'
import type { Digest } from '../../base/core/digest.ts'
import type { DiskUsage } from '../../base/core/disk-space.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { Reference } from '../../base/core/reference.ts'
import type { ImagePuller, SpreadItem, SpreadItemState, SpreadOrder } from '../../base/core/spread.ts'
import { isDiskFull, watchingDisks } from '../copies/disk-guard.ts'
import { checkDiskSpace, checkImport } from './plan/refusals.ts'
import { explainPullError, type PulledImage, pullCurrentTag, type SpreadUpstream } from './upstream.ts'

const checkIntervalMs = 300
/** Pulls can fail transiently, for example when the serving peer leaves. */
const maxAttempts = 5
const retryMs = 500
/**
 * How long to wait for the resolving node to announce the manifest. An earlier pull would go to the registry, which may need credentials
 * that only the resolving node has.
 */
const announcedMs = 3_000

/** The stored and total bytes of an image for this node's platform. */
export interface Measured {
  readonly bytes: number
  readonly sizeBytes: number
}

export interface ImageFetcherOptions {
  /** The first manifest of the repository that containerd requested from the mirror after the Unix time `sinceMs`. */
  readonly requestedRoot: (reference: Reference, sinceMs: number) => Digest | undefined
  /** Returns undefined while no node serves the manifest. */
  readonly measure: (reference: Reference, digest: Digest) => Promise<Measured | undefined>
  /** The file systems that store images, or undefined if they are unknown. */
  readonly disk: () => Promise<DiskUsage | undefined>
  readonly upstream: SpreadUpstream
  /** The digest to which an import points a name on this node. */
  readonly importedDigest: (name: string) => Promise<Digest | undefined>
  readonly clock: Clock
}

export interface SpreadTask {
  readonly reference: Reference
  /** From the latest version of the order. */
  item: SpreadItem
  state: SpreadItemState
  digest: Digest | undefined
  measured: Measured | undefined
  reason: string | undefined
  warning?: string | undefined
  /** Cancels the pull. */
  stop: AbortController
}

export class ImageFetcher {
  readonly #options: ImageFetcherOptions

  constructor(options: ImageFetcherOptions) {
    this.#options = options
  }

  /** Stores the image. If it does not fit on the disks, nothing of it remains. */
  async fetch(task: SpreadTask, order: SpreadOrder, puller: ImagePuller): Promise<void> {
    const undo = await puller.prepareUndo?.(task.reference)
    try {
      await watchingDisks(this.#options.disk, order.maxDiskPercent, async (full) => {
        const signal = AbortSignal.any([task.stop.signal, full])
        const { digest, warning } = await this.#pull(task, order, puller, signal)
        task.digest = digest
        task.warning = warning
        task.measured = await this.#options.measure(task.reference, digest)
        if (order.complete === true) await this.#fetchSkippedLayers(task, digest, puller, signal)
      })
    } catch (cause) {
      if (!isDiskFull(cause)) throw cause
      await undo?.(task.digest)
      throw new Error(`${describeError(cause)}; free disk space or increase --max-disk`, { cause })
    }
  }

  /**
   * Containerd does not download a layer whose snapshot exists or is mounted lazily, but a node needs every blob to serve
   * the image. The copy from peers comes first, because it needs no authorization by the registry.
   */
  async #fetchSkippedLayers(
    task: SpreadTask,
    digest: Digest,
    puller: ImagePuller,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#untilAnnounced(task, digest)
    for (const fetch of [puller.copy, puller.fetchLayers]) {
      if (task.measured === undefined || task.measured.bytes >= task.measured.sizeBytes) return
      if (fetch === undefined) continue
      signal.throwIfAborted()
      // After a failure, the reported size shows that the copy is incomplete.
      task.reason = await fetch({ ...task.reference, tag: undefined, digest }, signal).then(
        () => undefined,
        describeError,
      )
      task.measured = (await this.#options.measure(task.reference, digest)) ?? task.measured
    }
  }

  async #pull(
    task: SpreadTask,
    order: SpreadOrder,
    puller: ImagePuller,
    signal: AbortSignal,
  ): Promise<PulledImage> {
    const { upstream, importedDigest } = this.#options
    const imported = await importedDigest(task.item.name)
    const { name, digest = imported } = task.item
    const warning =
      digest === task.item.digest ? undefined : 'used the imported build, because an import defines this tag'
    if (digest !== undefined) checkImport(name, digest, imported)
    task.digest = digest
    const wanted = digest === undefined ? task.reference : { ...task.reference, tag: undefined, digest }
    if (digest !== undefined) await this.#untilAnnounced(task, digest)
    // This node may have no credentials for the registry. The signed order then authorizes a direct copy from peers.
    const retry = order.private && digest !== undefined ? (puller.copy ?? puller.pull) : puller.pull
    for (let attempt = 1; ; attempt++) {
      const tooLarge = new AbortController()
      const pulled = new AbortController()
      const watched = this.#watch(task, order, pulled.signal).catch((error) => tooLarge.abort(error))
      try {
        const pull = attempt === 1 ? puller.pull : retry
        const cancelled = AbortSignal.any([signal, tooLarge.signal])
        if (digest === undefined) return await pullCurrentTag(wanted, puller, upstream, cancelled)
        return { digest: await pull(wanted, cancelled), ...(warning && { warning }) }
      } catch (error) {
        if (tooLarge.signal.aborted) throw tooLarge.signal.reason
        const isFinal = error instanceof StarlingError && error.code === 'NOT_FOUND'
        signal.throwIfAborted()
        if (isFinal || attempt === maxAttempts) {
          throw puller.usesRegistry
            ? new Error(await explainPullError(error, wanted, upstream), { cause: error })
            : error
        }
      } finally {
        pulled.abort()
        await watched
      }
      await delay(retryMs * attempt, undefined, { signal })
    }
  }

  async #untilAnnounced(task: SpreadTask, digest: Digest): Promise<void> {
    const untilMs = this.#options.clock.monotonicMs() + announcedMs
    while (task.measured === undefined && this.#options.clock.monotonicMs() < untilMs) {
      task.measured = await this.#options.measure(task.reference, digest)
      if (task.measured === undefined) await delay(checkIntervalMs, undefined, { signal: task.stop.signal })
    }
  }

  /** Tracks the digest, size and progress of a running pull. @throws Error if the image would exceed the disk limit */
  async #watch(task: SpreadTask, order: SpreadOrder, signal: AbortSignal): Promise<void> {
    const { clock, requestedRoot, measure, disk } = this.#options
    const sinceMs = clock.wallMs()
    let isChecked = false
    while (!signal.aborted) {
      task.digest ??= requestedRoot(task.reference, sinceMs)
      if (task.digest !== undefined) {
        task.measured = (await measure(task.reference, task.digest)) ?? task.measured
        if (!isChecked && task.measured !== undefined)
          checkDiskSpace(task.measured.sizeBytes - task.measured.bytes, await disk(), order.maxDiskPercent)
        isChecked = task.measured !== undefined
      }
      await delay(checkIntervalMs, undefined, { signal }).catch(() => {})
    }
  }
}
