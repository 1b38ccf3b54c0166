// Prefetching: once the first pod of a rolling update has its image, the workload's other nodes unpack that build ahead of their pulls.

import { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import { ImageUseWatch } from '../../adapters/stores/containerd/image-use.ts'
import { criNamespace } from '../../adapters/stores/containerd/timed-pins.ts'
import type { CatalogMark } from '../../base/core/cluster.ts'
import { describeError } from '../../base/core/errors.ts'
import type { UseReport } from '../../base/core/kept-image.ts'
import { every } from '../../base/system/ticker.ts'
import { type DownloadSources, LayerDownloads } from './downloads.ts'
import { NodePods } from './node-pods.ts'
import { type PrefetchPlan, PrefetchPlanner } from './plan/planner.ts'
import type { ReadPods } from './pod-reader.ts'
import { Prefetcher, type PrefetcherOptions } from './prefetcher.ts'
import { PullAnnouncer, type PullAnnouncerOptions } from './pull-announcer.ts'

const tickMs = 1000
/** The catalog of a large cluster changes constantly. */
const planGapMs = 250
/** Events report the containers, so a listing only covers a lost one. */
const listingMs = 600_000

export interface PrefetchServiceOptions
  extends Omit<PrefetcherOptions, 'downloads'>,
    DownloadSources,
    PullAnnouncerOptions {
  readonly readPods: ReadPods
  readonly announce: (marks: readonly CatalogMark[]) => void
}

/** Runs from its creation until `stop`. */
export class PrefetchService {
  readonly prefetcher: Prefetcher
  readonly downloads: LayerDownloads
  /** Why the node's pods are unknown. */
  problem: string | undefined
  readonly #options: PrefetchServiceOptions
  readonly #planner = new PrefetchPlanner()
  readonly #pulls: PullAnnouncer
  readonly #pods: NodePods
  readonly #containers: ImageUseWatch
  readonly #stopTicks: () => void
  #wanted: PrefetchPlan['wanted'] = []
  #plannedMs = -Infinity
  #dueMs = 0
  #timer: NodeJS.Timeout | undefined
  #isApplying = false
  #isStopped = false

  constructor(options: PrefetchServiceOptions) {
    this.#options = options
    this.downloads = new LayerDownloads(options)
    this.#pulls = new PullAnnouncer(options)
    this.prefetcher = new Prefetcher({ ...options, downloads: this.downloads })
    this.#pods = new NodePods(options.readPods)
    this.#containers = new ImageUseWatch({
      ...options,
      namespaces: [criNamespace],
      intervalMs: () => listingMs,
      onReport: (report) => this.#containersListed(report),
    })
    this.#stopTicks = every(tickMs, () => {
      if (options.clock.monotonicMs() >= this.#dueMs) this.changed()
      else if (this.prefetcher.isActive) this.#apply()
    })
  }

  async #containersListed({ current, isPartial }: UseReport): Promise<boolean> {
    if (isPartial) return false
    const client = new ContainerdClient(this.#options.socket)
    const problem = await this.#pods.update(current, client).then(() => undefined, describeError)
    client.close()
    if (problem !== undefined && this.problem === undefined && !this.#isStopped)
      this.#options.log.warn({ error: problem }, "cannot read the workloads of this node's pods")
    this.problem = problem
    this.changed()
    return problem === undefined
  }

  /** Call when the catalog, the members or the store have changed. */
  changed(): void {
    if (this.#isStopped) return
    const waitMs = Math.max(0, this.#plannedMs + planGapMs - this.#options.clock.monotonicMs())
    this.#timer ??= setTimeout(() => this.#plan(), waitMs).unref()
  }

  #plan(): void {
    const { cluster, announce, clock } = this.#options
    const view = cluster()
    this.#timer = undefined
    this.#dueMs = this.#plannedMs = clock.monotonicMs()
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
