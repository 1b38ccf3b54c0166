import type { StoreChange } from '../../base/core/content-store.ts'
import { isDigest } from '../../base/core/digest.ts'
import { addedBy } from '../../base/core/store-view.ts'
import type { PullListener, PullLog } from './pull-log.ts'
import type { PullPart, TrackedRequest } from './pull-record.ts'
import { type TrafficKind, trafficKindsOf } from './traffic.ts'

export interface PullTrafficOptions {
  readonly log: Pick<PullLog, 'pulls' | 'isInImage'>
  /** Whether the registry is failing now. */
  readonly isDown: (registry: string) => boolean
  /** Whether the request is for an import, which saves no registry traffic. It is called for every report. */
  readonly isImport: (request: TrackedRequest) => boolean
  readonly count: (kind: TrafficKind, bytes: number) => void
}

/**
 * Derives the traffic figures from the pulls. In an outage, a pull that lacks one layer downloads the others again at each retry.
 * Those bytes count once, when the image is stored.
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

  return {
    requested(request: TrackedRequest, newBytes: number) {
      const { report, part } = request
      const kinds = isImport(request) || newBytes <= 0 ? [] : trafficKindsOf(report)
      for (const kind of kinds) add(kind, newBytes, report.registry, part, report.sizeBytes)
    },
    downloaded({ held, fromRegistry }, newBytes) {
      // Containerd has discarded any served bytes beyond the start of its own download.
      if (held !== undefined && fromRegistry !== undefined) held.maxBytes = fromRegistry.startBytes
      count('registry', newBytes)
    },
    stored(change: StoreChange) {
      if (addedBy(change).images.length === 0) return
      for (const { target, download } of log.pulls().flatMap(({ parts }) => [...parts.values()])) {
        const { held } = download
        if (held === undefined || !isDigest(target) || !log.isInImage(target)) continue
        download.held = undefined
        count(held.kind, Math.min(held.bytes, held.maxBytes))
      }
    },
  }
}
