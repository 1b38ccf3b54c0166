// Derives from a node's records whether a pull waits for its registry, or runs again after a failure. It performs no I/O.

import { isMiss, type RequestReport } from '../../base/core/lookup.ts'
import { isTag, type OfferFilter } from '../../base/core/reference.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import type { PulledName } from '../access/rules/pulling-pods.ts'
import {
  type ContainerdPart,
  imageName,
  isRequested,
  isStored,
  type PullRecord,
  startOf,
} from './pull-record.ts'

/** A pull counts as waiting after this long without a name or a manifest. A slow registry's login takes three requests. */
const manifestWaitMs = 10_000
/**
 * The same for a download. Containerd writes in steps of 1 MiB, so a pause may only show a slow link. The limit is therefore a multiple
 * of the download's longest pause so far, and `maxMs` until it has grown.
 */
const downloadWait = { minMs: 15_000, maxMs: 60_000, pauses: 4 }
/** Containerd tries the registry twice before the second entry. It reports no cancellation, so a wait ends after this time. */
const maxWaitMs = 2 * retryTimings.responseMs + manifestWaitMs

export interface WaitingPull {
  readonly registry: string
  readonly repository: string
  readonly image: string
  /** Wall clock. */
  readonly sinceMs: number
  /** The tags and digests that it has requested. */
  readonly parts: Pick<ReadonlySet<string>, 'has'>
}

/** Peers receive the reports of pulls, so those omit each repository in which an excluded image was requested. */
export function sharedRecords(
  records: readonly PullRecord[],
  filter: Pick<OfferFilter, 'excludes'>,
): PullRecord[] {
  const isExcluded = ({ registry = '', repository, parts }: PullRecord) =>
    parts.keys().some((target) => filter.excludes(registry, repository, isTag(target) ? target : undefined))
  const excluded = new Set(records.filter(isExcluded).map(({ repository }) => repository))
  return records.filter(({ repository }) => !excluded.has(repository))
}

/** The time since which a pull's open downloads from the registry have received nothing, if that is too long. */
function stalledSince(parts: readonly ContainerdPart[], nowMs: number): number | undefined {
  const { minMs, maxMs, pauses } = downloadWait
  const downloads = parts.flatMap(({ download: { fromRegistry } }) =>
    fromRegistry?.isOpen ? fromRegistry : [],
  )
  const grown = downloads.filter(({ longestPauseMs }) => longestPauseMs !== undefined)
  if (grown.length === 0) {
    // Such a download may only be waiting for a slot, which another layer occupies.
    if (downloads.length === 0 || parts.some(({ request }) => request.isRunning)) return undefined
    const sinceMs = Math.max(...parts.map(startOf), ...downloads.map(({ changedMs }) => changedMs))
    return nowMs - sinceMs >= maxMs ? sinceMs : undefined
  }
  // Layers from peers can fill the link. A request that only follows a peer's stalled download receives nothing.
  const sinceMs = Math.max(
    ...grown.map(({ changedMs }) => changedMs),
    ...parts.map(({ request }) => request.servedMs ?? 0),
  )
  const limitMs = Math.max(minMs, ...grown.map(({ longestPauseMs = 0 }) => pauses * longestPauseMs))
  return nowMs - sinceMs >= Math.min(limitMs, maxMs) ? sinceMs : undefined
}

/**
 * The pulls that get no response or no data from their registry.
 * @param mayEndUnseen whether the pull could have succeeded without another request, because the node has had its image since that one
 */
export function waitingPulls(
  records: readonly PullRecord[],
  filter: Pick<OfferFilter, 'excludes'>,
  mayEndUnseen: (name: PulledName, request: RequestReport) => boolean,
  nowMs: number,
): WaitingPull[] {
  function waitingSince(parts: readonly ContainerdPart[], registry: string): number | undefined {
    const last = parts.reduce((latest, part) => (startOf(part) >= startOf(latest) ? part : latest))
    if (last.kind === 'blobs') return stalledSince(parts, nowMs)
    const { report, isRunning } = last.request
    if (nowMs - report.startedAtMs < manifestWaitMs) return undefined
    // A HEAD request that still runs after `manifestWaitMs` is waiting for the check at the registry.
    if (isRunning) return report.method === 'HEAD' ? report.startedAtMs : undefined
    // Without a second entry, a pull that has failed would look the same.
    const isAtRegistry = isMiss(report) && report.beforeRegistry && last.arrival === undefined
    if (!isAtRegistry || nowMs - report.startedAtMs - report.durationMs >= maxWaitMs) return undefined
    const name = { registry, repository: last.repository, reference: last.target }
    return mayEndUnseen(name, report) ? undefined : report.startedAtMs
  }

  const waits = new Map<PullRecord, WaitingPull>()
  for (const record of records) {
    const { registry, repository, tag } = record
    if (registry === undefined || record.isRestored || isStored(record)) continue
    const parts = record.parts.values().filter(isRequested).toArray()
    const sinceMs = parts.length === 0 ? undefined : waitingSince(parts, registry)
    if (sinceMs === undefined) continue
    const reference = tag ?? parts.find(({ kind }) => kind === 'manifests')?.target
    const image = imageName(record, reference)
    waits.set(record, { registry, repository, image, sinceMs, parts: record.parts })
  }
  return waits.size === 0 ? [] : sharedRecords(records, filter).flatMap((record) => waits.get(record) ?? [])
}

/** Whether containerd has failed to download the part, and has received nothing of it from its final host either. */
export function hasFailed({ request, arrival, download: { fromRegistry } }: ContainerdPart): boolean {
  const hasArrived = arrival !== undefined && arrival.afterId >= request.id
  const hasGrown = fromRegistry !== undefined && fromRegistry.reachedBytes > fromRegistry.startBytes
  return request.report.afterRegistry === true && !hasArrived && !hasGrown
}

/**
 * Whether the latest pull of a name has downloaded since a failure, in a retry or from containerd's final host.
 * @param failedMs wall clock
 */
export function hasResumed(records: readonly PullRecord[], name: PulledName, failedMs: number): boolean {
  const record = records.findLast(
    ({ registry, repository, parts }) =>
      repository === name.repository && registry === name.registry && parts.has(name.reference),
  )
  const downloads = [...(record?.parts.values() ?? [])]
    .filter(isRequested)
    .filter(({ request }) => request.report.method === 'GET')
  return (
    !downloads.some(hasFailed) &&
    downloads.some((part) => startOf(part) > failedMs || part.request.report.afterRegistry)
  )
}
