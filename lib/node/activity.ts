import { probeWaitMs, type UpstreamReach } from '../adapters/upstream/upstream-reach.ts'
import { offerFilter } from '../base/config/tag-policy.ts'
import { rightsOf } from '../base/core/client.ts'
import { isDigest } from '../base/core/digest.ts'
import { isMiss, type RequestReport } from '../base/core/lookup.ts'
import type { NodeView } from '../base/core/ops-view.ts'
import { every } from '../base/system/ticker.ts'
import type { ImportRequests } from '../images/import/cluster/import-requests.ts'
import type { PulledName } from '../mirror/access/rules/pulling-pods.ts'
import { EventLog } from '../mirror/activity/event-log.ts'
import type { IsRetrying } from '../mirror/activity/failed-pulls.ts'
import { ImageEvents } from '../mirror/activity/image-events.ts'
import type { HealthReport } from '../mirror/activity/load.ts'
import { memberEvent } from '../mirror/activity/member-events.ts'
import { summarizeProblems } from '../mirror/activity/problem-reports.ts'
import { pullEvents } from '../mirror/activity/pull-events.ts'
import { PullLog } from '../mirror/activity/pull-log.ts'
import { imageName } from '../mirror/activity/pull-record.ts'
import { hasResumed, type WaitingPull, waitingPulls } from '../mirror/activity/pull-states.ts'
import { pullTraffic } from '../mirror/activity/pull-traffic.ts'
import { isDown } from '../mirror/activity/roll-call.ts'
import { restoredPulls, savedPulls } from '../mirror/activity/saved-pulls.ts'
import type { TrafficKind } from '../mirror/activity/traffic.ts'
import { persistTraffic, type UnfinishedPulls } from '../mirror/activity/traffic-file.ts'
import { TrafficHistory } from '../mirror/activity/traffic-history.ts'
import { Transfers } from '../mirror/activity/transfers.ts'
import { UploadRate } from '../mirror/activity/upload-rate.ts'
import { WarningEvents } from '../mirror/activity/warning-events.ts'
import type { NetworkObserver } from '../mirror/wiring/peer-network-parts.ts'
import { type ClusterWatch, type ClusterWatchOptions, createClusterWatch } from './cluster-watch.ts'
import { ProblemLog } from './status/problem-log.ts'

const sweepIntervalMs = 1000
const lastHourSlots = 60
const problemsIntervalMs = 5000
/** The maximum fraction of CPU time spent on computing the list of problems. */
const maxProblemsShare = 0.005
/** Limits the cost of health queries from several peers. */
const healthCacheMs = 500

export interface ActivityOptions extends ClusterWatchOptions {
  readonly dataDir: string
  readonly importRequests?: Pick<ImportRequests, 'has'>
  readonly view: () => Pick<NodeView, 'status' | 'ready'>
  readonly upstream: Pick<UpstreamReach, 'unreachable' | 'health'>
  /** Called with the bytes of every download and upload. */
  readonly moved?: (kind: TrafficKind, bytes: number) => void
}

/** Records this node's transfers, traffic and events for the ops API. */
export interface Activity extends ClusterWatch {
  readonly observer: NetworkObserver
  readonly pullLog: PullLog
  readonly transfers: Transfers
  readonly history: TrafficHistory
  readonly events: EventLog
  /** The pulls that wait for their registry. */
  waiting(): WaitingPull[]
  /** Recognizes the failed pulls that are downloading or waiting again. Use it for one report, because it caches the waiting pulls. */
  retryCheck(waits?: readonly WaitingPull[]): IsRetrying
  /** Counts traffic that no request of a pull shows. */
  count(kind: TrafficKind, bytes: number): void
}

export function createActivity(options: ActivityOptions): Activity {
  const { clock, log, dataDir, view, upstream, moved } = options
  const history = new TrafficHistory(clock)
  const events = new EventLog(clock)
  const emit = events.add.bind(events)
  const rate = new UploadRate(() => clock.monotonicMs())
  const count = (kind: TrafficKind, bytes: number) => {
    history.add(kind, bytes)
    moved?.(kind, bytes)
    if (kind === 'uploaded') rate.add(bytes)
  }
  const pullLog = new PullLog(clock)
  const transfers = new Transfers(pullLog)
  pullLog.subscribe(pullEvents(emit))
  pullLog.subscribe(
    pullTraffic({
      log: pullLog,
      // In an outage, served bytes count only once their image reaches the store. If the store is an OCI image layout, no client's pull
      // ever reaches it, so the bytes must count immediately.
      isDown: (registry) =>
        options.config().store.type === 'containerd' && upstream.health.isFailing(registry),
      isImport: (request) => options.importRequests?.has(request) === true,
      count,
    }),
  )
  const unfinished: UnfinishedPulls = {
    list: () => savedPulls(pullLog, offerFilter(options.config())),
    restore: (pulls) => pullLog.restore(restoredPulls(pulls, clock.wallMs())),
  }
  const persistence = persistTraffic(history, unfinished, dataDir, log)
  const ownLoad = (withHealth: boolean) => ({
    lastHour: history.sum(lastHourSlots),
    uploadBytesPerSecond: rate.perSecond(),
    ...(withHealth && { health: healthReport() }),
  })
  const waiting = () =>
    waitingPulls(pullLog.pulls(), offerFilter(options.config()), mayEndUnseen, clock.wallMs())
  const watch = createClusterWatch(options, ownLoad, pullLog, waiting)
  const { cluster, rollCaller } = watch
  const images = new ImageEvents(emit)
  const warnings = new WarningEvents(emit)
  const problemLog = new ProblemLog(log)
  let stopSweeps: (() => void) | undefined
  let isListing = false
  let nextCheckMs = clock.monotonicMs() + problemsIntervalMs
  let health: { readonly report: HealthReport; readonly untilMs: number } | undefined

  function healthReport(): HealthReport {
    if (health !== undefined && clock.monotonicMs() < health.untilMs) return health.report
    const status = view().status()
    const { usedBytes = 0, budgetBytes = 0 } = status.keep ?? {}
    const report = {
      problems: summarizeProblems(status, view().ready()),
      ...(status.keep && {
        kept: { usedBytes, budgetBytes: Math.min(budgetBytes, Number.MAX_SAFE_INTEGER) },
      }),
      ...(status.prefetches && { prefetches: status.prefetches.map(({ state }) => state) }),
      upstreams: status.upstreams,
      ...(status.seesFailures && { seesFailures: true }),
      totals: history.totals(),
      configRevision: options.config().revision,
      downPeers: cluster
        .peers()
        .flatMap((peer) => (isDown(peer, clock.wallMs(), rollCaller?.latest()) ? peer.record : [])),
    }
    health = { report, untilMs: clock.monotonicMs() + healthCacheMs }
    return report
  }

  function mayEndUnseen(name: PulledName, { startedAtMs, durationMs }: RequestReport): boolean {
    const { registry, repository, reference: tag } = name
    const network = options.network()
    if (network === undefined) return true
    const { state, since = '' } = upstream.health.list().find((one) => one.registry === registry) ?? {}
    // The pull may have succeeded before a later outage. The pull's own check ends shortly after its request at the latest.
    if (state === 'down' && Date.parse(since) <= startedAtMs + durationMs + probeWaitMs) return false
    if (pullLog.hasRemovedSince(name, startedAtMs)) return true
    const builds = isDigest(tag) ? [tag] : network.tags.builds.held({ registry, repository, tag })
    // A kept copy does not count, because a pull that uses it still stores an image.
    return builds.some((digest) => pullLog.isInImage(digest))
  }

  async function listDownloads(): Promise<void> {
    const reader = options.network()?.store.reader()
    if (reader === undefined) return
    isListing = true
    try {
      pullLog.downloading((await reader.listGrowing?.()) ?? [])
    } finally {
      isListing = false
      await reader.close()
    }
  }

  function sweep(): void {
    pullLog.sweep()
    // The status reports an unavailable store.
    if (!isListing && pullLog.needsDownloads()) listDownloads().catch(() => {})
    for (const { registry, problem } of upstream.unreachable())
      transfers.registryUnreachable(registry, problem, clock.wallMs())
    if (clock.monotonicMs() < nextCheckMs) return
    // This measures CPU time. Elapsed time would include throttling and stalls, and delay the next check by minutes.
    const before = process.threadCpuUsage()
    const current = view().status().problemDetails
    warnings.look(current)
    problemLog.update(current)
    const { user, system } = process.threadCpuUsage(before)
    nextCheckMs =
      clock.monotonicMs() + Math.max(problemsIntervalMs, (user + system) / 1000 / maxProblemsShare)
  }

  return {
    ...watch,
    pullLog,
    transfers,
    history,
    events,
    count,
    waiting,
    retryCheck: (waits) => (name, failedMs) => {
      if (hasResumed(pullLog.pulls(), name, failedMs)) return true
      waits ??= waiting()
      return waits.some(
        ({ image, sinceMs }) => sinceMs > failedMs && image === imageName(name, name.reference),
      )
    },
    observer: {
      requested(report) {
        pullLog.requested(report)
        if (!rightsOf(report).downloadsForNode) return
        history.add('requests', 1)
        if (isMiss(report)) history.add('misses', 1)
      },
      answering: (thread, reports) => pullLog.answering(thread, reports),
      stored(change) {
        pullLog.stored(change)
        images.stored(change)
      },
      memberChanged(change) {
        const event = memberEvent(change)
        if (event !== undefined) emit(event)
      },
      connected: (network) => cluster.use(network),
    },
    async start() {
      await persistence.start()
      await watch.start()
      stopSweeps = every(sweepIntervalMs, sweep)
    },
    async stop() {
      stopSweeps?.()
      await watch.stop()
      await persistence.stop()
    },
  }
}
