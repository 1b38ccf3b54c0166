// Prefetching: once the first pod of a rolling update has its image, the workload's other nodes unpack that build ahead of their pulls.

import { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import type { CatalogMark } from '../../base/core/cluster.ts'
import { describeError } from '../../base/core/errors.ts'
import type { UseReport } from '../../base/core/kept-image.ts'
import { every } from '../../base/system/ticker.ts'
import type { ImageUses, UseSubscription } from '../copies/image-uses.ts'
import { type DownloadSources, LayerDownloads } from './downloads.ts'
import { NodePods, type NodePodsOptions } from './node-pods.ts'
import { type PrefetchPlan, PrefetchPlanner } from './plan/planner.ts'
import { Prefetcher, type PrefetcherOptions } from './prefetcher.ts'
import { PullAnnouncer, type PullAnnouncerOptions } from './pull-announcer.ts'

const tickMs = 1000
/** The catalog of a large cluster changes constantly. */
const planGapMs = 250
/** Events report the containers, so a listing only covers a lost one. */
const listingMs = 600_000
/** No event reports the end of a pod whose containers remain, or that had none. */
const listingWithPrefetchMs = 10_000

export interface PrefetchServiceOptions
  extends Omit<PrefetcherOptions, 'downloads' | 'hasLeft'>,
    NodePodsOptions,
    DownloadSources,
    PullAnnouncerOptions {
  readonly uses: Pick<ImageUses, 'subscribe'>
  readonly announce: (marks: readonly CatalogMark[]) => void
}

/** Runs from its creation until `stop`. */
export class PrefetchService {
  readonly prefetcher: Prefetcher
  readonly downloads: LayerDownloads
  /** Why the node's pods are unknown. A single failure is no problem, because a retry follows within seconds. */
  problem: string | undefined
  readonly #options: PrefetchServiceOptions
  readonly #planner = new PrefetchPlanner()
  readonly #pulls: PullAnnouncer
  readonly #pods: NodePods
  readonly #containers: UseSubscription
  readonly #stopTicks: () => void
  #wanted: PrefetchPlan['wanted'] = []
  #plannedMs = -Infinity
  #dueMs = 0
  #timer: NodeJS.Timeout | undefined
  #failures = 0
  #isApplying = false
  #isStopped = false

  constructor(options: PrefetchServiceOptions) {
    this.#options = options
    this.downloads = new LayerDownloads(options)
    this.#pulls = new PullAnnouncer(options)
    this.#pods = new NodePods(options)
    const hasLeft = (workload: string) => this.#pods.hasLeft(workload)
    this.prefetcher = new Prefetcher({ ...options, downloads: this.downloads, hasLeft })
    this.#containers = options.uses.subscribe({
      intervalMs: () => listingMs,
      onReport: (report) => this.#containersListed(report),
    })
    this.#stopTicks = every(tickMs, () => {
      if (this.prefetcher.views().length > 0 && this.#failures === 0)
        this.#containers.listIn(listingWithPrefetchMs)
      if (options.clock.monotonicMs() >= this.#dueMs) this.changed()
      else if (this.prefetcher.isActive) this.#apply()
    })
  }

  async #containersListed({ current, isPartial }: UseReport): Promise<boolean> {
    if (isPartial) return false
    using client = new ContainerdClient(this.#options.socket)
    const workloads = [...this.#wanted, ...this.prefetcher.views()].map(({ workload }) => workload)
    const problem = await this.#pods
      .update(current, client)
      .then(() => this.#pods.follow(workloads))
      .then(() => undefined, describeError)
    this.#failures = problem === undefined ? 0 : this.#failures + 1
    if (this.#failures === 2 && !this.#isStopped)
      this.#options.log.warn({ error: problem }, "cannot read the workloads of this node's pods")
    this.problem = this.#failures >= 2 ? problem : undefined
    this.changed()
    return problem === undefined
  }

  /** Call when the catalog, the members or the store have changed. */
  changed(): void {
    if (this.#isStopped) return
    const waitMs = Math.max(0, this.#plannedMs + planGapMs - this.#options.clock.monotonicMs())
    this.#timer ??= setTimeout(
      () => this.prefetcher.tasks.run('cannot plan the prefetches', () => this.#plan()),
      waitMs,
    ).unref()
  }

  #plan(): void {
    const { cluster, announce, clock } = this.#options
    this.#timer = undefined
    this.#dueMs = this.#plannedMs = clock.monotonicMs()
    const view = cluster()
    if (view !== undefined) {
      const { marks, wanted, validMs } = this.#planner.step(this.#pods.current(), view, clock.wallMs())
      announce(marks)
      void this.#pulls.watch()
      this.#wanted = wanted
      this.#dueMs += validMs
    }
    this.#apply()
  }

  #apply(): void {
    if (this.#isApplying) return
    this.#isApplying = true
    const wanted = this.#wanted
    void this.prefetcher.apply(wanted).then(() => {
      this.#isApplying = false
      if (wanted !== this.#wanted) this.#apply()
    })
  }

  /** See `Prefetcher.stop`. */
  async stop(releases: boolean): Promise<void> {
    this.#isStopped = true
    this.#stopTicks()
    clearTimeout(this.#timer)
    this.#containers.close()
    this.#pulls.stop()
    await this.prefetcher.stop(releases)
    this.#options.announce([])
  }
}
