import type { StoreChange } from '../../base/core/content-store.ts'
import { isDigest } from '../../base/core/digest.ts'
import { isMiss, type RequestReport } from '../../base/core/lookup.ts'
import { addedBy } from '../../base/core/store-view.ts'
import type { PullListener, PullLog } from './pull-log.ts'
import type { PullPart, TrackedRequest, UncountedTraffic } from './pull-record.ts'
import { isTestRequest, type TrafficKind, trafficKindsOf } from './traffic.ts'

export interface PullTrafficOptions {
  readonly log: Pick<PullLog, 'pulls' | 'isRecent' | 'isInImage'>
  /** Whether the registry is failing now. */
  readonly isDown: (registry: string) => boolean
  /** Whether the request is for an import, which saves no registry traffic. It is called for every report. */
  readonly isImport: (request: TrackedRequest) => boolean
  readonly count: (kind: TrafficKind, bytes: number) => void
}

/**
 * Derives the traffic figures from the pulls. Two kinds of bytes are counted late:
 * - Containerd downloads a declined blob itself, so its size is known only once it is stored.
 * - In an outage, a pull that lacks one layer downloads the others again at each retry. They count once, when the image is stored.
 */
export function pullTraffic({ log, isDown, isImport, count }: PullTrafficOptions): PullListener {
  function add(
    kind: TrafficKind,
    bytes: number,
    registry: string | undefined,
    part: PullPart | undefined,
    sizeBytes?: number,
  ) {
    const held = part?.download.held
    const isHeld =
      part !== undefined &&
      registry !== undefined &&
      isDigest(part.target) &&
      (held !== undefined || isDown(registry)) &&
      !log.isInImage(part.target)
    if (!isHeld) return count(kind, bytes)
    const sum = (held?.bytes ?? 0) + bytes
    part.download.held = { kind, bytes: sum, maxBytes: Math.max(held?.maxBytes ?? 0, sizeBytes ?? sum) }
  }

  function noteResponse(download: UncountedTraffic, report: RequestReport): void {
    if (isMiss(report)) download.isDeclined = true
    else if (report.status === 200 && report.bytes === report.sizeBytes) restart(download)
    else download.servedBytes += report.bytes
  }

  function blobStored(part: PullPart, sizeBytes: number): void {
    const { servedBytes, isDeclined, held } = part.download
    restart(part.download)
    const bytes = sizeBytes - servedBytes
    if (!isDeclined || bytes <= 0) return
    if (held !== undefined) held.maxBytes = servedBytes
    count('registry', bytes)
  }

  return {
    requested(request: TrackedRequest, newBytes: number) {
      const { report, part, isRunning } = request
      const kinds = isImport(request) || newBytes <= 0 ? [] : trafficKindsOf(report)
      for (const kind of kinds) add(kind, newBytes, report.registry, part, report.sizeBytes)
      if (part && !isRunning && report.method === 'GET' && !isTestRequest(report))
        noteResponse(part.download, report)
    },
    stored(change: StoreChange) {
      const { images, blobs } = addedBy(change)
      const sizes = new Map<string, number>(blobs.map(({ digest, sizeBytes }) => [digest, sizeBytes]))
      for (const pull of log.pulls()) {
        for (const part of pull.parts.values()) {
          const { target, download } = part
          const sizeBytes = sizes.get(target)
          if (sizeBytes !== undefined && log.isRecent(pull)) blobStored(part, sizeBytes)
          const { held } = download
          if (held === undefined || images.length === 0 || !isDigest(target) || !log.isInImage(target))
            continue
          download.held = undefined
          count(held.kind, Math.min(held.bytes, held.maxBytes))
        }
      }
    },
  }
}

/** The blob is complete, so a later request begins another download. */
function restart(download: UncountedTraffic): void {
  download.servedBytes = 0
  download.isDeclined = false
}
