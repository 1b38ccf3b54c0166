import { evictOldest } from '../../base/core/bounded.ts'
import { isMiss, type RequestReport } from '../../base/core/lookup.ts'
import type { Clock } from '../../base/core/ports.ts'
import { isTag } from '../../base/core/reference.ts'
import { isRoutineMiss } from '../../base/core/request-reason.ts'

/** A pull is considered finished after this long without a request for its repository. */
const quietMs = 5000
const maxPulls = 256

/** A local client's pull, as the reports of its requests show it. */
export class RunningPull {
  /** With its registry. */
  readonly repository: string
  tag: string | undefined
  lastMs = 0
  bytes = 0
  /** The number of parts that fell back to the registry. */
  missed = 0
  /** The first of those requests whose reason was not routine. */
  firstFault: RequestReport | undefined
  /** The tag's request, if it fell back to the registry. The content may still come from the cluster. */
  tagMiss: RequestReport | undefined
  /** The blobs whose last response was incomplete, by digest. */
  readonly broken = new Map<string, RequestReport>()
  readonly from = new Set<string>()

  constructor(repository: string) {
    this.repository = repository
  }
}

/** The latest state of one request. */
export interface TrackedRequest {
  /** Stays the same from the request's first report to its last. */
  readonly id: number
  readonly report: RequestReport
  /** The bytes that were sent since its previous report. */
  readonly newBytes: number
  /** Undefined for a peer's request, and for one without content. */
  readonly pull: RunningPull | undefined
}

export interface PullListener {
  missed(pull: RunningPull, report: RequestReport): void
  finished(pull: RunningPull): void
}

/** Connects the reports of a request with each other and with their pull. Transfers, traffic and events all read this record. */
export class RunningPulls {
  readonly #clock: Clock
  readonly #listener: PullListener
  /** The running requests, by thread and `RequestReport.running`. */
  readonly #threads = new Map<string, Map<string | undefined, TrackedRequest>>()
  /** The latest pull of each repository. */
  readonly #pulls = new Map<string, RunningPull>()
  /** Pulls that still have running requests although a pull of another tag in the same repository has started. */
  readonly #overtaken = new Set<RunningPull>()
  #lastId = 0

  constructor(clock: Clock, listener: PullListener) {
    this.#clock = clock
    this.#listener = listener
  }

  requests(): TrackedRequest[] {
    return [...this.#threads.values().flatMap((requests) => requests.values())]
  }

  /** Replaces the running requests of one thread. */
  progressed(thread: string, reports: readonly RequestReport[]): TrackedRequest[] {
    const requests = this.#threads.get(thread) ?? new Map<string | undefined, TrackedRequest>()
    const keys = new Set(reports.map(({ running }) => running))
    for (const key of requests.keys()) if (!keys.has(key)) requests.delete(key)
    if (reports.length > 0) this.#threads.set(thread, requests)
    else this.#threads.delete(thread)
    for (const report of reports)
      requests.set(report.running, this.#track(report, requests.get(report.running)))
    return [...requests.values()]
  }

  ended(report: RequestReport): TrackedRequest {
    const requests = this.#threads.values().find((one) => one.has(report.running))
    const request = this.#track(report, requests?.get(report.running))
    requests?.delete(report.running)
    if (request.pull && report.content) this.#count(request.pull, report, report.content.target)
    return request
  }

  /** Finishes the pulls without recent requests. Call this periodically. */
  sweep(): void {
    for (const pull of [...this.#overtaken, ...this.#pulls.values()]) {
      if (this.#clock.monotonicMs() - pull.lastMs < quietMs) continue
      if (!this.#overtaken.delete(pull)) this.#pulls.delete(pull.repository)
      this.#listener.finished(pull)
    }
  }

  #track(report: RequestReport, earlier: TrackedRequest | undefined): TrackedRequest {
    const known = earlier?.pull
    const isOpen = known && (this.#overtaken.has(known) || this.#pulls.get(known.repository) === known)
    const pull = isOpen ? known : this.#pullOf(report)
    if (pull !== undefined) pull.lastMs = this.#clock.monotonicMs()
    const newBytes = report.bytes - (earlier?.report.bytes ?? 0)
    return { id: earlier?.id ?? ++this.#lastId, report, newBytes, pull }
  }

  /** Returns the current pull of a repository. A request for a different tag starts a new pull. */
  #pullOf({ registry, content, fromPeer }: RequestReport): RunningPull | undefined {
    if (fromPeer || content === undefined) return undefined
    const tag = isTag(content.target) ? content.target : undefined
    const name = registry ? `${registry}/${content.repository}` : content.repository
    const known = this.#pulls.get(name)
    if (known?.tag !== undefined && tag !== undefined && known.tag !== tag) {
      this.#pulls.delete(name)
      if (this.requests().some(({ pull }) => pull === known)) this.#overtaken.add(known)
      else this.#listener.finished(known)
    }
    const pull = this.#pulls.get(name) ?? new RunningPull(name)
    pull.tag ??= tag
    evictOldest(this.#pulls.set(name, pull), maxPulls)
    return pull
  }

  #count(pull: RunningPull, report: RequestReport, target: string): void {
    if (isMiss(report) && isTag(target)) pull.tagMiss = report
    else if (report.method !== 'GET') return
    else if (isMiss(report)) {
      pull.missed++
      if (!isRoutineMiss(report.reasonCode)) pull.firstFault ??= report
      this.#listener.missed(pull, report)
    } else {
      pull.bytes += report.bytes
      for (const peer of report.peers) pull.from.add(peer)
      if (report.incomplete || report.status === 0) pull.broken.set(target, report)
      else pull.broken.delete(target)
    }
  }
}
