// Follows the setting `prefetch`. The feature's code is loaded only while it is on.

import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { DiskUsage } from '../../base/core/disk-space.ts'
import { describeError } from '../../base/core/errors.ts'
import type { PrefetchView } from '../../base/core/ops-view.ts'
import type { Service } from '../../base/core/ports.ts'
import { type Problem, problemsOf } from '../../base/core/problems.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import { every } from '../../base/system/ticker.ts'
import type { UnfinishedLayers } from '../../mirror/routing/unfinished.ts'
import { contentDisk, imageDisks } from '../copies/disk-watch.ts'
import type { NodePrefetchOptions, RunningPrefetch } from './prefetch-parts.ts'

const intervalMs = 2000

export class NodePrefetch implements Service {
  readonly #options: NodePrefetchOptions
  readonly #changes = new TaskQueue()
  #running: RunningPrefetch | undefined
  /** The socket of the containerd in which it is running or starting. */
  #socket: string | undefined
  #stopTicks: (() => void) | undefined
  #hasStore = false
  #isStopped = false

  constructor(options: NodePrefetchOptions) {
    this.#options = { ...options, log: options.log.child({ part: 'prefetch' }) }
  }

  #config() {
    return this.#options.settings.current().config
  }

  #criSocket(): string | undefined {
    const { store } = this.#config()
    return store.type === 'containerd' && store.namespaces.includes('k8s.io') ? store.socket : undefined
  }

  #change(work: () => Promise<void>): void {
    const failed = (error: unknown) =>
      this.#options.log.warn({ error: describeError(error) }, 'cannot apply the setting prefetch')
    void this.#changes.run(() => work().catch(failed))
  }

  async start(): Promise<void> {
    this.#tick()
    this.#stopTicks = every(intervalMs, () => this.#tick())
  }

  /** Applies a changed setting, and follows a new peer network. */
  #tick(): void {
    const isOn = this.#config().prefetch && this.#options.listPods && !this.#isStopped
    const socket = isOn ? this.#criSocket() : undefined
    this.#running?.follow()
    if (socket === this.#socket) return
    this.#socket = socket
    this.#change(async () => {
      const before = this.#running
      this.#running = undefined
      await before?.stop(!this.#isStopped)
      if (socket === undefined) return
      const { startPrefetch } = await import('./prefetch-parts.ts')
      this.#running = startPrefetch(socket, this.#options)
    })
  }

  stored({ type }: StoreChange): void {
    this.#running?.service.changed()
    if (type !== 'snapshot' || this.#hasStore) return
    this.#hasStore = true
    const socket = this.#criSocket()
    // The chart restarts its pods when it turns the setting off.
    if (socket === undefined || this.#config().prefetch || !process.env.STARLING_POD_NAME) return
    this.#change(async () => {
      const { ContainerdClient } = await import('../../adapters/stores/containerd/client.ts')
      const { releasePrefetches } = await import('../../adapters/stores/containerd/prefetch-leases.ts')
      using client = new ContainerdClient(socket)
      await releasePrefetches(client)
    })
  }

  unfinished(): UnfinishedLayers | undefined {
    return this.#running?.service.downloads
  }

  /** Whether this node is prefetching one of the blobs, or a peer in its zone is downloading one for that. */
  isPrefetching(registry: string, digests: readonly Digest[]): boolean {
    const { prefetcher, downloads } = this.#running?.service ?? {}
    return Boolean(prefetcher?.isWorkingOn(digests) || downloads?.isClaimed(registry, digests))
  }

  /** Measures the disk of the blobs for kept copies. Prefetched data leaves first, so it counts as free space. */
  async diskForCopies(): Promise<DiskUsage | undefined> {
    const held = await this.#running?.service.prefetcher.makeSpace()
    const source = this.#options.network()?.store.source()
    const hasOtherDisk = held?.writtenBytes && (await imageDisks(source))?.snapshots
    const heldBytes = (hasOtherDisk ? held.downloadedBytes : held?.writtenBytes) ?? 0
    const disk = await contentDisk(source)
    return disk && { ...disk, freeBytes: Math.min(disk.sizeBytes, disk.freeBytes + heldBytes) }
  }

  /** Undefined while the setting is off. */
  views(): PrefetchView[] | undefined {
    return this.#config().prefetch && (this.#running?.service.prefetcher.views() ?? [])
  }

  problems(): Problem[] {
    if (this.#config().prefetch === undefined) return []
    const { problem: failure, prefetcher } = this.#running?.service ?? {}
    // The store reports an outage of containerd.
    const hasStore = this.#options.network()?.store.status().state === 'connected'
    if (this.#options.listPods && this.#criSocket())
      return [
        ...problemsOf('PODS_UNREADABLE', failure && `prefetch cannot read this node's pods: ${failure}`),
        ...(hasStore && prefetcher ? prefetcher.tasks.problems() : []),
      ]
    return problemsOf(
      'CONFIG_INEFFECTIVE',
      'prefetch.enabled needs the containerd namespace k8s.io, and Starling in a Kubernetes pod with --list-pods',
    )
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#stopTicks?.()
    this.#tick()
    await this.#changes.settled()
  }
}
