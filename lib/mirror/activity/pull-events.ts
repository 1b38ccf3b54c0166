import { evictOldest } from '../../base/core/bounded.ts'
import { type ContentRequest, isMiss, type RequestReport } from '../../base/core/lookup.ts'
import type { Clock } from '../../base/core/ports.ts'
import { isRoutineMiss } from '../../base/core/request-reason.ts'
import { someOf } from '../../base/core/some-of.ts'
import { formatSize } from '../../base/core/units.ts'
import type { NewEvent } from './event-log.ts'

/** A pull is considered finished after this long without a request for its repository. */
const quietMs = 5000
const maxPulls = 256

type Reason = Pick<RequestReport, 'reason' | 'reasonCode'>

interface Pull {
  readonly repository: string
  tag: string | undefined
  lastMs: number
  bytes: number
  missed: number
  /** Whether an event has already reported a miss that was not routine. */
  hasFault: boolean
  /** Why the tag lookup fell back to the upstream registry. The image content may still come from the cluster. */
  tagReason: Reason | undefined
  /** Failure reason by digest, for blobs whose last response was incomplete. */
  readonly broken: Map<string, Reason>
  readonly from: Set<string>
}

/**
 * Summarizes the requests of a pull in up to three events: its first fallback to the registry, its first fallback because of a
 * fault, and its end. An event includes a reason only if something is wrong.
 */
export class PullEvents {
  readonly #clock: Clock
  readonly #emit: (event: NewEvent) => void
  readonly #pulls = new Map<string, Pull>()
  /** The pull of each running request, by request key. */
  readonly #running = new Map<string, Pull>()
  /** Pulls that still have running requests although a pull of another tag in the same repository has started. */
  readonly #overtaken = new Set<Pull>()

  constructor(clock: Clock, emit: (event: NewEvent) => void) {
    this.#clock = clock
    this.#emit = emit
  }

  ended(report: RequestReport): void {
    const content = report.fromPeer ? undefined : report.content
    if (content === undefined) return
    const { target } = content
    const pull = this.#known(report) ?? this.#pullOf(report, content)
    if (report.running !== undefined) this.#running.delete(report.running)
    if (isMiss(report)) {
      if (isTag(target)) pull.tagReason = report
      else if (report.method === 'GET') this.#missed(pull, report)
      return
    }
    if (report.method !== 'GET') return
    pull.bytes += report.bytes
    for (const peer of report.peers) pull.from.add(peer)
    if (report.incomplete || report.status === 0) pull.broken.set(target, report)
    else pull.broken.delete(target)
  }

  answering(requests: readonly RequestReport[]): void {
    for (const report of requests) {
      const content = report.fromPeer ? undefined : report.content
      if (content === undefined) continue
      const pull = this.#known(report) ?? this.#pullOf(report, content)
      if (report.running !== undefined) this.#running.set(report.running, pull)
    }
  }

  /** Emits events for finished pulls. Call this periodically. */
  sweep(): void {
    const isQuiet = (pull: Pull) => this.#clock.monotonicMs() - pull.lastMs >= quietMs
    for (const pull of this.#overtaken) if (isQuiet(pull)) this.#finish(pull)
    for (const [key, pull] of this.#pulls) {
      if (!isQuiet(pull)) continue
      this.#pulls.delete(key)
      this.#finish(pull)
    }
  }

  #missed(pull: Pull, why: Reason): void {
    const isFault = !isRoutineMiss(why.reasonCode)
    const isNew = pull.missed++ === 0 || (isFault && !pull.hasFault)
    pull.hasFault ||= isFault
    if (isNew) this.#emit(missedEvent(pull, 'downloaded from the registry', why))
  }

  #known({ running = '' }: RequestReport): Pull | undefined {
    const pull = this.#running.get(running)
    if (pull !== undefined) pull.lastMs = this.#clock.monotonicMs()
    return pull
  }

  /** Returns the current pull of a repository. A request for a different tag starts a new pull. */
  #pullOf({ registry = '' }: RequestReport, { repository, target }: ContentRequest): Pull {
    const tag = isTag(target) ? target : undefined
    const name = registry === '' ? repository : `${registry}/${repository}`
    const lastMs = this.#clock.monotonicMs()
    const known = this.#pulls.get(name)
    if (known !== undefined && (tag === undefined || (known.tag ?? tag) === tag)) {
      known.lastMs = lastMs
      known.tag ??= tag
      return known
    }
    if (known !== undefined) {
      this.#pulls.delete(name)
      if ([...this.#running.values()].includes(known)) this.#overtaken.add(known)
      else this.#finish(known)
    }
    const pull = { repository: name, tag, lastMs, bytes: 0, missed: 0, hasFault: false, tagReason: undefined }
    const created: Pull = { ...pull, broken: new Map(), from: new Set() }
    this.#pulls.set(name, created)
    evictOldest(this.#pulls, maxPulls)
    return created
  }

  #finish(pull: Pull): void {
    this.#overtaken.delete(pull)
    for (const [key, owner] of this.#running) if (owner === pull) this.#running.delete(key)
    const { bytes, missed, tagReason, broken, from } = pull
    const subject = nameOf(pull)
    const [failure] = broken.values()
    if (failure !== undefined) {
      const { reason, reasonCode } = failure
      const text = `${subject} was interrupted after ${formatSize(bytes)}: ${reason}`
      this.#emit({ kind: 'pull', code: 'broken', subject, reasonCode, text })
    } else if (bytes > 0) {
      const sources = from.size === 0 ? 'this node' : someOf([...from], 3)
      const rest =
        missed === 0 ? '' : `; ${missed} ${missed === 1 ? 'part' : 'parts'} downloaded from the registry`
      const text = `${subject}: ${formatSize(bytes)} from ${sources}${rest}`
      this.#emit({ kind: 'pull', code: 'done', subject, text })
    } else if (missed === 0 && tagReason !== undefined) {
      this.#emit(missedEvent(pull, 'tag requested from the registry', tagReason))
    }
  }
}

const isTag = (target: string) => !target.includes(':')

function missedEvent(pull: Pull, action: string, { reason, reasonCode }: Reason): NewEvent {
  const subject = nameOf(pull)
  const text = `${subject}: ${action}${isRoutineMiss(reasonCode) ? '' : `; ${reason}`}`
  return { kind: 'pull', code: 'missed', subject, reasonCode, text }
}

function nameOf({ repository, tag }: Pull): string {
  return tag === undefined ? repository : `${repository}:${tag}`
}
