import { setTimeout as delay } from 'node:timers/promises'
import { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import { releasePrefetches } from '../../adapters/stores/containerd/prefetch-leases.ts'
import { Snapshots } from '../../adapters/stores/containerd/snapshots.ts'
import { criNamespace } from '../../adapters/stores/containerd/timed-pins.ts'
import { backoffMs } from '../../base/core/backoff.ts'
import type { Digest } from '../../base/core/digest.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { PrefetchView } from '../../base/core/ops-view.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import { upTo } from '../../base/system/within.ts'
import { FailingTasks } from '../copies/failing-tasks.ts'
import { type JobSources, jobIdOf, PrefetchJob } from './job.ts'
import type { WantedBuild } from './plan/planner.ts'

const maxJobs = 64
/** Lets an announcing node restart, or another one take over, before an update counts as abandoned. */
const abandonedMs = 60_000
const watchMs = 500
/** A layer can unpack to a thousand times its size, at the speed of the disk. */
const diskWatchMs = 50
const noSpace = 'the node needed the disk space'
/** An older unfinished layer is the remainder of an interrupted pull. */
const extractionMs = 600_000
/** An unresponsive containerd must not delay a shutdown. */
const stopMs = 1000
const waiting = { firstMs: 500, maxMs: 5000 }
const failing = { firstMs: 2000, maxMs: 300_000 }

export interface PrefetcherOptions extends JobSources {
  readonly socket: string
  /** Whether the mirror sees a pull on this node. */
  readonly isPulling: () => boolean
  /** Whether a workload is known to have no pod on this node any more. */
  readonly hasLeft: (workload: string) => boolean
  /** Receives the size of the downloads that a pull has used. */
  readonly onUsed: (sizeBytes: number) => void
  readonly clock: Clock
  readonly metrics: Metrics
  readonly log: Logger
}

interface PrefetchEntry {
  readonly job: PrefetchJob
  /** Set while no update needs the build. */
  unwantedMs?: number | undefined
  dueMs: number
  waits: number
  failures: number
}

/** Runs a node's prefetches one at a time, and releases each when it has served its purpose. */
export class Prefetcher {
  readonly tasks: FailingTasks
  readonly #options: PrefetcherOptions
  readonly #entries = new Map<string, PrefetchEntry>()
  readonly #changes = new TaskQueue()
  #running:
    | { readonly job: PrefetchJob; readonly stop: AbortController; readonly done: Promise<void> }
    | undefined
  /** An earlier process may have left leases. They wait, so that this one can take over their snapshots. */
  #sweepMs: number
  /** Whether containerd shows a pull. The running work also pauses while that is unknown. */
  #showsPull: boolean | undefined
  #isStopped = false

  constructor(options: PrefetcherOptions) {
    this.#options = options
    this.tasks = new FailingTasks(options)
    this.#sweepMs = options.clock.monotonicMs() + abandonedMs
  }

  views(): PrefetchView[] {
    return [...this.#entries.values()].map(({ job }) => {
      const reason = job === this.#running?.job ? this.#waitReason(job) : undefined
      return reason === undefined ? job.view() : { ...job.view(), state: 'waiting', reason }
    })
  }

  #waitReason({ state }: PrefetchJob): string | undefined {
    if (state === 'ready') return undefined
    if (this.#showsPull || this.#options.isPulling()) return 'containerd is pulling an image'
    return state === 'unpacking' ? undefined : this.#options.downloads.waitReason
  }

  /** Whether `apply` has work even if the plan stays the same. */
  get isActive(): boolean {
    return this.#entries.size > 0 || this.#options.clock.monotonicMs() >= this.#sweepMs
  }

  /** Whether the running prefetch downloads or unpacks one of these layers. */
  isWorkingOn(digests: readonly Digest[]): boolean {
    return this.#running?.job.packed.some(({ digest }) => digests.includes(digest)) === true
  }

  /** Starts, continues and ends prefetches. Never rejects. */
  async apply(wanted: readonly WantedBuild[]): Promise<void> {
    if (!this.isActive && wanted.length === 0) return
    await this.#change(async (client) => {
      const staying = wanted.filter(({ workload }) => !this.#options.hasLeft(workload))
      const byId = byJob(staying, this.#options.clock.wallMs())
      for (const [id, entry] of this.#entries) await this.#review(client, entry, byId.get(id))
      for (const [id, build] of byId) {
        if (!build.mayStart || this.#entries.has(id) || this.#entries.size >= maxJobs) continue
        const job = new PrefetchJob(build, this.#options)
        if (!(await client.image(criNamespace, job.reference)))
          this.#entries.set(id, { job, dueMs: 0, waits: 0, failures: 0 })
      }
      await this.#releaseIfFull(client)
      this.#startNext()
      if (this.#options.clock.monotonicMs() >= this.#sweepMs) await this.#sweep(client)
    })
  }

  async #review(
    client: ContainerdClient,
    entry: PrefetchEntry,
    wanted: WantedBuild | undefined,
  ): Promise<void> {
    const { hasLeft, clock } = this.#options
    const { job } = entry
    job.wanted = wanted ?? job.wanted
    entry.unwantedMs = wanted ? undefined : (entry.unwantedMs ?? clock.monotonicMs())
    if (wanted === undefined && job === this.#running?.job) this.#running.stop.abort()
    const isAbandoned = clock.monotonicMs() - (entry.unwantedMs ?? Infinity) >= abandonedMs
    if (await client.image(criNamespace, job.reference)) await this.#end(client, job, 'pulled')
    else if (clock.wallMs() >= job.wanted.untilMs) await this.#end(client, job, 'stalled')
    else if (hasLeft(job.wanted.workload)) await this.#end(client, job, 'left')
    else if (isAbandoned) await this.#end(client, job, 'abandoned')
    // The lease could keep a damaged blob, which the pull would then reuse.
    else if (job.state === 'skipped' && job.isLeased) await this.#release(client, job, 'skipped')
  }

  async #sweep(client: ContainerdClient): Promise<void> {
    await releasePrefetches(client, (id) => !this.#entries.get(id)?.job.isLeased)
    this.#sweepMs = Infinity
  }

  /** Releases all prefetched data if the disk is above its limit, and returns the sizes of the remaining data. Never rejects. */
  async makeSpace(): Promise<{ readonly writtenBytes: number; readonly downloadedBytes: number }> {
    if (await this.#mustRelease()) await this.#change((client) => this.#releaseIfFull(client))
    const sumOf = (key: 'writtenBytes' | 'downloadedBytes') =>
      this.#entries.values().reduce((sum, { job }) => sum + job[key], 0)
    return { writtenBytes: sumOf('writtenBytes'), downloadedBytes: sumOf('downloadedBytes') }
  }

  async #mustRelease(): Promise<boolean> {
    const mayHoldData = this.#sweepMs < Infinity || this.#entries.values().some(({ job }) => job.isLeased)
    return mayHoldData && (await this.#options.spareBytes()) === 0
  }

  /** A new connection for each change spares the backoff of gRPC after a restart of containerd. */
  #change(work: (client: ContainerdClient) => Promise<void>): Promise<void> {
    return this.#changes.run(async () => {
      if (this.#isStopped) return
      using client = new ContainerdClient(this.#options.socket)
      await this.tasks.run('cannot update the prefetches', () => work(client))
    })
  }

  /** A released build is not prefetched again, because it could fill the disk again. */
  async #releaseIfFull(client: ContainerdClient): Promise<void> {
    if (!(await this.#mustRelease())) return
    for (const { job } of this.#entries.values()) {
      if (!job.isLeased) continue
      await this.#release(client, job, 'no-space')
      job.set('skipped', noSpace)
    }
    await this.#sweep(client)
  }

  async #end(client: ContainerdClient, job: PrefetchJob, cause: 'pulled' | 'stalled' | 'left' | 'abandoned') {
    await this.#release(client, job, cause)
    this.#entries.delete(job.id)
  }

  async #release(client: ContainerdClient, job: PrefetchJob, cause: string): Promise<void> {
    const { onUsed, metrics, log } = this.#options
    const running = this.#running?.job === job ? this.#running : undefined
    running?.stop.abort()
    await running?.done
    // After a pull, the image holds everything, and a collection would only delay its container.
    await releasePrefetches(client, (id) => id === job.id, cause !== 'pulled')
    job.isLeased = false
    if (job.writtenBytes === 0) return
    const outcome = cause !== 'pulled' ? 'unused' : job.state === 'ready' ? 'used' : 'partly-used'
    if (cause === 'pulled') onUsed(job.downloadedBytes)
    metrics.count('starling_prefetches_total', { outcome })
    log.info({ image: job.reference, outcome, cause, sizeBytes: job.writtenBytes }, 'released a prefetch')
    job.writtenBytes = job.downloadedBytes = 0
  }

  #startNext(): void {
    const nowMs = this.#options.clock.monotonicMs()
    const [entry] = [...this.#entries.values()]
      .filter(({ job, dueMs, unwantedMs }) => job.hasWork && dueMs <= nowMs && unwantedMs === undefined)
      .sort((a, b) => a.dueMs - b.dueMs)
    if (entry === undefined || this.#running !== undefined || this.#isStopped) return
    const stop = new AbortController()
    const done = this.#run(entry, stop).then(() => {
      this.#running = undefined
      // The queue lets a release finish first.
      void this.#changes.run(async () => this.#startNext())
    })
    this.#running = { job: entry.job, stop, done }
  }

  async #run(entry: PrefetchEntry, stop: AbortController): Promise<void> {
    const { socket, isPulling, spareBytes, clock, log } = this.#options
    const { job } = entry
    const [client, { signal }] = [new ContainerdClient(socket), stop]
    const snapshots = new Snapshots(client, job.wanted.snapshotter)
    // Only containerd knows of a pull that is unpacking, or that bypasses the mirror. If it does not respond, the work pauses too.
    const look = async () => {
      const startedMs = await snapshots.lastExtractionMs().catch(() => Infinity)
      const isPulled = await client.image(criNamespace, job.reference).catch(() => true)
      if (!signal.aborted) this.#showsPull = Boolean(isPulled) || clock.wallMs() - startedMs < extractionMs
    }
    const checkDisk = async () => {
      const isWriting = job.state === 'downloading' || job.state === 'unpacking'
      if (isWriting && (await spareBytes()) === 0) stop.abort(noSpace)
    }
    const repeat = async (check: () => Promise<void>, intervalMs: number) => {
      for (; !signal.aborted; await delay(intervalMs, undefined, { signal }).catch(() => {})) await check()
    }
    this.#showsPull = undefined
    const watching = Promise.all([repeat(look, watchMs), repeat(checkDisk, diskWatchMs)])
    const [wasReady, fields] = [
      job.state === 'ready',
      { image: job.reference, workload: job.wanted.workload },
    ]
    let hasFailed = false
    try {
      await job.run(client, () => this.#showsPull !== false || isPulling(), signal)
      if (job.state === 'skipped') log.info({ ...fields, reason: job.reason }, 'skipped a prefetch')
      if (job.state === 'ready' && !wasReady)
        log.info({ ...fields, sizeBytes: job.writtenBytes }, 'prefetched an image')
    } catch (error) {
      const reason = describeError(error)
      if (signal.reason === noSpace) job.set('skipped', noSpace)
      else if (signal.aborted) job.set('waiting', 'no update needs it')
      else if (error instanceof StarlingError && error.code === 'STORE_INVALID') job.set('skipped', reason)
      else job.failed(reason)
      hasFailed = !signal.aborted
      if (hasFailed) log.warn({ ...fields, error: reason }, 'cannot prefetch an image')
    }
    entry.dueMs =
      clock.monotonicMs() +
      (hasFailed ? backoffMs(entry.failures++, failing) : backoffMs(entry.waits++, waiting))
    stop.abort()
    client.close()
    await watching
  }

  /** @param releases false at a shutdown, because the update may be that of Starling itself */
  async stop(releases: boolean): Promise<void> {
    if (releases) {
      await this.#change(async (client) => {
        this.#isStopped = true
        for (const { job } of this.#entries.values()) await this.#release(client, job, 'disabled')
        await releasePrefetches(client)
      })
    }
    this.#isStopped = true
    this.#running?.stop.abort()
    if (this.#running !== undefined) await upTo(stopMs, this.#running.done)
  }
}

/** Several pods can want one build. The one that justifies most counts. */
function byJob(wanted: readonly WantedBuild[], wallMs: number): Map<string, WantedBuild> {
  const ordered = wanted
    .filter(({ untilMs }) => untilMs > wallMs)
    .sort((a, b) => Number(a.mayStart) - Number(b.mayStart) || a.untilMs - b.untilMs)
  return new Map(ordered.map((build) => [jobIdOf(build), build]))
}
