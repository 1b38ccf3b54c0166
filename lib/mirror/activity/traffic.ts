import type { TrafficView } from '../../base/core/activity-view.ts'
import type { RequestReport } from '../../base/core/lookup.ts'

/** The three sources of the bytes that local pulls receive, and the bytes served to peers. The order is on the wire. */
export const trafficKinds = ['local', 'peers', 'registry', 'uploaded'] as const
export type TrafficKind = (typeof trafficKinds)[number]
export type TrafficBytes = Record<TrafficKind, number>

/** A node's traffic since the Unix time `sinceMs`, across restarts. */
export type TrafficTotals = TrafficBytes & { sinceMs: number }

/** The repository of the installer's test transfer, which saves no registry traffic. */
export const installCheckRepository = 'starling/install-check'

export const noTraffic = (): TrafficBytes => ({ local: 0, peers: 0, registry: 0, uploaded: 0 })

export function sumTraffic(parts: readonly TrafficBytes[]): TrafficBytes {
  const sum = noTraffic()
  for (const part of parts) for (const kind of trafficKinds) sum[kind] += part[kind]
  return sum
}

/** Converts to the field names of the `history` and `activity` routes. */
export function trafficView({ local, peers, registry, uploaded }: TrafficBytes): TrafficView {
  return { here: local, neighbours: peers, upstream: registry, given: uploaded }
}

/** Converts the cumulative byte counts in request reports to increments, so that each byte is counted once. */
export class Traffic {
  readonly #onBytes: (kind: TrafficKind, bytes: number) => void
  /** Bytes of running requests that were counted, by thread and request. */
  readonly #counted = new Map<string, Map<string, number>>()
  readonly #isExcluded: (report: RequestReport) => boolean

  /** @param isExcluded sees every report, and selects those whose bytes do not count */
  constructor(
    onBytes: (kind: TrafficKind, bytes: number) => void,
    isExcluded: (report: RequestReport) => boolean = () => false,
  ) {
    this.#isExcluded = isExcluded
    this.#onBytes = onBytes
  }

  answering(thread: string, requests: readonly RequestReport[]): void {
    const before = this.#counted.get(thread)
    const counted = new Map<string, number>()
    for (const report of requests) {
      const { running = '' } = report
      this.#count(report, before?.get(running) ?? 0)
      counted.set(running, report.bytes)
    }
    if (counted.size > 0) this.#counted.set(thread, counted)
    else this.#counted.delete(thread)
  }

  ended(report: RequestReport): void {
    let counted = 0
    if (report.running !== undefined) {
      for (const thread of this.#counted.values()) {
        counted += thread.get(report.running) ?? 0
        thread.delete(report.running)
      }
    }
    this.#count(report, counted)
  }

  #count(report: RequestReport, counted: number): void {
    if (this.#isExcluded(report)) return
    const { bytes, status, source, fromPeer } = report
    // The bodies of error responses do not count as traffic.
    if (status >= 400 || bytes <= counted) return
    const kind = fromPeer ? 'uploaded' : source === 'peer' ? 'peers' : 'local'
    this.#onBytes(kind, bytes - counted)
  }
}
