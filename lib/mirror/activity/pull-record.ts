// The record of one pull. `PullLog` writes it, and the transfers, events, traffic figures and diagnostics read it.

import type { TransferView } from '../../base/core/activity-view.ts'
import { type ContentRequest, isMiss, type RequestReport } from '../../base/core/lookup.ts'
import { isTag } from '../../base/core/reference.ts'
import { isRoutineMiss } from '../../base/core/request-reason.ts'
import type { TrafficKind } from './traffic.ts'

/** One request, from its first report to its last. */
export interface TrackedRequest {
  readonly id: number
  /** The latest report. */
  report: RequestReport
  isRunning: boolean
  /** The wall-clock time at which the mirror last sent content for it. */
  servedMs?: number
  /** Both are undefined for a request of another node, and for one without content. */
  readonly pull: PullRecord | undefined
  readonly part: PullPart | undefined
  /** The outcome of the pull, as it was after this request. */
  outcome: Pick<TransferView, 'image' | 'registryProblem'>
}

/** A tag, manifest or blob. It belongs to the last pull that has requested it, so a retry takes over the earlier attempt's parts. */
export interface PullPart extends ContentRequest {
  /** Containerd's latest request. Those of Starling's commands and of lazy snapshotters do not count, nor does a blob's HEAD. */
  request?: TrackedRequest
  /** The wall-clock time at which that request, or containerd's download for it, was last seen to be active. */
  activeMs: number
  /** Containerd sends HEAD only for the tag or digest that names the pull. */
  isName: boolean
  /** An image with this tag or digest was stored after that request. */
  isStored: boolean
  /** The blob's size, and the last request before it reached the store. */
  arrival?: { readonly sizeBytes: number; readonly afterId: number }
  /** Containerd downloads a blob once for all repositories, so the parts with one digest share this object. */
  readonly download: PartDownload
}

/** A part that containerd itself has requested. */
export type ContainerdPart = PullPart & { readonly request: TrackedRequest }

export const isRequested = (part: PullPart): part is ContainerdPart => part.request !== undefined
export const startOf = ({ request }: ContainerdPart): number => request.report.startedAtMs

/** Containerd's own download of a part that the mirror has declined. */
export interface RegistryDownload {
  readonly startBytes: number
  reachedBytes: number
  /** The wall-clock time at which it began or last grew. */
  changedMs: number
  /** The longest time that it has needed to grow. Undefined until it has grown, and once it is complete. */
  longestPauseMs?: number | undefined
  /** The store has listed it the last time. */
  isOpen: boolean
}

/** The download of one digest. */
export interface PartDownload {
  /** The start of containerd's latest request for it. */
  requestedMs: number
  /** The wall-clock time at which bytes last arrived from the registry. Unlike `fromRegistry`, it outlasts the download. */
  grownMs?: number
  /** Set from a declined request until the next one, or until the blob is stored. */
  fromRegistry?: RegistryDownload | undefined
  /** The bytes that were served in an outage. They count only once their image is stored. */
  held?: { readonly kind: TrafficKind; readonly bytes: number; maxBytes: number } | undefined
}

/** The finished requests of a pull since its last pause. */
export class PullSummary {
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

  /** Returns whether the request was for a part that containerd now downloads from the registry. */
  add(report: RequestReport, target: string): boolean {
    if (isMiss(report) && isTag(target)) this.tagMiss = report
    else if (report.method !== 'GET' || report.reasonCode === 'private-manifest') return false
    else if (isMiss(report)) {
      this.missed++
      if (!isRoutineMiss(report.reasonCode)) this.firstFault ??= report
      return true
    } else {
      this.bytes += report.bytes
      for (const peer of report.peers) this.from.add(peer)
      if (report.incomplete || report.status === 0) this.broken.set(target, report)
      else this.broken.delete(target)
    }
    return false
  }
}

/** A local client's pull. A request names only its repository, so it belongs to the latest pull of that repository. */
export interface PullRecord {
  /** The ID of its first request. */
  readonly id: number
  readonly registry: string | undefined
  readonly repository: string
  /** Undefined for a pull by digest. */
  tag: string | undefined
  /** The monotonic time of its last report. */
  lastMs: number
  /** By tag or digest. */
  readonly parts: Map<string, PullPart>
  /** Undefined while the pull sends no requests. */
  summary: PullSummary | undefined
  /** It began before Starling's restart, and has sent no request since. It may have ended with containerd's own restart. */
  isRestored?: boolean
}

/** Whether an image was stored after the pull had requested its name or manifest. */
export const isStored = ({ parts }: PullRecord): boolean => parts.values().some((part) => part.isStored)

/**
 * Starling sees no further request while containerd downloads a part from the registry. A pull without recent requests may therefore
 * still be running.
 */
export const isUnfinished = (pull: PullRecord): boolean =>
  !isStored(pull) &&
  pull.parts.values().some(({ kind, request }) => kind === 'blobs' && request !== undefined)

/** Spells a tag or digest as containerd names its image. */
export function imageName(
  { registry, repository }: Pick<PullRecord, 'registry' | 'repository'>,
  target?: string,
): string {
  const name = registry ? `${registry}/${repository}` : repository
  return target === undefined ? name : `${name}${isTag(target) ? ':' : '@'}${target}`
}
