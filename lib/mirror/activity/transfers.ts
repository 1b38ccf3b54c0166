import type { TransfersView, TransferView } from '../../base/core/activity-view.ts'
import { isMiss, type RequestReport } from '../../base/core/lookup.ts'
import type { PullLog } from './pull-log.ts'
import type { TrackedRequest } from './pull-record.ts'
import { Ring } from './ring.ts'

/** The limit applies per category, so that peer requests cannot evict the record of a miss. */
const maxKept = 256
/** An outage explains earlier misses for this long, because it is detected only when the kubelet retries. */
const outageDelayMs = 30_000

/** Lists running and recently finished manifest and blob requests. */
export class Transfers {
  readonly #served = new Ring<TrackedRequest>(maxKept)
  readonly #missed = new Ring<TrackedRequest>(maxKept)
  readonly #uploaded = new Ring<TrackedRequest>(maxKept)
  readonly #log: PullLog

  constructor(log: PullLog) {
    this.#log = log
    log.subscribe({ requested: (request) => this.#keep(request) })
  }

  #keep(request: TrackedRequest): void {
    const { report, isRunning, pull } = request
    if (isRunning || report.content === undefined) return
    if (pull !== undefined) (isMiss(report) ? this.#missed : this.#served).push(request)
    // Rejected requests of other nodes are routine: those nodes just try another source.
    else if (report.status < 400) this.#uploaded.push(request)
  }

  /** Records a registry's outage in its recent misses, which thus keep their explanation after it ends. */
  registryUnreachable(registry: string, registryProblem: string, nowMs: number): void {
    for (const request of this.#missed.values()) {
      if (request.report.registry === registry && nowMs - endMs(request.report) < outageDelayMs)
        request.outcome = { ...request.outcome, registryProblem }
    }
  }

  view(): TransfersView {
    const running = this.#log
      .running()
      .flatMap((request) => (request.report.content ? transferView(request, 'running') : []))
    return { running: running.sort((a, b) => a.id - b.id), recent: this.recent() }
  }

  /** Returns recently finished transfers, newest first. */
  recent(matches: (report: RequestReport, request: TrackedRequest) => boolean = () => true): TransferView[] {
    return [this.#served, this.#missed, this.#uploaded]
      .flatMap((ring) => ring.values())
      .filter((request) => matches(request.report, request))
      .sort((a, b) => endMs(b.report) - endMs(a.report) || b.id - a.id)
      .map((request) => {
        const view = { ...transferView(request, stateOf(request.report)), ...request.outcome }
        // The size of a blob that containerd downloads from the registry is known once the blob is stored.
        const { sizeBytes = null, afterId = 0 } = request.part?.arrival ?? {}
        return view.state === 'missed'
          ? { ...view, sizeBytes: afterId >= request.id ? sizeBytes : null }
          : view
      })
  }
}

/** The start has only whole milliseconds, so a fraction could swap two consecutive requests. */
const endMs = ({ startedAtMs, durationMs }: RequestReport) => Math.floor(startedAtMs + durationMs)

function stateOf(report: RequestReport): TransferView['state'] {
  if (isMiss(report)) return 'missed'
  return report.incomplete || report.status === 0 ? 'broken' : 'done'
}

function transferView({ id, report, pull }: TrackedRequest, state: TransferView['state']): TransferView {
  const { registry = null, source, peers, client = '', durationMs, reason, reasonCode } = report
  const { repository = '', target = '' } = report.content ?? {}
  const hasContent = report.status < 400
  return {
    id,
    ...(pull && { pull: pull.id }),
    state,
    registry,
    repository,
    target,
    source,
    from: peers,
    client: pull === undefined ? client : null,
    bytes: hasContent ? report.bytes : 0,
    sizeBytes: hasContent ? (report.sizeBytes ?? null) : null,
    startedAt: new Date(report.startedAtMs).toISOString(),
    durationMs: Math.round(durationMs * 10) / 10,
    reason,
    reasonCode,
  }
}
