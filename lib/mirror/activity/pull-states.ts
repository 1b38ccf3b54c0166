// Derives from a node's records whether a pull waits for its registry, or runs again after a failure. It performs no I/O.

import { isMiss } from '../../base/core/lookup.ts'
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
/** The same for a download. Containerd writes in steps of 1 MiB, so a shorter pause may only show a slow link. */
const downloadWaitMs = 60_000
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

/**
 * The pulls that get no response or no data from their registry.
 * @param mayEndUnseen whether a successful pull of the name could end without another request, because the node has its image
 */
export function waitingPulls(
  records: readonly PullRecord[],
  filter: Pick<OfferFilter, 'excludes'>,
  mayEndUnseen: (name: PulledName) => boolean,
  nowMs: number,
): WaitingPull[] {
  function waitingSince(parts: readonly ContainerdPart[], registry: string): number | undefined {
    const last = parts.reduce((latest, part) => (startOf(part) >= startOf(latest) ? part : latest))
    const downloads = parts.flatMap(({ download: { fromRegistry } }) =>
      fromRegistry?.isOpen ? fromRegistry : [],
    )
    if (last.kind === 'blobs') {
      if (downloads.length === 0 || parts.some(({ request }) => request.isRunning)) return undefined
      const sinceMs = Math.max(startOf(last), ...downloads.map(({ changedMs }) => changedMs))
      return nowMs - sinceMs >= downloadWaitMs ? sinceMs : undefined
    }
    const { report, isRunning } = last.request
    if (nowMs - report.startedAtMs < manifestWaitMs) return undefined
    // A HEAD request that still runs after `manifestWaitMs` is waiting for the check at the registry.
    if (isRunning) return report.method === 'HEAD' ? report.startedAtMs : undefined
    // Without a second entry, a pull that has failed would look the same.
    const isAtRegistry = isMiss(report) && report.beforeRegistry && last.arrival === undefined
    if (!isAtRegistry || nowMs - report.startedAtMs - report.durationMs >= maxWaitMs) return undefined
    const name = { registry, repository: last.repository, reference: last.target }
    return mayEndUnseen(name) ? undefined : report.startedAtMs
  }

  const waits = new Map<PullRecord, WaitingPull>()
  for (const record of records) {
    const { registry, repository, tag } = record
    if (registry === undefined || isStored(record)) continue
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
