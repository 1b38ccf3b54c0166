import { rightsOf } from '../../base/core/client.ts'
import type { ListedDownload, StoreBlob, StoreChange, StoreImage } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { type ContentRequest, isMiss, type RequestReport } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { isTag, parseStoredName } from '../../base/core/reference.ts'
import { addedBy, imageKey, StoreView } from '../../base/core/store-view.ts'
import {
  imageName,
  isStored,
  isUnfinished,
  type PartDownload,
  type PullPart,
  type PullRecord,
  PullSummary,
  type TrackedRequest,
} from './pull-record.ts'
import { RegistryDownloads } from './registry-downloads.ts'
import { isTestRequest } from './traffic.ts'

/** A pull has paused or ended after this long without a request. */
const quietMs = 5000
/** Content that reaches the store later than this after a pull's last request does not belong to that pull. */
export const maxPullMs = 3_600_000
/** The downloads of a killed containerd look open, so a restored pull ends after this long without progress. */
const restoredIdleMs = 120_000
export const pullLogLimits = { pulls: 512, parts: 4096, partsPerPull: 512 } as const

/** Is called after the log has recorded the event. */
export interface PullListener {
  /** Any report of any request. @param newBytes the bytes that were sent since its previous report */
  requested?(request: TrackedRequest, newBytes: number): void
  /** A part of the pull falls back to the registry. */
  missed?(pull: PullRecord, summary: PullSummary, report: RequestReport): void
  /** Containerd has received these bytes from the registry. */
  downloaded?(download: PartDownload, newBytes: number): void
  /** The pull has stopped sending requests. */
  paused?(pull: PullRecord, summary: PullSummary): void
  /** @param newBlobs the blobs that the store lacked before */
  stored?(change: StoreChange, newBlobs: readonly StoreBlob[]): void
}

/** Keeps one record of each recent pull on this node. Only this class connects reports with each other and with the store. */
export class PullLog {
  /** The local store, without kept copies. */
  readonly store = new StoreView()
  readonly #clock: Clock
  readonly #downloads: RegistryDownloads
  readonly #listeners: PullListener[] = []
  /** The running requests, by thread and `RequestReport.running`. */
  readonly #threads = new Map<string, Map<string | undefined, TrackedRequest>>()
  /** The wall-clock time at which each repository last lost an image. */
  readonly #removals = createLru<string, number>(pullLogLimits.pulls)
  /** Oldest first. */
  #pulls: PullRecord[] = []
  #inImages: ReadonlySet<Digest> | undefined
  #lastId = 0

  constructor(clock: Clock) {
    this.#clock = clock
    this.#downloads = new RegistryDownloads(clock, (download, newBytes) => {
      for (const one of this.#listeners) one.downloaded?.(download, newBytes)
    })
  }

  subscribe(listener: PullListener): void {
    this.#listeners.push(listener)
  }

  pulls(): readonly PullRecord[] {
    return this.#pulls
  }

  /** Adds the pulls of an earlier run. Call it before the first request, and before the store's first listing. */
  restore(pulls: readonly Omit<PullRecord, 'id' | 'lastMs'>[]): void {
    const lastMs = this.#clock.monotonicMs()
    for (const pull of pulls) this.#pulls.push({ id: ++this.#lastId, lastMs, ...pull })
  }

  /** The parts with this tag or digest, in any repository. */
  partsOf(target: string): PullPart[] {
    return this.#pulls.flatMap(({ parts }) => parts.get(target) ?? [])
  }

  /** Whether content that reaches the store now can belong to the pull. */
  isRecent({ lastMs }: PullRecord): boolean {
    return this.#clock.monotonicMs() - lastMs < maxPullMs
  }

  running(): TrackedRequest[] {
    return [...this.#threads.values().flatMap((requests) => requests.values())]
  }

  /** Whether a stored image contains the digest. */
  isInImage(digest: Digest): boolean {
    this.#inImages ??= this.store.reach(this.store.images.values().map(({ target }) => target))
    return this.#inImages.has(digest)
  }

  /** Whether the store has lost an image of the repository since that wall-clock time. */
  hasRemovedSince(repository: Pick<PullRecord, 'registry' | 'repository'>, sinceMs: number): boolean {
    return (this.#removals.peek(imageName(repository)) ?? -Infinity) >= sinceMs
  }

  /** Replaces the running requests of one thread. */
  answering(thread: string, reports: readonly RequestReport[]): void {
    const earlier = this.#threads.get(thread) ?? new Map<string | undefined, TrackedRequest>()
    const requests = new Map(
      reports.map((one) => [one.running, this.#track(one, earlier.get(one.running), true)]),
    )
    // A thread that has exited sends no last report.
    for (const [key, request] of earlier) request.isRunning = requests.has(key)
    if (requests.size > 0) this.#threads.set(thread, requests)
    else this.#threads.delete(thread)
  }

  /** Records the last report of a request. */
  requested(report: RequestReport): void {
    const requests = this.#threads.values().find((one) => one.has(report.running))
    const { pull, part } = this.#track(report, requests?.get(report.running), false)
    requests?.delete(report.running)
    const summary = pull?.summary
    if (pull && part && summary?.add(report, part.target))
      for (const one of this.#listeners) one.missed?.(pull, summary, report)
  }

  stored(change: StoreChange): void {
    const { images, blobs } = addedBy(change)
    const newBlobs = blobs.filter(({ digest }) => !this.store.blobs.has(digest))
    if (this.#pulls.length > 0) {
      for (const image of images) this.#imageStored(image, change.type === 'snapshot')
      for (const { digest, sizeBytes } of blobs)
        for (const pull of this.#pulls) this.#blobStored(pull, digest, sizeBytes)
    }
    const before = change.type === 'snapshot' ? [...this.store.images.values()] : []
    this.store.apply(change)
    for (const { namespace, name } of change.type === 'image-deleted' ? [change] : before) {
      const removed = this.store.images.has(imageKey(namespace, name)) ? undefined : parseStoredName(name)
      if (removed !== undefined) this.#removals.set(imageName(removed), this.#clock.wallMs())
    }
    this.#inImages = undefined
    for (const one of this.#listeners) one.stored?.(change, newBlobs)
  }

  /** Whether a download from the registry may be running. Only the store shows its progress. */
  needsDownloads(): boolean {
    const nowMs = this.#clock.wallMs()
    if (this.#pulls.some((pull) => pull.isRestored && isUnfinished(pull))) return true
    return this.#parts().some(
      ({ download: { fromRegistry: one } }) =>
        one !== undefined && (one.isOpen || nowMs - one.changedMs < quietMs),
    )
  }

  /** Records the store's running downloads. */
  downloading(downloads: readonly ListedDownload[]): void {
    this.#downloads.listed(this.#parts(), downloads)
  }

  /** Notices the pulls that have paused, and forgets old ones. Call this periodically. */
  sweep(): void {
    const nowMs = this.#clock.monotonicMs()
    for (const pull of this.#pulls) if (nowMs - pull.lastMs >= quietMs) this.#pause(pull)
    const hasProgressed = ({ download: { grownMs = 0 } }: PullPart) =>
      this.#clock.wallMs() - grownMs < restoredIdleMs
    this.#pulls = this.#pulls.filter((pull) =>
      pull.isRestored
        ? pull.parts.values().some(hasProgressed)
        : pull.summary !== undefined || (pull.parts.size > 0 && this.isRecent(pull)) || isUnfinished(pull),
    )
  }

  #parts(): IteratorObject<PullPart> {
    return this.#pulls.values().flatMap(({ parts }) => parts.values())
  }

  #blobStored(pull: PullRecord, digest: Digest, sizeBytes: number): void {
    const part = pull.parts.get(digest)
    if (part === undefined) return
    part.arrival = { sizeBytes, afterId: this.#lastId }
    if (!this.isRecent(pull) && !part.download.fromRegistry?.isOpen) return
    this.#downloads.reach(part.download, sizeBytes)
    part.download.fromRegistry = undefined
  }

  #imageStored({ namespace, name, target }: StoreImage, isListing: boolean): void {
    const isNew = this.store.images.get(imageKey(namespace, name))?.target !== target
    const reference = parseStoredName(name)
    let latest: TrackedRequest | undefined
    for (const pull of this.#pulls) {
      const isOwn = pull.registry === reference?.registry && pull.repository === reference?.repository
      const root = pull.parts.get(target)
      const named = isOwn ? pull.parts.get(reference?.digest ?? reference?.tag ?? '') : undefined
      if (root?.kind === 'manifests') root.isStored = true
      // A listing of the complete store may still show the tag's previous image while a pull is replacing it. So a listing completes
      // the pull only if the image is new.
      if (named !== undefined && (isNew || !isListing)) named.isStored = true
      for (const request of isOwn && isNew ? [named?.request, root?.request] : [])
        if (request !== undefined && request.report.startedAtMs >= (latest?.report.startedAtMs ?? 0))
          latest = request
    }
    // If the image was requested several times, only the latest attempt has stored it. The earlier attempts stay marked as incomplete.
    if (latest !== undefined) latest.outcome = { ...latest.outcome, image: 'stored' }
  }

  #track(report: RequestReport, earlier: TrackedRequest | undefined, isRunning: boolean): TrackedRequest {
    const newBytes = report.bytes - (earlier?.report.bytes ?? 0)
    const request = Object.assign(earlier ?? this.#begin(report), { report, isRunning })
    const { pull, part } = request
    if (newBytes > 0 && !isMiss(report)) request.servedMs = this.#clock.wallMs()
    if (pull !== undefined && part !== undefined) {
      pull.lastMs = this.#clock.monotonicMs()
      pull.isRestored = false
      pull.summary ??= new PullSummary()
      this.#update(part, request)
      if (!isRunning && part.kind === 'manifests' && isFromContainerd(report)) {
        const name = imageName(pull, part.target)
        const isPresent = this.store.images.values().some((image) => image.name === name)
        request.outcome = { image: isPresent ? 'present' : 'absent', ...request.outcome }
      }
    }
    for (const one of this.#listeners) one.requested?.(request, newBytes)
    return request
  }

  #update(part: PullPart, request: TrackedRequest): void {
    const { report } = request
    if (!isFromContainerd(report) || report.lazy || (part.kind === 'blobs' && report.method !== 'GET')) return
    if (report.method === 'GET' && !isTestRequest(report)) this.#downloads.requested(part.download, report)
    // Threads report in batches, so a request can arrive after the one that resumed it.
    if (report.startedAtMs < (part.request?.report.startedAtMs ?? 0) && !request.isRunning) return
    part.isName = report.method === 'HEAD' || (part.isName && !part.isStored)
    part.isStored = false
    part.request = request
    part.activeMs = this.#clock.wallMs()
  }

  #begin(report: RequestReport): TrackedRequest {
    const id = ++this.#lastId
    const content = rightsOf(report).downloadsForNode ? report.content : undefined
    const pull = content && this.#pullOf(id, report, content)
    const part = content && pull && this.#partOf(pull, content)
    return { id, report, isRunning: true, pull, part, outcome: {} }
  }

  #pullOf(id: number, report: RequestReport, { repository, kind, target }: ContentRequest): PullRecord {
    const { registry } = report
    const tag = isTag(target) ? target : undefined
    const latest = this.#pulls.findLast((one) => one.repository === repository && one.registry === registry)
    // Containerd can wait at the registry for any time before it repeats the request at the second entry.
    if (report.afterRegistry && latest?.parts.has(target)) return latest
    if (latest?.summary !== undefined) {
      latest.tag ??= tag
      const isIdle = () => !this.running().some(({ pull }) => pull === latest)
      const isRetry = repeatsName(latest, target, report) && isIdle()
      if ((tag === undefined || tag === latest.tag) && !isRetry) return latest
      if (isIdle()) this.#pause(latest)
    } else if (latest !== undefined && report.lazy) {
      // A lazy snapshotter reads the layers for as long as the image runs.
      return latest
    } else if (latest !== undefined && isFromContainerd(report) && !isStored(latest)) {
      // While containerd downloads layers slowly from the registry, it can pause for any time before its next request. So a request for
      // content by digest continues an unfinished pull, even after a pause.
      if (tag === undefined && (kind === 'blobs' || report.method === 'GET')) return latest
    }
    const pull: PullRecord = {
      id,
      registry,
      repository,
      tag,
      lastMs: 0,
      parts: new Map(),
      summary: undefined,
    }
    this.#pulls.push(pull)
    return pull
  }

  #partOf(pull: PullRecord, content: ContentRequest): PullPart {
    const { repository, kind, target } = content
    const known = pull.parts.get(target)
    if (known?.kind === kind) return known
    const owner = this.#pulls.find(
      (one) => one.repository === repository && one.registry === pull.registry && one.parts.has(target),
    )
    const taken = owner?.parts.get(target)
    const download = (isTag(target) ? undefined : this.partsOf(target)[0]?.download) ?? { requestedMs: 0 }
    const part =
      taken?.kind === kind
        ? taken
        : { repository, kind, target, activeMs: 0, isName: false, isStored: false, download }
    owner?.parts.delete(target)
    pull.parts.set(target, part)
    this.#limit(pull)
    return part
  }

  /** Forgets complete pulls first, so that a flood of requests does not evict a slow download. */
  #limit(current: PullRecord): void {
    if (current.parts.size > pullLogLimits.partsPerPull) {
      const parts = [...current.parts.values()]
      const oldest = parts.slice(0, -1).find(({ kind }) => kind === 'blobs') ?? parts[0]
      current.parts.delete(oldest?.target ?? '')
    }
    let partCount = this.#pulls.reduce((sum, { parts }) => sum + parts.size, 0)
    while (this.#pulls.length > pullLogLimits.pulls || partCount > pullLogLimits.parts) {
      const others = this.#pulls.filter((pull) => pull !== current)
      const evicted = others.find((pull) => !isUnfinished(pull)) ?? (others[0] as PullRecord)
      this.#pause(evicted)
      this.#pulls.splice(this.#pulls.indexOf(evicted), 1)
      partCount -= evicted.parts.size
      // The list of recent transfers may still refer to the evicted pull, which would keep all of its parts in memory.
      evicted.parts.clear()
    }
  }

  #pause(pull: PullRecord): void {
    const { summary } = pull
    pull.summary = undefined
    if (summary !== undefined) for (const one of this.#listeners) one.paused?.(pull, summary)
  }
}

/** Whether the request is for the tag or digest that began the pull, although the pull has since requested its content. */
function repeatsName({ parts }: PullRecord, target: string, { startedAtMs }: RequestReport): boolean {
  const [name, ...content] = parts.values().take(2)
  return (
    name?.kind === 'manifests' &&
    name.target === target &&
    content.some(({ request }) => (request?.report.startedAtMs ?? 0) < startedAtMs)
  )
}

/** Starling's own commands send an ID, and may store nothing. */
const isFromContainerd = ({ registry, id }: RequestReport) => registry !== undefined && id === undefined
