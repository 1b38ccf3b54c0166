import { ClusterLoad } from '../activity/cluster-load.ts'
import { isMiss } from '../activity/content-request.ts'
import { EventLog } from '../activity/event-log.ts'
import { ImageEvents } from '../activity/image-events.ts'
import { memberEvent } from '../activity/member-events.ts'
import { PullEvents } from '../activity/pull-events.ts'
import { PulledContent } from '../activity/pulled-content.ts'
import { Traffic } from '../activity/traffic.ts'
import { TrafficHistory } from '../activity/traffic-history.ts'
import { Transfers } from '../activity/transfers.ts'
import { UploadRate } from '../activity/upload-rate.ts'
import { WarningEvents } from '../activity/warning-events.ts'
import type { TrafficView } from '../core/activity-view.ts'
import type { Clock, Logger, Service } from '../core/ports.ts'
import type { Problem } from '../core/problems.ts'
import { every } from '../system/ticker.ts'
import type { NetworkObserver } from './peer-network-parts.ts'
import { ProblemLog } from './status/problem-log.ts'

const sweepIntervalMs = 1000
const lastHourSlots = 60
const problemsIntervalMs = 5000
/** The maximum fraction of CPU time spent on computing the list of problems. */
const maxProblemsShare = 0.005

export interface ActivityOptions {
  readonly clock: Clock
  readonly log: Logger
  /** The problems that `starling status` shows. */
  readonly problems: () => readonly Problem[]
  /** Called with the bytes of every download and upload. */
  readonly moved?: (what: keyof TrafficView, bytes: number) => void
}

/** Records this node's transfers, traffic and events for the ops API. */
export interface Activity extends Service {
  readonly observer: NetworkObserver
  readonly transfers: Transfers
  readonly history: TrafficHistory
  readonly events: EventLog
  readonly cluster: ClusterLoad
}

export function createActivity({ clock, log, problems, moved }: ActivityOptions): Activity {
  const transfers = new Transfers()
  const history = new TrafficHistory(clock)
  const events = new EventLog(clock)
  const tell = events.add.bind(events)
  const rate = new UploadRate(() => clock.monotonicMs())
  const count = (what: keyof TrafficView, bytes: number) => {
    history.add(what, bytes)
    moved?.(what, bytes)
  }
  const traffic = new Traffic((what, bytes) => {
    count(what, bytes)
    if (what === 'given') rate.add(bytes)
  })
  const cluster = new ClusterLoad(clock, () => ({
    ...history.sum(lastHourSlots),
    bytesPerSecond: rate.perSecond(),
  }))
  const pulled = new PulledContent(clock, count)
  const pulls = new PullEvents(clock, tell)
  const images = new ImageEvents(tell)
  const warnings = new WarningEvents(tell)
  const problemLog = new ProblemLog(log)
  let stopSweeps: (() => void) | undefined
  let nextLookMs = clock.monotonicMs() + problemsIntervalMs

  function sweep(): void {
    pulls.sweep()
    if (clock.monotonicMs() < nextLookMs) return
    // This measures CPU time. Elapsed time would include throttling and stalls, and delay the next check by minutes.
    const before = process.threadCpuUsage()
    const current = problems()
    warnings.look(current.map(({ message }) => message))
    problemLog.update(current)
    const { user, system } = process.threadCpuUsage(before)
    nextLookMs = clock.monotonicMs() + Math.max(problemsIntervalMs, (user + system) / 1000 / maxProblemsShare)
  }

  return {
    transfers,
    history,
    events,
    cluster,
    observer: {
      requested(report) {
        transfers.ended(report)
        traffic.ended(report)
        pulled.requested(report)
        pulls.ended(report)
        if (report.fromPeer) return
        history.add('requests', 1)
        if (isMiss(report)) history.add('misses', 1)
      },
      answering(thread, requests) {
        transfers.answering(thread, requests)
        traffic.answering(thread, requests)
        pulls.answering(requests)
      },
      stored(change) {
        pulled.stored(change)
        images.stored(change)
        if (change.type === 'blob-put') transfers.stored([change.blob])
        else if (change.type === 'image-put' || change.type === 'snapshot') transfers.stored(change.blobs)
      },
      memberChanged(change) {
        const event = memberEvent(change)
        if (event !== undefined) tell(event)
      },
      connected: (network) => cluster.use(network),
    },
    async start() {
      stopSweeps = every(sweepIntervalMs, sweep)
    },
    async stop() {
      stopSweeps?.()
    },
  }
}
